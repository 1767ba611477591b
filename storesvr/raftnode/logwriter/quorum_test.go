package logwriter

import (
	"testing"

	"github.com/hashicorp/raft"
)

var members = []raft.Server{{ID: "leader"}, {ID: "a"}, {ID: "b"}, {ID: "learner", Suffrage: raft.Nonvoter}}

func TestOnlyFreshRepliesOfVotersInTheSameTermConfirmALeader(t *testing.T) {
	acks := NewAcks()
	before := acks.Mark()
	check := acks.Mark()
	expect := func(after string, want bool) {
		t.Helper()
		if acks.Confirm(check, 5, "leader", members) != want {
			t.Errorf("after %s: confirmed is %v", after, !want)
		}
	}
	acks.Record("a", before, 5)
	acks.Record("b", before, 5)
	expect("late replies", false)
	acks.Record("learner", acks.Mark(), 5)
	expect("a non-voter's reply", false)
	acks.Record("a", acks.Mark(), 7)
	expect("a reply in another term", false)
	acks.Record("b", acks.Mark(), 5)
	expect("a fresh reply", true)
	acks.Record("b", before, 5)
	expect("a reply that was overtaken", true)
	if acks.Confirm(check, 5, "leader", members[1:]) {
		t.Error("a leader that has removed itself counts as a voter")
	}
}
