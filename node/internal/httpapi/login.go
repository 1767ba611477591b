package httpapi

import (
	"net/http"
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

func (a *API) logout(w http.ResponseWriter, r *http.Request) error {
	setCookie(w, r, "", -1)
	return writeJSON(w, loggedIn{})
}

func setCookie(w http.ResponseWriter, r *http.Request, value string, maxAge int) {
	http.SetCookie(w, &http.Cookie{
		Name: httpd.TicketCookie, Value: value, Path: "/", MaxAge: maxAge, HttpOnly: true, Secure: r.TLS != nil, SameSite: http.SameSiteStrictMode,
	})
}
