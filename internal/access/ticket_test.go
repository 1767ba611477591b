package access

import (
	"testing"
	"time"
)

func guardWithReaders(t *testing.T) *Guard {
	g := NewGuard()
	g.Learn(listOf(t, adminUser, User{Name: "ann", Role: Read, Token: HashToken("a")}, User{Name: "bob", Role: Read, Token: HashToken("bob")}))
	return g
}

var noon = time.Date(2027, 1, 1, 12, 0, 0, 0, time.UTC)

func TestALogoutEndsAllTicketsOfItsUserUntilThen(t *testing.T) {
	g, now := guardWithReaders(t), noon.Add(time.Hour)
	issue := func(token string, after time.Duration) string {
		return g.Login(Caller{}, token).Ticket(noon.Add(after))
	}
	earlier, ended, otherNode, foreign := issue("a", 1), issue("a", 2), issue("a", 3), issue("bob", 1)
	later := issue("a", time.Hour+1)
	open := g.Redeem(Caller{}, ended, now)
	if open.User() != "ann" {
		t.Fatalf("before the logout, the ticket is %q's", open.User())
	}
	users := g.Users().LogOut(ended, now)
	for name, ticket := range map[string]string{"forged": later[:len(later)-1], "ended": ended, "earlier": earlier, "empty": ""} {
		if users.LogOut(ticket, now).Version != users.Version {
			t.Errorf("the logout of the %s ticket changed the list", name)
		}
	}
	if g.Learn(users); open.User() != "" {
		t.Error("a running request is still logged in")
	}

	// A node that has just started knows only the stored list.
	stored, err := DecodeUsers(users.Encode(nil))
	if err != nil {
		t.Fatal(err)
	}
	restarted := NewGuard()
	restarted.Learn(stored)
	for _, c := range []struct{ name, ticket, user string }{
		{"the ended ticket", ended, ""},
		{"an earlier ticket", earlier, ""},
		{"a ticket from another node", otherNode, ""},
		{"a ticket from after the logout", later, "ann"},
		{"another user's ticket", foreign, "bob"},
		{"an expired ticket", issue("bob", time.Hour-TicketLasts), ""},
	} {
		if got := restarted.Redeem(Caller{}, c.ticket, now).User(); got != c.user {
			t.Errorf("%s is %q's, want %q", c.name, got, c.user)
		}
	}
}

func TestALoginWorksAfterTheWallClockWasSetBack(t *testing.T) {
	g := guardWithReaders(t)
	g.Learn(g.Users().LogOut(g.Login(Caller{}, "a").Ticket(noon), noon))
	now := noon.Add(-8 * time.Hour)
	if got := g.Redeem(Caller{}, g.Login(Caller{}, "a").Ticket(now), now).User(); got != "ann" {
		t.Errorf("the new ticket is %q's", got)
	}
}

func TestALogoutIsKeptUntilItsTicketHasExpired(t *testing.T) {
	g := guardWithReaders(t)
	logOut := func(token string, now time.Time) {
		g.Learn(g.Users().LogOut(g.Login(Caller{}, token).Ticket(now), now))
	}
	logOut("a", noon)
	if logOut("bob", noon.Add(TicketLasts)); len(g.Users().Logouts) != 2 {
		t.Errorf("as the first ticket expires, the logouts are %v", g.Users().Logouts)
	}
	if logOut("bob", noon.Add(3*TicketLasts)); len(g.Users().Logouts) != 1 {
		t.Errorf("a day later, the logouts are %v", g.Users().Logouts)
	}
}

func TestEachClusterHasItsOwnCookie(t *testing.T) {
	one, other := NewGuard(), NewGuard()
	one.Learn(Users{Version: 1, Key: "one"})
	other.Recall(Users{Version: 1, Key: "other"})
	if one.TicketCookie() == other.TicketCookie() {
		t.Errorf("both use %s", one.TicketCookie())
	}
}

func TestChangesOfUsersKeepWhatIsStoredWithThem(t *testing.T) {
	users := guardWithReaders(t).Users()
	users.RedisDatabases, users.Logouts, users.Minor = new("1=conv"), map[string]int64{"ann": 1}, 1
	for name, change := range map[string]func() (Users, error){
		"add":    func() (Users, error) { return users.Add(User{Name: "eve", Role: Read}, "") },
		"remove": func() (Users, error) { return users.Remove("ann") },
		"update": func() (Users, error) { return users.Update("ann", func(u *User) { u.Rate = 1 }) },
	} {
		if got, err := change(); err != nil || got.RedisDatabases != users.RedisDatabases || len(got.Logouts) != 1 || got.Minor != 1 {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
}
