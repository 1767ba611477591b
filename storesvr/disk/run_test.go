package disk

import (
	"bytes"
	"maps"
	"reflect"
	"slices"
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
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
	o := overlay{active: newTable(0), runs: []*run{merged}}
	for n := range uint64(2100) {
		var want recordChange
		switch {
		case n >= 100 && n < 1000:
			want = recordChange{rec(1), present}
		case n >= 1000 && n < 2000:
			want = recordChange{rec(2), present}
		}
		if got := o.written(uid(n)); got != want {
			t.Fatalf("uid %d: %+v, want %+v", n, got, want)
		}
	}
}

func TestJoiningRunsHasTheResultOfInterleavingThem(t *testing.T) {
	rng := testenv.Rand(5, 6)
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

func TestChangesOfManyRunsAreReadInOrderFromAnyKey(t *testing.T) {
	rng := testenv.Rand(7, 8)
	drawKey := func() terms.Key {
		return terms.Key{Space: terms.SpaceID(1 + rng.IntN(2)), Hi: rng.Uint64N(40), Lo: rng.Uint64N(3)}
	}
	for range 200 {
		var runs []*run
		want := map[terms.Key]KeyRecord{}
		for i := range rng.IntN(12) {
			changed := newTable(0)
			for range rng.IntN(150) {
				kr := KeyRecord{Key: drawKey(), Record: rec(terms.Seq(i))}
				if rng.IntN(10) == 0 { // from a few bytes to more than a chunk
					for n := range terms.Seq(1 + rng.IntN(150)) {
						kr.Gaps = append(kr.Gaps, state.Gap{From: 2*n + 1, To: 2*n + 1, Cause: state.CauseAdvance})
					}
					changed.gaps[kr.Key] = kr.Gaps
				} else {
					kr.Gaps = want[kr.Key].Gaps
				}
				changed.put(kr.Key, kr.Record)
				want[kr.Key] = kr
			}
			runs = append(runs, changed.inOrder())
		}
		first := drawKey()
		maps.DeleteFunc(want, func(k terms.Key, _ KeyRecord) bool { return k.Compare(first) < 0 })
		sorted := slices.SortedFunc(maps.Values(want), func(a, b KeyRecord) int { return a.Key.Compare(b.Key) })
		for _, source := range [][]*run{runs, {interleave(runs)}} {
			var got []KeyRecord
			for all := changesFrom(source, first); all.more(); all.advance() {
				kr := KeyRecord{Key: all.key}
				all.encoded.mustDecode().applyTo(&kr, false)
				got = append(got, kr)
			}
			if !reflect.DeepEqual(got, sorted) {
				t.Fatalf("%d runs from %v: got %v, want %v", len(source), first, got, sorted)
			}
		}
	}
}

func TestJournalOfManyCheckpointsKeepsTheNewestChanges(t *testing.T) {
	rng := testenv.Rand(9, 10)
	for _, checkpoints := range []uint64{1, unmergedMax, unmergedMax + 1, 3*unmergedMax + 2} {
		dir, want := t.TempDir(), state.NewMapKeys()
		s := openTest(t, dir, Options{})
		for index := range checkpoints {
			for range 100 {
				k := uid(rng.Uint64N(500))
				s.Put(k, rec(terms.Seq(index)))
				want.Put(k, rec(terms.Seq(index)))
			}
			noError(t, s.Checkpoint(t.Context(), index+1, testMeta()))
		}
		waiting := s.waiting
		noError(t, s.Close())
		s = openTest(t, dir, Options{})
		if s.waiting != waiting {
			t.Errorf("after %d checkpoints: %d changes wait for a flush, want %d", checkpoints, s.waiting, waiting)
		}
		for n := range uint64(500) {
			got, found := s.Get(uid(n))
			if record, exists := want.Get(uid(n)); got != record || found != exists {
				t.Fatalf("after %d checkpoints: uid %d has %+v, want %+v", checkpoints, n, got, record)
			}
		}
	}
}
