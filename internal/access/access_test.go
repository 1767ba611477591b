package access

import (
	"context"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func listOf(t *testing.T, users ...User) Users {
	t.Helper()
	var u Users
	for _, user := range users {
		var err error
		if u, err = u.Add(user, "key"); err != nil {
			t.Fatal(err)
		}
	}
	return u
}

var adminUser = User{Name: "boss", Role: Admin, Token: HashToken("b")}

func TestUserListAlwaysHasAdministrator(t *testing.T) {
	var none Users
	for _, first := range []User{
		{Name: "app", Role: Operate, Token: HashToken("a")},
		{Name: "app", Role: Admin, Space: "conv", Token: HashToken("a")},
	} {
		if _, err := none.Add(first, "key"); err == nil {
			t.Errorf("%+v was taken as the first user", first)
		}
	}
	u := listOf(t, adminUser, User{Name: "app", Role: Read, Token: HashToken("a")})
	if _, err := u.Remove("boss"); err == nil {
		t.Error("the last administrator was removed while there are other users")
	}
	u, err := u.Remove("app")
	if err == nil {
		u, err = u.Remove("boss")
	}
	if err != nil || len(u.List) != 0 || u.Version != 4 {
		t.Errorf("%+v, %v: want no users at version 4", u, err)
	}
}

func TestAddingOrRemovingUserDoesNotModifyOriginalList(t *testing.T) {
	u := listOf(t, adminUser, User{Name: "zoe", Role: Read})
	before := append([]User{}, u.List...)
	if _, err := u.Add(User{Name: "ann", Role: Read}, ""); err != nil {
		t.Fatal(err)
	}
	if _, err := u.Remove("zoe"); err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(u.List, before) {
		t.Errorf("%+v, before %+v", u.List, before)
	}
}

func TestUsersEncodingRoundTrips(t *testing.T) {
	u := listOf(t, adminUser, User{Name: "im", Role: Allocate, Space: "conv", Prefix: "im:", Rate: 500, Token: HashToken("i")})
	b := u.Encode(nil)
	got, err := DecodeUsers(b)
	if err != nil || !reflect.DeepEqual(got, u) {
		t.Fatalf("%+v, %v: want %+v", got, err, u)
	}
	for n := 1; n < len(b); n++ {
		if _, err := DecodeUsers(b[:n]); err == nil {
			t.Errorf("%d of %d bytes were taken for a list", n, len(b))
		}
	}
	if strings.Contains(string(b), "seq_") {
		t.Error("a token is kept")
	}
}

func FuzzDecodeUsers(f *testing.F) {
	u := Users{Version: 2, Key: "k", List: []User{adminUser}}
	f.Add(u.Encode(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		u, err := DecodeUsers(b)
		if err == nil && len(b) > 0 {
			if again, err := DecodeUsers(u.Encode(nil)); err != nil || !reflect.DeepEqual(again, u) {
				t.Fatalf("%+v reads back as %+v, %v", u, again, err)
			}
		}
	})
}

func TestEverythingIsAllowedWhileNoUsersExist(t *testing.T) {
	g := NewGuard()
	g.Replace(Users{})
	for name, l := range map[string]*Login{"no guard": nil, "no users": g.Login(Caller{}, ""), "a useless token": g.Login(Caller{}, "x")} {
		if err := l.May(Rule{Admin, Whole}); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A new cluster has no users. With TLS it must still require a client certificate, so that
// strangers on the network cannot use it.
func TestTLSRequiresClientCertificateWithoutUsers(t *testing.T) {
	g := NewGuard()
	g.Replace(Users{})
	rule := Rule{Role: Read}
	for _, c := range []Caller{{TLS: true, User: "ann"}, {TLS: true, Node: "a1"}, {}} {
		if err := g.Login(c, "").May(rule); err != nil {
			t.Errorf("%+v: %v", c, err)
		}
	}
	for _, token := range []string{"", "seq_guessed"} {
		l := g.Login(Caller{TLS: true}, token)
		if err := l.May(rule); err == nil || l.IsNode() {
			t.Errorf("token %q: a stranger may read: %v", token, err)
		}
	}
}

func TestGuardEnforcesRolesAndKeyRestrictions(t *testing.T) {
	g := NewGuard()
	g.Learn(listOf(t, adminUser,
		User{Name: "reader", Role: Read, Token: HashToken("r")},
		User{Name: "im", Role: Operate, Space: "conv", Prefix: "im:", Token: HashToken("i")},
		User{Name: "cert", Role: Allocate}))
	for _, c := range []struct {
		who      string
		caller   Caller
		token    string
		role     Role
		whole    Role
		imNames  bool
		allNames bool
	}{
		{"nobody", Caller{}, "", Open, Open, true, true},
		{"a wrong token", Caller{}, "x", Open, Open, true, true},
		{"an unknown certificate", Caller{User: "eve"}, "", Open, Open, true, true},
		{"reader", Caller{}, "r", Read, Read, true, true},
		{"im", Caller{}, "i", Operate, Open, true, false},
		{"a certificate", Caller{User: "cert"}, "", Allocate, Allocate, true, true},
		{"a token beats a certificate", Caller{User: "cert"}, "r", Read, Read, true, true},
		{"boss", Caller{}, "b", Admin, Admin, true, true},
		{"a node's certificate", Caller{Node: "a1"}, "", Admin, Admin, true, true},
		{"the nodes' key", Caller{}, "key", Admin, Admin, true, true},
	} {
		l := g.Login(c.caller, c.token)
		for r := Open; r <= Admin; r++ {
			if err := l.May(Rule{r, Keys}); (err == nil) != (r <= c.role) {
				t.Errorf("%s: keys, %v: %v", c.who, r, err)
			}
			if err := l.May(Rule{r, Whole}); (err == nil) != (r <= c.whole) {
				t.Errorf("%s: all, %v: %v", c.who, r, err)
			}
		}
		if err := l.Key("conv", []byte("im:1")); (err == nil) != c.imNames {
			t.Errorf("%s: im:1: %v", c.who, err)
		}
		for name, err := range map[string]error{
			"another name": l.Key("conv", []byte("x")), "another space": l.Key("group", []byte("im:1")), "uids": l.Key("uid", nil),
		} {
			if (err == nil) != c.allNames {
				t.Errorf("%s: %s: %v", c.who, name, err)
			}
		}
	}
	if err := g.Login(Caller{}, "b").May(RuleOf(RPC, "Seq/Unheard")); err == nil {
		t.Error("what has no rule was allowed")
	}
}

func TestUserOfSeveralSpacesMayUseOnlyThose(t *testing.T) {
	g := NewGuard()
	g.Learn(listOf(t, adminUser, User{Name: "app", Role: Allocate, Space: "chat,uid", Token: HashToken("a")}))
	l := g.Login(Caller{}, "a")
	for space, allowed := range map[string]bool{"chat": true, "uid": true, "conv": false, "id": false, "chat,uid": false, "": false} {
		if err := l.Key(space, nil); (err == nil) != allowed {
			t.Errorf("space %q: got %v", space, err)
		}
	}
}

func TestRemovingUserRevokesOpenLoginsAndStreams(t *testing.T) {
	u := listOf(t, adminUser, User{Name: "app", Role: Read, Token: HashToken("a")})
	g := NewGuard()
	l := g.Login(Caller{}, "a")
	g.Learn(u)
	watch, done := l.Hold(context.Background(), func() error { return l.May(Rule{Read, Any}) })
	defer done()
	if l.May(Rule{Read, Any}) != nil || watch.Err() != nil {
		t.Fatal("a user was refused")
	}
	next, err := u.Remove("app")
	if err != nil {
		t.Fatal(err)
	}
	g.Learn(next)
	g.Learn(u) // an outdated user list, which must be ignored
	if l.May(Rule{Read, Any}) == nil {
		t.Error("a removed user may still read")
	}
	var why *DeniedError
	if watch.Err() == nil || !asDenied(context.Cause(watch), &why) || why.Code != seqpb.Code_CODE_UNAUTHORIZED {
		t.Errorf("a removed user's stream goes on: %v", context.Cause(watch))
	}
}

func asDenied(err error, to **DeniedError) bool {
	d, ok := err.(*DeniedError)
	*to = d
	return ok
}

func TestUserRateLimitAppliesAcrossConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGuard()
		g.Learn(listOf(t, adminUser, User{Name: "app", Role: Read, Rate: 100, Token: HashToken("a")}))
		one, two := g.Login(Caller{}, "a"), g.Login(Caller{}, "a")
		had := 0
		for range 2000 {
			for _, l := range []*Login{one, two} {
				if l.Spend(3) == nil {
					had += 3
				}
			}
			time.Sleep(5 * time.Millisecond)
		}
		if had < 1000 || had > 1110 {
			t.Errorf("a user with the rate of 100 had %d in 10 s, on two connections", had)
		}
		if err := g.Login(Caller{}, "b").Spend(1 << 40); err != nil {
			t.Errorf("a user without a rate was held up: %v", err)
		}
	})
}

