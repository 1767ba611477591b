package state

import (
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state/growth"
)

func TestBackupIsOutdatedAfterKeySpaceChangesAllocationMode(t *testing.T) {
	m := Meta{Directory: &sets.Directory{}}
	m.Published.Spaces = terms.DefaultSpaces()
	for i, exact := range []bool{true, false} {
		backup := m.Coverage(growth.Reading{}, time.UnixMilli(1))
		m.Published.Spaces[1].Exact, m.Published.Spaces[1].SwitchedMS = exact, int64(i+1)
		if why := backup.Outdated(m.Coverage(growth.Reading{}, time.UnixMilli(1))); !strings.Contains(why, "switched") {
			t.Errorf("after a switch to exact=%t: %q", exact, why)
		}
	}
}

func TestBackupIsOutdatedByARedisMappingButNotByALogout(t *testing.T) {
	m := State{Meta: Meta{Directory: &sets.Directory{}}}
	store := func(u access.Users, err error) {
		if refusal := m.ChangeUsers(u).apply(&m, 0, &Reply{}); err != nil || refusal != OK {
			t.Fatal(refusal, err)
		}
	}
	m.Users = access.Users{Version: 1, Key: "key", List: []access.User{{Name: "ann", Role: access.Admin, Token: access.HashToken("a")}}}
	guard, now := access.NewGuard(), time.UnixMilli(1)
	guard.Learn(m.Users)
	backup := m.Coverage(growth.Reading{}, now)
	store(m.Users.LogOut(guard.Login(access.Caller{}, "a").Ticket(now), now), nil)
	store(m.Users.WithRedisDatabases(""))
	if why := backup.Outdated(m.Coverage(growth.Reading{}, now)); m.Users.Version != 3 || why != "" {
		t.Errorf("after a logout and an empty mapping, at version %d: %q", m.Users.Version, why)
	}
	store(m.Users.WithRedisDatabases("1=conv"))
	if why := backup.Outdated(m.Coverage(growth.Reading{}, now)); !strings.Contains(why, "Redis databases") {
		t.Errorf("after a mapping: %q", why)
	}
}
