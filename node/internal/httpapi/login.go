package httpapi

import (
	"context"
	"net/http"
	"time"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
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
		a.setCookie(w, r, ticket, int(access.TicketLasts.Seconds()))
	}
	return writeJSON(w, loggedIn{l.User()})
}

// logout deletes the session cookie, and makes the nodes refuse any copy of it. It deletes the cookie even if
// the cluster cannot store the logout, because the user may be about to leave the browser to somebody else.
func (a *API) logout(w http.ResponseWriter, r *http.Request) error {
	a.setCookie(w, r, "", -1)
	cookie, err := r.Cookie(a.cfg.Guard.TicketCookie())
	if err != nil || !a.cfg.Guard.Redeem(access.Caller{}, cookie.Value, time.Now()).ByTicket() {
		return writeJSON(w, loggedIn{})
	}
	// The call is the node's own, and it must not end if the browser is closed.
	ctx := access.WithToken(context.Background(), a.cfg.Guard.Key())
	if _, err := callAdmin(ctx, a, "", (*rpc.AdminConn).Logout, &seqpb.LogoutRequest{Ticket: cookie.Value}); err != nil {
		return &problem{
			Status: http.StatusServiceUnavailable, Kind: "logout_not_stored",
			Detail: "the cookie is deleted, but a copy of it may stay valid until it expires: " + err.Error(),
			Remedy: "to end all copies, log in and out again once the cluster is healthy and upgraded",
		}
	}
	return writeJSON(w, loggedIn{})
}

func (a *API) setCookie(w http.ResponseWriter, r *http.Request, value string, maxAge int) {
	http.SetCookie(w, &http.Cookie{
		Name: a.cfg.Guard.TicketCookie(), Value: value, Path: "/", MaxAge: maxAge, HttpOnly: true, Secure: r.TLS != nil, SameSite: http.SameSiteStrictMode,
	})
}
