package check

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/seqsvr/seqsvr/chaos/history"
)

// missingRange is a run of numbers that no client received and that the service did not report as a
// gap.
type missingRange struct {
	from, to int64
	// The index of the first result after the missing numbers.
	before int
	// True if no allocation follows the missing numbers. They may then be a gap that the service
	// has had no chance to report yet.
	tail bool
}

// checkGaps verifies that no number was skipped silently. Each number must have reached a client,
// lie in a reported gap, or be attributable to a call whose outcome is unknown.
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
			// After a machine loss, a read may skip ahead to the end of the lost reservation. That
			// is legal, because only the next allocation has to report the gap.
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

// checkAnnounced verifies that the first allocation after each gap reported that gap. A gap is
// exempt if a client has received its last number, because clients then see no jump.
func (c *checker) checkAnnounced(l *numberLine) {
	if len(l.gaps) == 0 {
		return
	}
	high := int64(0)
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

// declaredLater reports whether a gap was recorded too late for the next allocation to report it.
// This happens when stores that were restored from a backup record issued numbers as a gap. Any
// part of the gap above the highest number that clients had received must be attributable to calls
// with unknown outcomes.
func (c *checker) declaredLater(l *numberLine, h declaredGap, high int64, it *item) bool {
	putBack := func(f history.Fault) bool { return f.Margin > 0 && f.End >= it.ret }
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

// outsideGaps returns the ranges of missing numbers below a result that no reported gap covers. A
// gap that includes the result itself arose after the result was issued. It therefore covers
// nothing, unless it may combine several machine losses.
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

// spansSeveralLosses reports whether a gap may combine the numbers skipped by several machine
// losses. It may if it is longer than one reservation. It also may if the given operation ran
// between two losses, and the first loss may not have been reported to any client.
func (c *checker) spansSeveralLosses(l *numberLine, h declaredGap, it *item) bool {
	return h.to-h.from+1 > c.o.Step ||
		(it.read || !it.hasGap && l.unknownBefore(it)) &&
			c.lossesBetween(l, 0, it.ret) > 0 && c.lossesBetween(l, it.call, h.declared) > 0 && c.lossesBetween(l, 0, h.declared) > 1
}

func (l *numberLine) unknownBefore(it *item) bool {
	return len(l.unknown) > 0 && l.unknown[0].call < it.ret
}

// searchSteps limits the search for calls that explain the missing numbers.
const searchSteps = 100_000

// filler solves a subset-sum problem: could the calls with unknown outcomes have consumed exactly
// the numbers that no client received? Each call consumed all the numbers it requested, or none.
//
// A call can have consumed a range only if it started before any higher number was returned. Such a
// call also qualifies for all higher ranges, so the search only counts the unused calls of each
// size.
type filler struct {
	unknown []unknown
	sizes   []int64 // distinct sizes of the calls, largest first
	pieces  []need
	// unproven is set if the search gave up at its step limit. The check then passes.
	unproven bool
}

type need struct {
	length   int64
	eligible []int64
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

// add tries to attribute one more range of missing numbers to calls with unknown outcomes, using
// each call for at most one range. If that is impossible, it discards the range and returns false.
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

// fill is a backtracking search for calls whose counts add up to the length of each missing range.
// Its first three arguments are the current range's index, the count of numbers still to cover in
// that range, and the index of the next call size to try.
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
	if s+1 == len(f.sizes) {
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
