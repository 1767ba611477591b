package access

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// TicketLasts is the lifetime of a browser's login ticket.
const TicketLasts = 12 * time.Hour

// A ticket is a signed, expiring credential that a browser stores in place of the user's token. Any
// node can verify it. Removing the user or changing the user's token invalidates it.
//
// A node keeps logouts only in memory, so it rejects every ticket that was issued before it started.

// Ticket returns a ticket for a logged-in user, and "" for any other caller.
func (l *Login) Ticket(now time.Time) string {
	if l.User() == "" {
		return ""
	}
	s := l.resolve()
	return s.by.ticket(&s.user.User, now)
}

// Redeem logs a caller in with a browser's login ticket. If the ticket is invalid, the caller is
// treated as if it had presented none.
func (g *Guard) Redeem(c Caller, ticket string, now time.Time) *Login {
	if g == nil {
		return nil
	}
	if user, issued, ok := g.index.Load().verify(ticket, now); ok {
		g.mu.Lock()
		// The uptime is monotonic. A start time would lock everybody out after the wall clock is set back.
		if now.Sub(issued) <= now.Sub(g.started) && issued.After(g.revoked[user]) {
			c.User = user
		}
		g.mu.Unlock()
	}
	return g.Login(c, "")
}

// Revoke ends a ticket on this node, together with the earlier tickets of its user. It reports
// whether the ticket is genuine and has not expired, in which case other nodes may still accept it.
func (g *Guard) Revoke(ticket string, now time.Time) bool {
	if g == nil {
		return false
	}
	user, issued, ok := g.index.Load().verify(ticket, now)
	g.mu.Lock()
	defer g.mu.Unlock()
	if ok && issued.After(g.revoked[user]) {
		g.revoked[user] = issued
	}
	return ok
}

// verify checks a ticket's signature and its age.
func (k *userIndex) verify(ticket string, now time.Time) (user string, issued time.Time, ok bool) {
	user, rest, _ := strings.Cut(ticket, ":")
	digits, _, _ := strings.Cut(rest, ":")
	m, known := k.byName[user]
	nanoseconds, err := strconv.ParseInt(digits, 10, 64)
	issued = time.Unix(0, nanoseconds)
	return user, issued, known && err == nil && now.Sub(issued) < TicketLasts && hmac.Equal([]byte(ticket), []byte(k.ticket(&m.User, issued)))
}

func (k *userIndex) ticket(u *User, issued time.Time) string {
	text := fmt.Sprintf("%s:%d", u.Name, issued.UnixNano())
	h := hmac.New(sha256.New, k.key[:])
	fmt.Fprintf(h, "ticket issued %s ", text)
	h.Write(u.Token[:])
	return text + ":" + hex.EncodeToString(h.Sum(nil))
}
