package evict

import (
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
)

// lap simulates one scan of pages with the given ages. It evicts at most one page and returns that
// page's age, or −1.
func lap(p *pace, aging, crowded bool, ages ...int) (chosen int) {
	p.beginLap(aging)
	chosen = -1
	for _, age := range ages {
		if chosen < 0 && p.evictable(age, crowded) {
			chosen = age
			continue
		}
		p.keep(age)
	}
	p.endLap(time.Second, aging, crowded)
	return chosen
}

func TestEvictionPassSelectsOldestRemainingPages(t *testing.T) {
	p := newPace(0)
	for i, l := range []struct {
		aging, crowded bool
		ages           []int
		want           int
	}{
		{ages: []int{0, 1, 2}, want: -1},
		{ages: []int{0, 1, 2}, want: 2},
		{ages: []int{0, 1}, want: 1},
		{ages: []int{0, 0}, want: -1},
		{ages: []int{0, 0}, want: -1},
		{crowded: true, ages: []int{0, 0}, want: 0},
		{crowded: true, ages: []int{0}, want: 0},
		{aging: true, crowded: true, ages: []int{0, 1}, want: 1},
		{crowded: true, ages: []int{0, 3, 1}, want: 0},
		{crowded: true, ages: []int{1, 3}, want: 3},
		{aging: true, ages: []int{1, 2, 3}, want: 2},
		{ages: []int{arena.AgeMax}, want: arena.AgeMax},
	} {
		if got := lap(&p, l.aging, l.crowded, l.ages...); got != l.want {
			t.Fatalf("lap %d chose a page of age %d, want %d", i, got, l.want)
		}
	}
}

func TestNoEvictionCandidatesWhenAllPagesAreInUse(t *testing.T) {
	p := newPace(0)
	for i, l := range []struct {
		crowded bool
		age     int
		want    bool
	}{{false, 1, false}, {false, 0, true}, {true, 0, false}, {false, 2, false}} {
		if lap(&p, false, l.crowded, l.age, l.age); p.noCandidates != l.want {
			t.Errorf("lap %d: spent %v", i, p.noCandidates)
		}
	}
}
