package state_test

import (
	"slices"
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func TestCounterImportRecordsGapOnlyAfterRestoreFromBackup(t *testing.T) {
	issued := func(to terms.Seq) state.Op { return state.Op{Kind: state.OpAdvance, To: to, Issued: true} }
	ifNone := func(to terms.Seq) state.Op { op := issued(to); op.IfNone = true; return op }
	ifAbsent := func(to terms.Seq) state.Op { op := ifNone(to); op.IfAbsent = true; return op }
	reserve := state.Op{Kind: state.OpReserve, Step: 10}
	whileHeld := state.Op{Kind: state.OpAdvance, Cur: 3, To: 57, Issued: true}
	for name, c := range map[string]struct {
		restoreFloor terms.Seq
		ops          []state.Op
		want         terms.Seq
		gaps         [][2]terms.Seq
	}{
		"unused":                       {},
		"unused after a restore":       {restoreFloor: 100, want: 100, gaps: [][2]terms.Seq{{1, 100}}},
		"imported twice":               {ops: []state.Op{issued(50), issued(57), issued(7)}, want: 57},
		"seeded with 0":                {ops: []state.Op{ifAbsent(0), ifAbsent(5)}},
		"IfNone raises a counter at 0": {ops: []state.Op{ifAbsent(0), ifNone(5), ifNone(9)}, want: 5},
		"above the restore floor":      {restoreFloor: 100, ops: []state.Op{ifAbsent(500)}, want: 500},
		"below the restore floor":      {restoreFloor: 100, ops: []state.Op{ifAbsent(57)}, want: 100, gaps: [][2]terms.Seq{{58, 100}}},
		"retried after a lost reply":   {ops: []state.Op{reserve, whileHeld, whileHeld, {Kind: state.OpReleaseKey, Cur: 3}}, want: 57},
	} {
		t.Run(name, func(t *testing.T) {
			s, key := state.New(state.NewMapKeys()), terms.Key{Space: 1, Hi: 42}
			apply := func(c state.Command) state.Reply { return s.Apply(s.Applied+1, c) }
			apply(state.Genesis{Cluster: "c", ClusterID: "id", Set: "s1", Sections: 1, Spaces: terms.DefaultSpaces(), Closed: "restore"}.OwningAll())
			apply(state.Reopen{Margin: c.restoreFloor})
			apply(state.Register{Node: "a1", Addr: "a1:7100"})
			apply(state.Assign{Assignments: []state.Assignment{{To: 1}}})
			for i, op := range c.ops {
				op.Key, op.Epoch = key, 1
				res := apply(state.Batch{Session: 1, Incarnation: 1, Seq: terms.BatchSeq(i + 1), Ops: []state.Op{op}}).Results[0]
				if res.Refusal != state.OK && res.Refusal != state.RefusedLower || res.Existed != (op.Issued && i > 0) {
					t.Fatalf("op %d: %+v", i, res)
				}
			}
			var gaps [][2]terms.Seq
			for _, g := range s.Gaps(key) {
				gaps = append(gaps, [2]terms.Seq{g.From, g.To})
			}
			value, presence := s.Lookup(key)
			if value != c.want || presence.Exists(value) != (len(c.ops) > 0) || !slices.Equal(gaps, c.gaps) {
				t.Errorf("at %d, exists %v, gaps %v", value, presence.Exists(value), gaps)
			}
			if err := state.Check(s); err != nil {
				t.Error(err)
			}
		})
	}
}
