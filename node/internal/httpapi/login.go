package httpapi

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/node/internal/httpd"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

type loginRequest struct {
	Token string `json:"token"`
}

type loggedIn struct {
	// User is empty if the cluster has no users.
	User string `json:"user"`
}

// login exchanges a token for a session cookie. The cookie does not contain the token, and scripts
// cannot read it.
func (a *API) login(w http.ResponseWriter, r *http.Request) error {
	var q loginRequest
	if err := readJSON(r, &q); err != nil {
		return err
	}
	notReady := a.cfg.Guard.Ready()
	l := a.cfg.Guard.Login(access.From(r.Context()), q.Token)
	if notReady != nil && l.User() == "" {
		return notReady
	}
	if a.cfg.Guard.HasUsers() && l.User() == "" {
		return &access.DeniedError{Code: seqpb.Code_CODE_UNAUTHORIZED, NeedsLogin: true, Text: "the token matches no user"}
	}
	if ticket := l.Ticket(time.Now()); ticket != "" {
		setCookie(w, r, ticket, int(access.TicketLasts.Seconds()))
	}
	return writeJSON(w, loggedIn{l.User()})
}

// logout deletes the session cookie, and makes the nodes refuse any copy of it.
func (a *API) logout(w http.ResponseWriter, r *http.Request) error {
	cookie, err := r.Cookie(httpd.TicketCookie)
	if err == nil && a.cfg.Guard.Revoke(cookie.Value, time.Now()) && r.Header.Get(forwardedLogoutHeader) == "" {
		a.forwardLogout(context.WithoutCancel(r.Context()), cookie)
	}
	setCookie(w, r, "", -1)
	return writeJSON(w, loggedIn{})
}

// forwardedLogoutHeader marks a logout that comes from another node, and must not be forwarded again.
const forwardedLogoutHeader = "Seqsvr-Forwarded-Logout"

// forwardLogout repeats a logout on every node that it can reach. All nodes accept the same cookie, so
// that the console works behind a load balancer.
func (a *API) forwardLogout(ctx context.Context, cookie *http.Cookie) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	c, err := a.cfg.Client(ctx)
	if err != nil {
		return
	}
	scheme, transport := "http", &http.Transport{TLSClientConfig: a.cfg.Dialer.TLS, DisableKeepAlives: true}
	if a.cfg.Dialer.TLS != nil {
		scheme = "https"
	}
	var told sync.WaitGroup
	for _, set := range c.Routes().Sets {
		for _, n := range set.Nodes {
			q, err := http.NewRequestWithContext(ctx, http.MethodPost, scheme+"://"+n.HTTPAddr+"/v1/logout", nil)
			if err != nil || n.HTTPAddr == "" {
				continue
			}
			q.Header.Set(forwardedLogoutHeader, "1")
			q.AddCookie(cookie)
			told.Go(func() {
				if reply, err := transport.RoundTrip(q); err == nil {
					reply.Body.Close()
				}
			})
		}
	}
	told.Wait()
}

func setCookie(w http.ResponseWriter, r *http.Request, value string, maxAge int) {
	http.SetCookie(w, &http.Cookie{
		Name: httpd.TicketCookie, Value: value, Path: "/", MaxAge: maxAge, HttpOnly: true, Secure: r.TLS != nil, SameSite: http.SameSiteStrictMode,
	})
}
