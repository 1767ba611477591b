package state_test

import (
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
	. "github.com/seqsvr/seqsvr/storesvr/state"
)

// An AllocSvr stops serving a migrating key, and then crashes. The migration is aborted while the
// stores clean up after the crash. The key's value must not decrease.
func TestCounterDoesNotDecreaseIfMigrationAbortsAfterNodeCrash(t *testing.T) {
	if valueDecreasesDuringSettle(t, Bugs{}) {
		t.Error("the value went back")
	}
	if !valueDecreasesDuringSettle(t, Bugs{SkipVacated: true}) {
		t.Error("a state that leaves vacated keys as they are did as well")
	}
}

func valueDecreasesDuringSettle(t *testing.T, bugs Bugs) (falls bool) {
	s := New(NewMapKeys())
	s.Bugs = bugs
	k := uid(7)
	part := sets.Range{Space: k.Space, Last: 255}
	last := terms.Seq(0)
	for i, c := range []Command{
		Genesis{Cluster: "c", ClusterID: "id", Set: "s", Sections: 1, Spaces: terms.DefaultSpaces()}.OwningAll(),
		Register{Node: "a", Addr: "a:1"},
		Assign{Assignments: []Assignment{{Section: 0, To: 1}}},
		// The AllocSvr reserves 100 numbers but never issues any of them.
		Batch{Session: 1, Incarnation: 1, Seq: 1, Ops: []Op{{Kind: OpReserve, Epoch: 1, Key: k, Step: 100}}},
		Freeze{Move: 1, Part: 1, Range: part, To: "t"},
		Batch{Session: 1, Incarnation: 1, Seq: 2, Ops: []Op{{Kind: OpVacate, Move: 1, Part: 1}}},
		Expire{Session: 1, Incarnation: 1},
		Settle{Section: 0, Epoch: 1, Keys: []terms.Key{k}},
		Thaw{Move: 1, Part: 1, Forced: true},
		Settle{Section: 0, Epoch: 1, Done: true},
	} {
		if rep := s.Apply(uint64(i+1), c); rep.Refusal != OK {
			t.Fatalf("%+v refused: %v", c, rep.Refusal)
		}
		falls = falls || s.Value(k) < last
		last = s.Value(k)
	}
	return falls
}

// Restoring the source Set increases its counters, so the values already copied to the target Set
// are too low. Finishing the migration could make the target issue duplicates.
func TestRestoringSourceSetAbortsKeyTransferInProgress(t *testing.T) {
	for _, bug := range []bool{false, true} {
		s := New(NewMapKeys())
		s.Bugs.ReopenKeepsFrozen = bug
		for i, c := range []Command{
			Genesis{Cluster: "c", ClusterID: "id", Set: "s", Sections: 1, Spaces: terms.DefaultSpaces()}.OwningAll(),
			Freeze{Move: 1, Part: 1, Range: sets.Range{Space: 1, Last: 255}, To: "t"},
			Close{Reason: "old data was put back"},
			Reopen{Margin: 1000},
		} {
			if rep := s.Apply(uint64(i+1), c); rep.Refusal != OK {
				t.Fatalf("%+v refused: %v", c, rep.Refusal)
			}
		}
		if rep := s.Apply(9, Seal{Move: 1, Part: 1}); (rep.Refusal == OK) != bug {
			t.Errorf("bug %v: the seal was answered %v", bug, rep.Refusal)
		}
	}
}
