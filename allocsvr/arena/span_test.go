package arena

import (
	"maps"
	"math"
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestRangeScanFindsKeysAddedSinceEarlierScans(t *testing.T) {
	a, r := heapArena(t), testenv.Rand(1, 2)
	ensure(t, a, name(t, "room"))
	const positions = 1 << 16
	present := map[uint64]bool{}
	for round := range uint64(2000) {
		u := r.Uint64N(positions)
		ensure(t, a, uid(u))
		present[u] = true
		lo := round * 100 % positions
		last := lo + r.Uint64N(150)
		if round%100 == 0 {
			last = math.MaxUint64
		}
		got := map[uint64]bool{}
		for s := range terms.Section(testSections) {
			a.EachIn(s, 1, terms.Position(lo), terms.Position(last), func(k terms.Key, _ Cell) {
				got[k.Hi] = true
			})
		}
		want := maps.Clone(present)
		maps.DeleteFunc(want, func(u uint64, _ bool) bool { return u < lo || u > last })
		if !maps.Equal(got, want) {
			t.Fatalf("round %d, from %d to %d: found %v, want %v", round, lo, last, got, want)
		}
	}
}
