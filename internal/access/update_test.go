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
