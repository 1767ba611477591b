package check

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/seqsvr/seqsvr/chaos/history"
)

// missingRange is a run of numbers that no client received and no gap declares.
type missingRange struct {
	from, to int64
	// before is the index of the next higher item, which reveals that the numbers are missing.
	before int
	// tail is set if only reads follow the range, so no allocation has declared a gap there yet.
	tail bool
}

// checkGaps accounts for every number below the highest one observed (G3).
func (c *checker) checkGaps(l *numberLine) {
	c.checkAnnounced(l)
	pieces := c.missing(l)
	if len(pieces) == 0 {
		return
	}
	f := newFiller(l.unknown)
	tail := int64(0)
	for _, p := range pieces {
		deadline := l.deadline[p.before]
		if f.add(p.to-p.from+1, deadline) {
			continue
		}
		it := &l.items[p.before]
		if p.tail {
			// The read may have returned a lost owner's bound. The next allocation would declare
			// the gap.
			tail += p.to - p.from + 1
			if c.lossesBetween(l, 0, it.ret) > 0 && tail <= c.lossAllowed(l, it.ret) {
				continue
			}
			c.fail(FutureRead, 1, l.key, fmt.Sprintf("read %d, but %d..%d cannot have been issued", it.hi, p.from, p.to), it.op)
			continue
		}
		c.fail(Undeclared, 1, l.key, fmt.Sprintf("%d..%d are missing before %d", p.from, p.to, it.hi), it.op)
	}
	if f.unproven {
		c.r.Unproven++
	}
}

// checkAnnounced reports allocations that directly follow a gap without declaring it, unless a
// client is known to have received the gap's last number.
func (c *checker) checkAnnounced(l *numberLine) {
	if len(l.gaps) == 0 {
		return
	}
	high := int64(0) // the highest number known to be received
	for i := range l.items {
		it := &l.items[i]
		if it.read {
			continue
		}
		if h, ok := l.gapEndingAt(it.lo - 1); ok && !it.hasGap && high < h.to && !c.declaredLater(l, h, high, it) {
			c.fail(Unannounced, 1, l.key, fmt.Sprintf("%d..%d is a gap, but %d was returned without reporting it", h.from, h.to, it.lo), it.op)
		}
		high = max(high, it.hi)
	}
}

// declaredLater reports whether the gap may have been recorded only after the item returned. This
// happens if the stores were later restored to an earlier state, in which they treat the numbers up
// to the item as lost. Calls with unknown outcomes must account for the unreceived numbers above
// high.
func (c *checker) declaredLater(l *numberLine, h declaredGap, high int64, it *item) bool {
	putBack := func(f history.Fault) bool { return f.Raised > 0 && f.End >= it.ret }
	return h.declared == forever && slices.ContainsFunc(c.h.Faults, putBack) &&
		newFiller(l.unknown).add(h.to-max(high, h.from-1), it.ret)
}

func (l *numberLine) gapEndingAt(at int64) (declaredGap, bool) {
	i, ok := slices.BinarySearchFunc(l.gaps, at, func(h declaredGap, n int64) int { return cmp.Compare(h.to, n) })
	if !ok {
		return declaredGap{}, false
	}
	return l.gaps[i], true
}

// missing returns, in ascending order, the ranges that lie between items and outside all gaps.
func (c *checker) missing(l *numberLine) []missingRange {
	lastAlloc := -1
	for i := range l.items {
		if !l.items[i].read {
			lastAlloc = i
		}
	}
	var out []missingRange
	high := int64(0)
	for i := range l.items {
		it := &l.items[i]
		if it.below() > high {
			for _, g := range c.outsideGaps(l, high+1, it) {
				out = append(out, missingRange{g.from, g.to, i, i > lastAlloc})
			}
		}
		high = max(high, it.hi)
	}
	return out
}