func TestTokensAreRandom(t *testing.T) {
	a, b := NewToken(), NewToken()
	if a == b || len(a) != len("seq_")+tokenBytes*8/5 {
		t.Errorf("%q and %q", a, b)
	}
}

func TestEveryAccessRuleNameStartsWithAProtocol(t *testing.T) {
	if n := len(Names(RPC)) + len(Names(Redis)) + len(Names(HTTP)); n != len(rules) {
		t.Errorf("%d of %d rules are of a door", n, len(rules))
	}
}

func TestBrowserLoginTicketIsValidForOneUserAndExpires(t *testing.T) {
	g := NewGuard()
	now := noon
	u := listOf(t, adminUser, User{Name: "app", Role: Read, Token: HashToken("a")}, User{Name: Anonymous, Role: Read})
	g.Learn(u)
	app := g.Login(Caller{}, "a").Ticket(now)
	for name, l := range map[string]*Login{"nobody": g.Login(Caller{}, ""), "a wrong token": g.Login(Caller{}, "x"), "a node": g.Login(Caller{}, "key")} {
		if l.Ticket(now) != "" {
			t.Errorf("%s got a ticket", name)
		}
	}
	if got := g.Redeem(Caller{Addr: "h:1"}, app, now.Add(TicketLasts-time.Second)).User(); got != "app" {
		t.Errorf("the ticket is %q's", got)
	}
	for name, bad := range map[string]string{"none": "", "another name": "boss" + app[3:], "longer": strings.Replace(app, ":1", ":2", 1), "cut off": app[:len(app)-1]} {
		if got := g.Redeem(Caller{}, bad, now).User(); got != "" {
			t.Errorf("%s: it is %q's", name, got)
		}
	}
	if got := g.Redeem(Caller{}, app, now.Add(TicketLasts)).User(); got != "" {
		t.Error("it lasts for ever")
	}
	u, err := u.Remove("app")
	if err == nil {
		u, err = u.Add(User{Name: "app", Role: Read, Token: HashToken("another")}, "")
	}
	if err != nil {
		t.Fatal(err)
	}
	g.Learn(u)
	if got := g.Redeem(Caller{}, app, now).User(); got != "" {
		t.Error("it outlives the token that it was given for")
	}
}

