package keyorder

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testenv"
)

func hashes(r *rand.Rand, _ int) Place { return Place{Position: terms.Position(r.Uint64())} }

func placesOf(n int, draw func(*rand.Rand, int) Place) []Place {
	r := testenv.Rand(1, uint64(n))
	places := make([]Place, n)
	for i := range places {
		places[i] = draw(r, i)
		places[i].Item = uint32(i)
	}
	return places
}

func descending(a, b uint32) int { return cmp.Compare(b, a) }

func compare(a, b Place) int {
	return cmp.Or(cmp.Compare(a.Space, b.Space), cmp.Compare(a.Position, b.Position), descending(a.Item, b.Item))
}

func TestSortAgreesWithAComparisonSort(t *testing.T) {
	for name, draw := range map[string]func(*rand.Rand, int) Place{
		"hashes":       hashes,
		"ascending":    func(_ *rand.Rand, i int) Place { return Place{Position: terms.Position(i)} },
		"all equal":    func(*rand.Rand, int) Place { return Place{Position: 7, Space: 7} },
		"few distinct": func(r *rand.Rand, _ int) Place { return Place{Position: terms.Position(r.IntN(3))} },
		"all magnitudes": func(r *rand.Rand, _ int) Place {
			return Place{Position: terms.Position(r.Uint64() >> r.IntN(64)), Space: terms.SpaceID(r.Uint64() >> (48 + r.IntN(17)))}
		},
	} {
		for _, n := range []int{0, 1, 2, insertionMax, insertionMax + 1, 1000, 20_000} {
			got := placesOf(n, draw)
			want := slices.SortedFunc(slices.Values(got), compare)
			Sort(got, descending)
			if !slices.Equal(got, want) || !slices.IsSortedFunc(got, Place.Compare) {
				t.Errorf("%s: %d places are out of order", name, n)
			}
		}
	}
}

func BenchmarkSort(b *testing.B) {
	unsorted := placesOf(1<<16, hashes)
	b.Run("radix", func(b *testing.B) {
		for b.Loop() {
			Sort(slices.Clone(unsorted), descending)
		}
	})
	b.Run("comparison", func(b *testing.B) {
		for b.Loop() {
			slices.SortFunc(slices.Clone(unsorted), Place.Compare)
		}
	})
}