// outsideGaps returns the numbers between from and the item that no gap explains. A gap that ends
// above the item does not count: allocation resumes only after a gap's end, so numbers missing
// below a known number inside the gap must have another cause. The exception is a gap that spans
// several losses, which explains its whole range.
func (c *checker) outsideGaps(l *numberLine, from int64, it *item) []declaredGap {
	var out []declaredGap
	to := it.below()
	i, _ := slices.BinarySearchFunc(l.gaps, from, func(h declaredGap, n int64) int { return cmp.Compare(h.to, n) })
	for ; i < len(l.gaps); i++ {
		h := l.gaps[i]
		if h.to > to && !c.spansSeveralLosses(l, h, it) {
			continue
		}
		if h.from > from {
			out = append(out, declaredGap{from: from, to: min(h.from-1, to)})
		}
		if h.to >= to {
			return out
		}
		from = max(from, h.to+1)
	}
	return append(out, declaredGap{from: from, to: to})
}

// spansSeveralLosses reports whether a gap that contains the item may result from more than one
// loss. That is so if the gap is longer than a step, or if the item falls between two losses and
// shows where the first one ended. Such an item is a read, or an allocation that follows one whose
// reply declared the first gap but was lost. The gap declared after the second loss then covers
// both.
func (c *checker) spansSeveralLosses(l *numberLine, h declaredGap, it *item) bool {
	return h.to-h.from+1 > c.o.Step ||
		(it.read || !it.hasGap && l.unknownBefore(it)) &&
			c.lossesBetween(l, 0, it.ret) > 0 && c.lossesBetween(l, it.call, h.declared) > 0 && c.lossesBetween(l, 0, h.declared) > 1
}

// unknownBefore reports whether an allocation with an unknown outcome may have preceded the item.
func (l *numberLine) unknownBefore(it *item) bool {
	return len(l.unknown) > 0 && l.unknown[0].call < it.ret
}

// searchSteps bounds the search of a filler.
const searchSteps = 100_000

// filler decides whether operations with unknown outcomes can account exactly for the missing
// ranges. Each operation consumed all of its n numbers or none, and must have been called before
// the deadline of the range it fills. Deadlines increase with the ranges, so an operation that is
// eligible for one range is eligible for all later ones, and it suffices to count operations by n.
type filler struct {
	unknown []unknown
	sizes   []int64 // the distinct values of n, descending
	pieces  []need
	// unproven is set if the search hit its bound and the ranges were accepted without proof.
	unproven bool
}

type need struct {
	length   int64
	eligible []int64 // per size, the operations called before the deadline
}

func newFiller(u []unknown) *filler {
	f := &filler{unknown: u}
	for _, x := range u {
		f.sizes = append(f.sizes, x.n)
	}
	slices.Sort(f.sizes)
	f.sizes = slices.Compact(f.sizes)
	slices.Reverse(f.sizes)
	return f
}

// add reports whether one more range can be filled in addition to those already accepted. A range
// that cannot be filled is discarded.
func (f *filler) add(length, deadline int64) bool {
	n := need{length: length, eligible: make([]int64, len(f.sizes))}
	for _, u := range f.unknown {
		if u.call > deadline {
			break
		}
		i, _ := slices.BinarySearchFunc(f.sizes, u.n, func(a, b int64) int { return cmp.Compare(b, a) })
		n.eligible[i]++
	}
	f.pieces = append(f.pieces, n)
	steps := searchSteps
	if f.fill(0, f.pieces[0].length, 0, make([]int64, len(f.sizes)), &steps) {
		return true
	}
	if steps <= 0 {
		f.unproven = true
		return true
	}
	f.pieces = f.pieces[:len(f.pieces)-1]
	return false
}

// fill searches recursively for an assignment. Range p has left numbers still to fill, and the
// sizes before index s are already decided for it.
func (f *filler) fill(p int, left int64, s int, used []int64, steps *int) bool {
	if *steps--; *steps <= 0 {
		return false
	}
	if left == 0 {
		if p+1 == len(f.pieces) {
			return true
		}
		return f.fill(p+1, f.pieces[p+1].length, 0, used, steps)
	}
	if s == len(f.sizes) {
		return false
	}
	size := f.sizes[s]
	most := min(f.pieces[p].eligible[s]-used[s], left/size)
	least := int64(0)
	if s+1 == len(f.sizes) { // the last size must fill the rest
		if left%size != 0 || left/size > most {
			return false
		}
		least = left / size
	}
	for n := most; n >= least; n-- {
		used[s] += n
		if f.fill(p, left-n*size, s+1, used, steps) {
			used[s] -= n
			return true
		}
		used[s] -= n
	}
	return false
}
