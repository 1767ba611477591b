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
// node can verify it. A logout, the user's removal or a change of the user's token invalidates it.
type ticket struct {
	text, user string
	// issued is in Unix nanoseconds.
	issued int64
}

// parseTicket returns nil if the text is not a ticket, or has expired. It does not check the signature.
func parseTicket(text string, now time.Time) *ticket {
	user, rest, _ := strings.Cut(text, ":")
	digits, _, _ := strings.Cut(rest, ":")
	issued, err := strconv.ParseInt(digits, 10, 64)
	if err != nil || now.Sub(time.Unix(0, issued)) >= TicketLasts {
		return nil
	}
	return &ticket{text: text, user: user, issued: issued}
}

// Ticket returns a ticket for a logged-in user, and "" for any other caller.
func (l *Login) Ticket(now time.Time) string {
	if l.User() == "" {
		return ""
	}
	s := l.resolve()
	users := &s.by.users
	// The last ended ticket may be from a clock that is ahead of this one. It must not end this ticket too.
	return users.sign(&s.user.User, max(now.UnixNano(), users.Logouts[s.user.Name]+1))
}

// Redeem logs a caller in with a browser's login ticket. While the ticket is invalid, the caller is
// treated as if it had presented none.
func (g *Guard) Redeem(c Caller, text string, now time.Time) *Login {
	if g == nil {
		return nil
	}
	return &Login{guard: g, caller: c, ticket: parseTicket(text, now)}
}

// ByTicket reports whether the caller is logged in with a valid ticket.
func (l *Login) ByTicket() bool {
	return l != nil && l.ticket != nil && l.guard.index.Load().users.accepts(l.ticket)
}

// TicketCookie returns the name of the cookie that holds a ticket. Browsers ignore the port when they
// choose cookies, so each cluster has its own name. It derives from the user list, which a node
// also has while its stores are down.
func (g *Guard) TicketCookie() string {
	sum := sha256.Sum256([]byte("cookie " + g.Key()))
	return "seqsvr-login-" + hex.EncodeToString(sum[:4])
}

// LogOut returns a copy of the list that refuses a ticket, and all others that its user has got until now. A browser
// has one for each node at which it has logged in. The list stays the same if it refuses the ticket already.
func (u Users) LogOut(text string, now time.Time) Users {
	ended := parseTicket(text, now)
	if ended == nil || !u.accepts(ended) {
		return u
	}
	logouts := map[string]int64{ended.user: max(ended.issued, now.UnixNano())}
	for user, issued := range u.Logouts {
		// Keep a logout well beyond its ticket's end, because the nodes' clocks may differ.
		if user != ended.user && now.Sub(time.Unix(0, issued)) < 2*TicketLasts {
			logouts[user] = issued
		}
	}
	u.Version, u.Minor, u.Logouts = u.Version+1, u.Minor+1, logouts
	return u
}

// accepts reports whether a ticket is genuine, and no logout has ended it.
func (u *Users) accepts(t *ticket) bool {
	at, known := u.find(t.user)
	return known && t.issued > u.Logouts[t.user] && hmac.Equal([]byte(t.text), []byte(u.sign(&u.List[at], t.issued)))
}

// sign returns the text of a ticket. Its signature differs from that of releases up to 0.14.0, whose
// logouts were not stored.
func (u *Users) sign(user *User, issued int64) string {
	text := fmt.Sprintf("%s:%d", user.Name, issued)
	h := hmac.New(sha256.New, []byte(u.Key))
	fmt.Fprintf(h, "login ticket %s ", text)
	h.Write(user.Token[:])
	return text + ":" + hex.EncodeToString(h.Sum(nil))
}

// WithAllLoggedOut returns the list in which every ticket from before now has ended. The caller must raise its Version.
func (u Users) WithAllLoggedOut(now time.Time) Users {
	logouts := map[string]int64{}
	for _, user := range u.List {
		logouts[user.Name] = max(u.Logouts[user.Name], now.UnixNano())
	}
	if len(logouts) > 0 {
		u.Logouts = logouts
	}
	return u
}
