package disk

import (
	"bytes"
	"maps"
	"math/rand/v2"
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
		"small overlaps":   {{0, 1000}, {900, 2000}, {1999, 3000}},
		"nested":           {{0, 1000}, {900, 950}},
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

// runOfUIDs returns a run of the uids from first up to, but not including, end.
func runOfUIDs(first, end uint64, floor terms.Seq) *run {
	changed := newTable(0)
	for n := first; n < end; n++ {
		changed.put(uid(n), rec(floor))
	}
	return changed.inOrder()
}

func TestRunsOfBulkWorkShareTheirChunks(t *testing.T) {
	older, newer := runOfUIDs(100, 1100, 1), runOfUIDs(1000, 2000, 2)
	merged := mergeRuns([]*run{older, newer})
	last := func(r *run) *byte { return &r.chunks[len(r.chunks)-1][0] }
	if &merged.chunks[0][0] != &older.chunks[0][0] || last(merged) != last(newer) {
		t.Error("chunks outside the overlap were copied")
	}
	var b lookupBatch
	for n := range uint64(2100) {
		b.lookups = append(b.lookups, lookup{key: uid(n), hash: hashOf(uid(n))})
	}
	b.searchRun(merged)
	for n, l := range b.lookups {
		var want recordChange
		switch {
		case n >= 100 && n < 1000:
			want = recordChange{rec(1), present}
		case n >= 1000 && n < 2000:
			want = recordChange{rec(2), present}
		}
		if l.found != want || (merged.find(l.key, l.hash) != nil) != l.isDone() {
			t.Fatalf("uid %d: %+v, want %+v", n, l.found, want)
		}
	}
}

func TestJoiningRunsHasTheResultOfInterleavingThem(t *testing.T) {
	rng := rand.New(rand.NewPCG(5, 6))
	draw := func(floor terms.Seq) *run {
		first := rng.Uint64N(200)
		return runOfUIDs(first, first+1+rng.Uint64N(200), floor)
	}
	for range 500 {
		runs := []*run{draw(1), draw(2), draw(3)}
		got, want := join(join(runs[0], runs[1]), runs[2]), interleave(runs)
		if !bytes.Equal(slices.Concat(got.chunks...), slices.Concat(want.chunks...)) || got.count != want.count || got.last != want.last {
			t.Fatalf("%d changes up to %v, want %d up to %v", got.count, got.last, want.count, want.last)
		}
		for i, chunk := range got.chunks {
			if first := encodedChange(chunk).key(); got.firsts[i] != first {
				t.Fatalf("chunk %d starts at %v, but is indexed under %v", i, first, got.firsts[i])
			}
		}
	}
}
