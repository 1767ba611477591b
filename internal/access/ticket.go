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

// Ticket returns a ticket for a logged-in user, and "" for any other caller.
func (l *Login) Ticket(now time.Time) string {
	if l.User() == "" {
		return ""
	}
	s := l.resolve()
	return s.by.ticket(&s.user.User, now.Add(TicketLasts).Unix())
}

// Redeem logs a caller in with a browser's login ticket. If the ticket is invalid, the caller is
// treated as if it had presented none.
func (g *Guard) Redeem(c Caller, ticket string, now time.Time) *Login {
	if g == nil {
		return nil
	}
	name, rest, _ := strings.Cut(ticket, ":")
	until, _, _ := strings.Cut(rest, ":")
	k := g.index.Load()
	m, there := k.byName[name]
	end, err := strconv.ParseInt(until, 10, 64)
	if there && err == nil && now.Unix() < end && hmac.Equal([]byte(ticket), []byte(k.ticket(&m.User, end))) {
		c.User = name
	}
	return g.Login(c, "")
}

func (k *userIndex) ticket(u *User, until int64) string {
	text := fmt.Sprintf("%s:%d", u.Name, until)
	h := hmac.New(sha256.New, k.key[:])
	fmt.Fprintf(h, "ticket %s ", text)
	h.Write(u.Token[:])
	return text + ":" + hex.EncodeToString(h.Sum(nil))
}
