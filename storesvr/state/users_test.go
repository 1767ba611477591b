package state_test

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	. "github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

func adminUsers(version uint64) access.Users {
	return access.Users{Version: version, Key: "k", List: []access.User{{Name: "boss", Role: access.Admin, Token: access.HashToken("b")}}}
}

var fromRedis = access.Cutover{ID: "1", Addr: "h:6379", Password: "p", Pattern: "seq:*", Names: "conv"}

func directorySet() *State {
	s := New(NewMapKeys())
	s.Apply(1, Genesis{Cluster: "c", ClusterID: "i", Set: "s1", Sections: 1, Spaces: terms.DefaultSpaces()}.OwningAll())
	return s
}

func TestUsersCanBeChangedOnlyInTheClusterDirectory(t *testing.T) {
	first := PutUser{User: adminUsers(1).List[0], Key: "k"}
	home := directorySet()
	if r := home.Apply(2, first); r.Refusal != OK || !reflect.DeepEqual(home.Meta.Users, adminUsers(1)) {
		t.Fatalf("%+v: %+v", r, home.Meta.Users)
	}
	if r := home.Apply(3, PutUser{User: access.User{Name: "x", Role: access.Read, Space: "uid", Prefix: "a"}}); r.Refusal != RefusedDirectory || !strings.Contains(r.Detail, "no names") {
		t.Errorf("a prefix of uids: %+v", r)
	}
	if r := home.Apply(4, DropUser{Name: "boss"}); r.Refusal != OK || home.Meta.Users.Version != 2 {
		t.Errorf("%+v: %+v", r, home.Meta.Users)
	}
	other := New(NewMapKeys())
	other.Apply(1, Genesis{Cluster: "c", ClusterID: "i", Set: "s2", Sections: 1, Spaces: terms.DefaultSpaces()})
	if r := other.Apply(2, first); r.Refusal != RefusedDirectory {
		t.Errorf("another Set took a user: %+v", r)
	}
	other.Apply(3, PutUsers{Users: adminUsers(7)})
	if other.Apply(5, PutUsers{Users: adminUsers(6)}); other.Meta.Users.Version != 7 {
		t.Errorf("an older list was taken: %+v", other.Meta.Users)
	}
}

func TestSeveralSpacesOfAUserNeedVersion7AndAreEachChecked(t *testing.T) {
	s := directorySet()
	s.Apply(2, PutUser{User: adminUsers(1).List[0], Key: "k"})
	for i, c := range []struct {
		version                 uint32
		spaces, prefix, refusal string
	}{
		{6, "conv,uid", "", "upgraded"},
		{7, "conv,other", "", `no space "other"`},
		{7, "conv,", "", `no space ""`},
		{7, "conv,uid", "a", "no names"},
		{7, "conv,uid", "", ""},
	} {
		s.Apply(uint64(3+2*i), SetVersion{Version: c.version})
		r := s.Apply(uint64(4+2*i), PutUser{User: access.User{Name: "app", Role: access.Read, Space: c.spaces, Prefix: c.prefix}})
		if (r.Refusal == OK) != (c.refusal == "") || !strings.Contains(r.Detail, c.refusal) {
			t.Errorf("%+v: got %+v", c, r)
		}
	}
}

func TestEventLogIsBoundedAndSurvivesEncoding(t *testing.T) {
	testenv.Slow(t)
	s := directorySet()
	const events = 5000
	for i := range events {
		e := Event{TimeMS: int64(i), Kind: "drain", Set: "s1", About: fmt.Sprintf("a%d", i), Detail: strings.Repeat("é", 200)}
		s.Apply(uint64(i+2), Note{Events: []Event{e}})
		s.Apply(uint64(i+2), Note{Events: []Event{e}}) // a retry after a lost reply
	}
	m, err := codec.DecodeMeta(codec.EncodeMeta(nil, &s.Meta))
	if err != nil || !reflect.DeepEqual(m.Events, s.Meta.Events) {
		t.Fatalf("it reads back as something else: %v", err)
	}
	n, last := 0, uint64(0)
	for number, e := range m.Events.After(0) {
		if e.About != fmt.Sprintf("a%d", number-1) || last != 0 && number != last+1 || len(e.Detail) > EventTextMax {
			t.Fatalf("event %d after %d is %+v", number, last, e)
		}
		n, last = n+1, number
	}
	if last != events || n < 100 || m.Events.Bytes() > EventsBytesMax {
		t.Errorf("%d events up to %d in %d bytes", n, last, m.Events.Bytes())
	}
	for number := range m.Events.After(events - 1) {
		if number != events {
			t.Errorf("event %d was asked for as newer than %d", number, events-1)
		}
	}
}
