package access

import (
	"testing"
	"time"
)

func TestALogoutEndsItsTicketAndNoLaterOrForeignOne(t *testing.T) {
	g := NewGuard()
	g.Learn(listOf(t, adminUser, User{Name: "ann", Role: Read, Token: HashToken("a")}, User{Name: "bob", Role: Read, Token: HashToken("bob")}))
	issue := func(token string, after time.Duration) string {
		return g.Login(Caller{}, token).Ticket(g.started.Add(after))
	}
	now := g.started.Add(time.Hour)
	earlier, ended, later := issue("a", 1), issue("a", 2), issue("a", 3)
	if g.Revoke(later[:len(later)-1], now) {
		t.Error("a forged ticket counts as genuine")
	}
	if !g.Revoke(ended, now) || !g.Revoke(earlier, now) {
		t.Error("a genuine ticket counts as forged")
	}
	for _, c := range []struct{ name, ticket, user string }{
		{"the revoked ticket", ended, ""},
		{"an earlier ticket", earlier, ""},
		{"a later ticket", later, "ann"},
		{"another user's ticket", issue("bob", 1), "bob"},
		{"a ticket from before the node's start", issue("bob", -1), ""},
	} {
		if got := g.Redeem(Caller{}, c.ticket, now).User(); got != c.user {
			t.Errorf("%s is %q's, want %q", c.name, got, c.user)
		}
	}
}

func TestALoginWorksAfterTheWallClockWasSetBack(t *testing.T) {
	g := NewGuard()
	g.Learn(listOf(t, adminUser, User{Name: "ann", Role: Read, Token: HashToken("a")}))
	now := stepped(t, g.started.Add(time.Minute), -8*time.Hour)
	for age, user := range map[time.Duration]string{time.Second: "ann", 2 * time.Minute: ""} {
		ticket := g.Login(Caller{}, "a").Ticket(now.Add(-age))
		if got := g.Redeem(Caller{}, ticket, now).User(); got != user {
			t.Errorf("a minute after the start, a ticket of age %v is %q's, want %q", age, got, user)
		}
	}
}
