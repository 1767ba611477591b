// Package keyorder sorts many items into the order in which the stores keep keys.
package keyorder

import (
	"cmp"
	"math/bits"
	"slices"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// Place is the part of an item that nearly always decides its order. Sorting places moves far less
// memory than sorting items.
type Place struct {
	Position terms.Position
	// Item identifies the item for the caller, as an index or an offset.
	Item  uint32
	Space terms.SpaceID
}

// Compare orders places by space and position. It ignores Item.
func (p Place) Compare(other Place) int {
	if p.Space != other.Space {
		return cmp.Compare(p.Space, other.Space)
	}
	return cmp.Compare(p.Position, other.Position)
}

// Sort sorts places by space and position, and calls compareItems for those that are equal in both.
func Sort(places []Place, compareItems func(a, b uint32) int) {
	s := sorter{scratch: make([]Place, len(places)), compareItems: compareItems}
	s.sort(places)
}

const (
	// digitBits is how many bits one pass distributes by. More buckets would not stay in the fastest cache.
	digitBits = 8
	// insertionMax is the longest list for which an insertion sort is faster than another pass.
	insertionMax = 24
)

// sorter is a radix sort that starts at the most significant digit. Positions are hashes, for which a
// comparison sort mispredicts every second branch.
type sorter struct {
	scratch      []Place
	compareItems func(a, b uint32) int
}

func (s *sorter) sort(places []Place) {
	if len(places) <= insertionMax {
		s.insertionSort(places)
		return
	}
	d, differ := firstDifferingDigit(places)
	if !differ {
		slices.SortFunc(places, func(a, b Place) int { return s.compareItems(a.Item, b.Item) })
		return
	}
	start := 0
	for _, end := range s.distribute(places, d) {
		s.sort(places[start:end])
		start = end
	}
}

// digit selects digitBits bits of a place's space or position.
type digit struct {
	ofSpace bool
	shift   int
}

func (d digit) of(p Place) uint8 {
	if d.ofSpace {
		return uint8(p.Space >> d.shift)
	}
	return uint8(p.Position >> d.shift)
}

// firstDifferingDigit returns the digit that starts at the highest bit in which any two places differ.
func firstDifferingDigit(places []Place) (d digit, differ bool) {
	var spaces, positions uint64
	for _, p := range places {
		spaces |= uint64(p.Space ^ places[0].Space)
		positions |= uint64(p.Position ^ places[0].Position)
	}
	differing := cmp.Or(spaces, positions)
	return digit{ofSpace: spaces != 0, shift: max(0, bits.Len64(differing)-digitBits)}, differing != 0
}

// distribute orders places by one digit, and returns where each of its values ends.
func (s *sorter) distribute(places []Place, d digit) (ends [1 << digitBits]int) {
	for _, p := range places {
		ends[d.of(p)]++
	}
	start := 0
	for value, count := range ends {
		ends[value] = start
		start += count
	}
	for _, p := range places {
		next := &ends[d.of(p)]
		s.scratch[*next] = p
		*next++
	}
	copy(places, s.scratch)
	return ends
}

func (s *sorter) insertionSort(places []Place) {
	for i := 1; i < len(places); i++ {
		p, at := places[i], i
		for ; at > 0 && s.precedes(p, places[at-1]); at-- {
			places[at] = places[at-1]
		}
		places[at] = p
	}
}

func (s *sorter) precedes(a, b Place) bool {
	switch {
	case a.Space != b.Space:
		return a.Space < b.Space
	case a.Position != b.Position:
		return a.Position < b.Position
	}
	return s.compareItems(a.Item, b.Item) < 0
}
