package httpd

import (
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// LoginOf authenticates a request by its bearer token, the console's cookie, or its client
// certificate. A valid cookie overrides a token that is nobody's, which a sign-on proxy may have added.
func LoginOf(g *access.Guard, r *http.Request) *access.Login {
	caller := access.From(r.Context())
	caller.Addr = r.RemoteAddr
	token, hasToken := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	if !hasToken {
		token = ""
	}
	login := g.Login(caller, token)
	if r.Header.Get("Cookie") == "" || hasToken && (login.User() != "" || login.IsNode()) {
		return login
	}
	if c, err := r.Cookie(g.TicketCookie()); err == nil {
		if redeemed := g.Redeem(caller, c.Value, time.Now()); redeemed.ByTicket() {
			return redeemed
		}
	}
	return login
}

// Guarded authorizes each request before h serves it. deny writes the response for a rejected
// request.
func Guarded(g *access.Guard, route string, h http.Handler, deny func(http.ResponseWriter, *access.Login, error)) http.Handler {
	rule := access.RuleOf(access.HTTP, route)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if rule.Role != access.Open {
			g.Await(r.Context())
		}
		l := LoginOf(g, r)
		if err := l.May(rule); err != nil {
			// A node that has only its cached user list refuses as unavailable, but shows its status to those users.
			loginHelps := StatusOf(err) != http.StatusServiceUnavailable || g.HasUsers() && rule == access.Rule{Role: access.Read, Scope: access.Any}
			if l.User() == "" && loginHelps {
				w.Header().Set("WWW-Authenticate", "Bearer")
			}
			deny(w, l, err)
			return
		}
		if rule.Role != access.Open {
			markAuthorized(r.Context(), l.User())
		}
		ctx := access.WithLogin(r.Context(), l)
		if r.Method == http.MethodGet { // revoking access cancels a running GET, but never a write
			held, done := l.Hold(ctx, func() error { return l.May(rule) })
			defer done()
			ctx = held
		}
		h.ServeHTTP(w, r.WithContext(ctx))
	})
}

func refuse(w http.ResponseWriter, _ *access.Login, err error) {
	http.Error(w, err.Error(), StatusOf(err))
}

// StatusOf returns the HTTP status for an authorization error. It is 401 if the caller must log in.
func StatusOf(err error) int {
	var denied *access.DeniedError
	switch {
	case !errors.As(err, &denied):
		return http.StatusForbidden
	case denied.Code == seqpb.Code_CODE_BUSY:
		return http.StatusTooManyRequests
	case denied.Code == seqpb.Code_CODE_NOT_READY:
		return http.StatusServiceUnavailable
	case denied.NeedsLogin:
		return http.StatusUnauthorized
	}
	return http.StatusForbidden
}
