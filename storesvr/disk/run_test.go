package disk

import (
	"maps"
	"slices"
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func TestMergedRunHasTheNewestChangeOfEveryKeyOnce(t *testing.T) {
	// Each run has the uids from its first number up to, but not including, its second.
	for name, ranges := range map[string][][2]uint64{
		"in order":         {{0, 100}, {100, 200}, {300, 301}},
		"one shared key":   {{0, 100}, {99, 200}},
		"in reverse":       {{100, 200}, {0, 100}},
		"empty first":      {{0, 0}, {0, 100}},
		"empty in between": {{0, 100}, {0, 0}, {50, 150}},
	} {
		var runs []*run
		want := map[terms.Key]state.Record{}
		for i, r := range ranges {
			changed := newTable(0)
			for uid := r[0]; uid < r[1]; uid++ {
				k := terms.Key{Space: 1, Hi: uid}
				want[k] = state.Record{Floor: terms.Seq(i + 1), Bound: terms.Seq(i + 1)}
				changed.put(k, want[k])
			}
			runs = append(runs, changed.inOrder())
		}
		merged := mergeRuns(runs)
		var keys []terms.Key
		for all := changesFrom([]*run{merged}, terms.Key{}); all.more(); all.advance() {
			keys = append(keys, all.key)
		}
		if !slices.Equal(keys, slices.SortedFunc(maps.Keys(want), terms.Key.Compare)) || merged.count != len(want) {
			t.Errorf("%s: %d keys, counted as %d; want %d in order", name, len(keys), merged.count, len(want))
		}
		for k, record := range want {
			if c := merged.find(k, hashOf(k)); c == nil || c.mustDecode().record != record {
				t.Errorf("%s: key %v lacks its newest record", name, k)
			}
		}
	}
}