func TestRedisCutoverAppliesOnlyToMatchingKeys(t *testing.T) {
	u, err := Users{}.Begin(Cutover{ID: "1", Addr: "h:6379", Password: "p", Pattern: "seq:*", Names: "conv"}, "key")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := u.Begin(Cutover{ID: "2", Addr: "h:6379", Pattern: "*", Names: "conv"}, "key"); err == nil {
		t.Error("a second cut-over was taken")
	}
	u, err = DecodeUsers(u.Encode(nil))
	if err != nil || u.Cutover.Password != "p" {
		t.Fatalf("%+v, %v", u, err)
	}
	if u, err = u.Add(adminUser, "other"); err != nil || u.Cutover == nil {
		t.Fatalf("a new user ends the cut-over: %v", err)
	}
	g := NewGuard()
	g.Learn(u)
	somebody := g.Login(Caller{}, "b")
	for key, counts := range map[[2]string]bool{{"conv", "seq:7"}: false, {"conv", "other"}: true, {"rooms", "seq:7"}: true, {"", "7"}: true} {
		if has := g.Cutover().Has(key[0], key[1]); has == counts {
			t.Errorf("%v: %v", key, has)
		}
	}
	if somebody.ProvenNode() || !g.Login(Caller{}, "key").ProvenNode() {
		t.Error("the node key, and nothing else, must identify a node")
	}
	if u, err = u.End("1"); err != nil {
		t.Fatal(err)
	}
	g.Learn(u)
	if c := g.Cutover(); c != nil {
		t.Errorf("after the end: %v", c)
	}
}

func TestCutoverAndRedisPortMapAKeyToTheSameKeySpace(t *testing.T) {
	c := Cutover{Pattern: "*", Names: "conv"}
	for key, space := range map[string]string{
		"0": "uid", "42": "uid", "18446744073709551615": "uid",
		"18446744073709551616": "conv", "042": "conv", "+1": "conv", "-1": "conv", "": "conv", "a": "conv",
	} {
		if got := c.SpaceOf(key); got != space || !c.Has(space, key) {
			t.Errorf("%q is of %s, want %s", key, got, space)
		}
	}
}

func TestCutoverPatternsMatchLikeRedisGlobs(t *testing.T) {
	for _, c := range []struct {
		pattern, key string
		want         bool
	}{
		{"*", "", true},
		{"*", "a/b", true},
		{"seq:*", "seq:", true},
		{"seq:*", "se:1", false},
		{"seq:*:n", "seq:a:n:b:n", true},
		{"seq:*:n", "seq:a:m", false},
		{"seq:?", "seq:1", true},
		{"seq:?", "seq:12", false},
		{"**b", "aab", true},
		{"*", CutoverKey(":x"), false},
	} {
		if got := (&Cutover{Pattern: c.pattern}).Matches(c.key); got != c.want {
			t.Errorf("%q of %q: %v", c.pattern, c.key, got)
		}
	}
}
