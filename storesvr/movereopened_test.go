package storesvr

import (
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/storesvr/state"
)

// After data loss, recovery advances every counter, even those of keys that look unused. The target
// Set of a migration must keep that advance, or it could issue duplicate numbers.
func TestMigrationPreservesCounterIncreaseFromDataLossRecovery(t *testing.T) {
	simulateSets(t, map[string]int{"s1": 1, "s2": 1}, nil, func(t *testing.T, w *multiSet) {
		n := w.of["s1"].leader()
		for _, c := range []state.Command{state.Close{Reason: "old data"}, state.Reopen{Margin: 1000}} {
			if rep, err := n.group.Propose(t.Context(), c); err != nil || rep.Refusal != state.OK {
				t.Fatalf("%T: %v %v", c, rep.Refusal, err)
			}
		}
		a, b := w.owner("s1"), w.owner("s2")
		a.reserve(uid(5), 100)
		w.await(w.move("s1", "s2", uids(0, 255)), time.Minute, "done")
		w.await(w.move("s1", "s2", uids(512, 767)), time.Minute, "done")
		for _, k := range []uint64{5, 6, 600} {
			if r := b.reserve(uid(k), 100); r.Refusal != state.OK || r.Floor != 1000 || r.GapFrom != 1 || r.GapTo != 1000 {
				t.Errorf("key %d in the other set: %+v", k, r)
			}
		}
	})
}
