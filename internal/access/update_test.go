package access

import (
	"strings"
	"testing"
)

func TestUpdateKeepsOldTokenValidDuringRotation(t *testing.T) {
	var users Users
	step := func(next Users, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		users = next
	}
	roleOf := func(token string) Role {
		g := NewGuard()
		g.Replace(users)
		return g.Login(Caller{}, token).resolve().role
	}
	step(users.Add(User{Name: "root", Role: Admin}, "key"))
	step(users.Add(User{Name: "app", Role: Read, Token: HashToken("first")}, ""))
	step(users.Update("app", func(u *User) { u.Token = HashToken("second") }))
	step(users.Update("app", func(u *User) { u.Role = Allocate }))
	if roleOf("first") != Allocate || roleOf("second") != Allocate {
		t.Errorf("during the overlap: %+v", users.List)
	}
	for _, c := range []struct {
		name, want string
		change     func(*User)
	}{
		{"app", "--finish", func(u *User) { u.Token = HashToken("third") }},
		{"app", "requires a space", func(u *User) { u.Prefix = "p" }},
		{"app.old-token", "change that user", func(u *User) { u.Role = Admin }},
		{"root", "last administrator", func(u *User) { u.Role = Read }},
		{"root", "another user has the token", func(u *User) { u.Token = HashToken("first") }},
		{"nobody", "no user", func(*User) {}},
	} {
		if _, err := users.Update(c.name, c.change); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.name, err, c.want)
		}
	}
	step(users.RemoveWithOldToken("app"))
	if roleOf("first") != Open || roleOf("second") != Open {
		t.Errorf("after the removal: %+v", users.List)
	}
}

func TestEndingARotationNeverRevokesTheTokenToKeep(t *testing.T) {
	former, fresh, other := HashToken("former"), HashToken("new"), HashToken("other")
	user := func(name string, token TokenHash) User { return User{Name: name, Role: Admin, Token: token} }
	pending := Users{Version: 2, Key: "key", List: []User{user("app", fresh), user("app.old-token", former)}}
	settled := Users{Version: 2, Key: "key", List: []User{user("app", former)}}
	for name, c := range map[string]struct {
		end         func(string, TokenHash) (Users, error)
		keep, stays TokenHash
		refusal     string
	}{
		"finish":                 {end: pending.FinishRotation, keep: fresh, stays: fresh},
		"finish too early":       {end: pending.FinishRotation, keep: former, refusal: "is the former token"},
		"finish with another":    {end: pending.FinishRotation, keep: other, refusal: "not a token of app"},
		"finish twice":           {end: settled.FinishRotation, keep: former, refusal: "no rotation is pending"},
		"cancel":                 {end: pending.CancelRotation, keep: former, stays: former},
		"cancel without a check": {end: pending.CancelRotation, stays: former},
		"cancel too late":        {end: pending.CancelRotation, keep: fresh, refusal: "is the new token"},
		"cancel with another":    {end: pending.CancelRotation, keep: other, refusal: "not a token of app"},
		"cancel twice":           {end: settled.CancelRotation, keep: former, stays: former},
	} {
		next, err := c.end("app", c.keep)
		if c.refusal != "" {
			if err == nil || !strings.Contains(err.Error(), c.refusal) {
				t.Errorf("%s: %v, want %q", name, err, c.refusal)
			}
		} else if err != nil || len(next.List) != 1 || next.List[0] != user("app", c.stays) {
			t.Errorf("%s: %+v, %v", name, next.List, err)
		}
		if _, err := c.end("nobody", c.keep); err == nil {
			t.Errorf("%s: no error for an unknown user", name)
		}
	}
	if pending.List[0].Token != fresh || pending.List[1].Token != former {
		t.Error("the list was changed in place")
	}
}
