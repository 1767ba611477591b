package state

import (
	"slices"
	"strconv"
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
)

func TestListOfLostNodesIsUpdatedAndLimitedInSize(t *testing.T) {
	s := &State{Sessions: map[terms.SessionID]*SessionState{}}
	join := func(node string) Expire {
		Register{Node: node, Addr: "h:1"}.apply(s, 1, &Reply{})
		return Expire{Session: s.NextSession, Incarnation: 1}
	}
	step := func(what string, c Command, want ...LostNode) {
		t.Helper()
		if r := c.apply(s, 1, &Reply{}); r != OK || !slices.Equal(s.Lost, want) || want == nil && s.Lost != nil {
			t.Fatalf("%s: %v, lost %#v, want %v", what, r, s.Lost, want)
		}
	}
	step("version 1 records nothing", join("a1"))
	s.Version = 2
	older, newer := join("a1"), join("a1")
	step("the node has another session", older)
	step("the last session expires", newer, LostNode{"a1", "h:1"})
	step("it returns and stops gracefully", Leave{Session: join("a1").Session, Incarnation: 1, Done: true})
	step("another loss", join("a2"), LostNode{"a2", "h:1"})
	step("removal", RemoveLost{"a2"})
	for i := range lostMax + 1 {
		join(strconv.Itoa(i)).apply(s, 1, &Reply{})
	}
	if len(s.Lost) != lostMax || s.Lost[0].Node != "1" {
		t.Errorf("%d entries, starting with %v", len(s.Lost), s.Lost[0])
	}
}

func TestEndedSessionsAreRememberedUntilTheSetCloses(t *testing.T) {
	s := &State{Sessions: map[terms.SessionID]*SessionState{}}
	end := func(graceful bool) terms.SessionID {
		Register{Node: "a1", Addr: "h:1"}.apply(s, 1, &Reply{})
		id := s.NextSession
		s.Sessions[id].LastBatch = 5
		if graceful {
			Leave{Session: id, Incarnation: 1, Done: true}.apply(s, 1, &Reply{})
		} else {
			Expire{Session: id, Incarnation: 1}.apply(s, 1, &Reply{})
		}
		return id
	}
	s.Version = 10
	if id := end(false); s.isStale(id, 1, 6) || s.Ended != nil {
		t.Fatalf("an old log has recorded %v", s.Ended)
	}
	s.Version = 11
	for i := range endedMax + 1 {
		if id := end(i%2 == 0); s.isStale(id, 1, 5) || !s.isStale(id, 1, 6) || !s.isStale(id, 2, 5) {
			t.Fatalf("session %d is misjudged", id)
		}
	}
	if len(s.Ended) != endedMax || s.Ended[0].ID != 3 {
		t.Errorf("%d entries, starting with %v", len(s.Ended), s.Ended[0])
	}
	if (Close{Reason: "a test"}).apply(s, 1, &Reply{}); s.isStale(3, 1, 6) {
		t.Error("the same rollback would close the Set again")
	}
}
