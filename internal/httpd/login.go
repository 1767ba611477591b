package httpd

import (
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// LoginOf is who makes a request: by a token, by the cookie of the console, or by a certificate.
func LoginOf(g *access.Guard, r *http.Request) *access.Login {
	caller := access.From(r.Context())
	caller.Addr = r.RemoteAddr
	if token, ok := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer "); ok {
		return g.Login(caller, token)
	}
	if c, err := r.Cookie(TicketCookie); err == nil {
		return g.Redeem(caller, c.Value, time.Now())
	}
	return g.Login(caller, "")
}

// TicketCookie has an access ticket, by which the console is logged in.
const TicketCookie = "seqsvr-login"

// Guarded asks the guard before h serves the route; deny answers who is refused.
func Guarded(g *access.Guard, route string, h http.Handler, deny func(http.ResponseWriter, error)) http.Handler {
	rule := access.RuleOf(access.HTTP, route)
	if g == nil {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			letIn(r.Context())
			h.ServeHTTP(w, r)
		})
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if rule.Role != access.Open {
			g.Await(r.Context())
		}
		l := LoginOf(g, r)
		if err := l.May(rule); err != nil {
			if l.User() == "" && StatusOf(err) != http.StatusServiceUnavailable {
				w.Header().Set("WWW-Authenticate", "Bearer")
			}
			deny(w, err)
			return
		}
		if rule.Role != access.Open {
			letIn(r.Context())
		}
		ctx := access.WithLogin(r.Context(), l)
		if r.Method == http.MethodGet { // as event streams are; what changes something is not cut off
			held, done := l.Hold(ctx, func() error { return l.May(rule) })
			defer done()
			ctx = held
		}
		h.ServeHTTP(w, r.WithContext(ctx))
	})
}

// refuse answers in plain text.
func refuse(w http.ResponseWriter, err error) { http.Error(w, err.Error(), StatusOf(err)) }

// StatusOf is the status of a refusal: 401 asks for a login.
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
