package check

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/seqsvr/seqsvr/chaos/history"
)

// numberLine holds the results for one key, ordered by number.
type numberLine struct {
	key string
	// The successful allocations and reads, ordered by number. If an allocation and a read end at
	// the same number, the allocation comes first.
	items []item
	// deadline[i] is when a client first received a number at least as high as that of items[i].
	// All lower numbers must have been requested before that time.
	deadline []int64
	// The operations that may have consumed numbers without returning them.
	unknown []unknown
	// gaps are the distinct declared gaps, sorted by last number.
	gaps []declaredGap
	// allocs are the indexes of all allocation calls, regardless of outcome.
	allocs []int
}

// item is a successful operation: an allocation of lo..hi, or a read that returned hi.
type item struct {
	read      bool
	lo, hi    int64
	call, ret int64
	op        int
	hasGap    bool
}

// Returns the key's counter just before this operation took effect.
func (it *item) below() int64 {
	if it.read {
		return it.hi
	}
	return it.lo - 1
}

// An operation with an unknown outcome. At some time after it was called, it consumed either n
// numbers or none.
type unknown struct {
	n    int64
	call int64
}

// declaredGap is a range of skipped numbers that the service reported, with inclusive ends.
type declaredGap struct {
	from, to int64
	// declared is the time of the first reply that reported the gap, or math.MaxInt64 if none did.
	declared int64
	// lossless is set if an operator created the gap by advancing the counter. Its numbers then do
	// not count as lost.
	lossless bool
	// The index of the operation whose reply reported the gap, or -1 if no reply did.
	op int
}

// Sorts a key's results by number, reports malformed replies, and merges the operations that share
// a request ID.
func (c *checker) line(k *keyOps) *numberLine {
	l := &numberLine{key: k.key}
	var requests map[history.RequestID][]int
	// The time of each request ID's first failed call. Even a failed call may have allocated
	// numbers, because the network may have delivered a duplicate of it.
	refused := map[history.RequestID]int64{}
	for _, i := range k.ops {
		o := &c.h.Ops[i]
		if o.Kind == history.Alloc {
			l.allocs = append(l.allocs, i)
		}
		switch o.Outcome {
		case history.Failed:
			c.r.Failed++
			if at, ok := refused[o.Request]; !o.Request.IsZero() && (!ok || o.Call < at) {
				refused[o.Request] = o.Call
			}
			continue
		case history.Unknown:
			c.r.Unknown++
		case history.OK:
			if why := malformed(o); why != "" {
				c.fail(Malformed, 1, k.key, why, i)
				continue
			}
		}
		if o.Kind == history.Current {
			if o.Outcome == history.OK {
				l.items = append(l.items, item{read: true, hi: o.Value, call: o.Call, ret: o.Return, op: i})
			}
			continue
		}
		switch {
		case !o.Request.IsZero():
			if requests == nil {
				requests = map[history.RequestID][]int{}
			}
			requests[o.Request] = append(requests[o.Request], i)
		case o.Outcome == history.OK:
			c.r.Allocated += int(o.Count)
			l.items = append(l.items, item{lo: o.First, hi: o.Last(), call: o.Call, ret: o.Return, op: i, hasGap: o.GapTo != 0})
		default:
			l.unknown = append(l.unknown, unknown{int64(o.N), o.Call})
		}
		if o.Outcome == history.OK && o.GapTo != 0 {
			l.gaps = append(l.gaps, declaredGap{from: o.GapFrom, to: o.GapTo, declared: o.Return, op: i})
		}
	}
	for id, ops := range requests {
		asked := int64(forever)
		if at, ok := refused[id]; ok {
			asked = at
		}
		c.joinRequest(l, ops, asked)
	}
	for _, g := range k.gaps {
		l.gaps = append(l.gaps, declaredGap{from: g.From, to: g.To, declared: forever, lossless: g.Cause == history.CauseAdvance, op: -1})
	}
	l.gaps = distinct(l.gaps)
	slices.SortFunc(l.items, func(a, b item) int {
		return cmp.Or(cmp.Compare(a.hi, b.hi), readsLast(a, b), cmp.Compare(a.lo, b.lo), cmp.Compare(a.call, b.call))
	})
	l.deadline = make([]int64, len(l.items)+1)
	l.deadline[len(l.items)] = forever
	for i := len(l.items) - 1; i >= 0; i-- {
		l.deadline[i] = min(l.deadline[i+1], l.items[i].ret)
	}
	slices.SortFunc(l.unknown, func(a, b unknown) int { return cmp.Compare(a.call, b.call) })
	return l
}

func readsLast(a, b item) int {
	switch {
	case a.read == b.read:
		return 0
	case a.read:
		return 1
	}
	return -1
}

func malformed(o *history.Op) string {
	if o.Kind == history.Current {
		if o.Value < 0 {
			return fmt.Sprintf("a read gave %d", o.Value)
		}
		return ""
	}
	switch {
	case o.First < 1:
		return fmt.Sprintf("first is %d", o.First)
	case o.Count != o.N:
		return fmt.Sprintf("%d numbers were asked for, %d were given", o.N, o.Count)
	case o.First > math.MaxInt64-int64(o.Count)+1:
		return "the numbers pass 2^63-1"
	case o.Replayed && o.Request.IsZero():
		return "replayed, but there was no request id"
	case o.GapTo != 0 && (o.GapFrom < 1 || o.GapFrom > o.GapTo):
		return fmt.Sprintf("discontinuity %d..%d", o.GapFrom, o.GapTo)
	case o.GapTo != 0 && o.GapTo != o.First-1:
		return fmt.Sprintf("the discontinuity ends at %d, not just before first %d", o.GapTo, o.First)
	}
	return ""
}

func distinct(hs []declaredGap) []declaredGap {
	slices.SortFunc(hs, func(a, b declaredGap) int {
		return cmp.Or(cmp.Compare(a.to, b.to), cmp.Compare(a.from, b.from), cmp.Compare(a.declared, b.declared))
	})
	var out []declaredGap
	for _, h := range hs {
		if n := len(out); n > 0 && h.from == out[n-1].from && h.to == out[n-1].to {
			out[n-1].lossless = out[n-1].lossless || h.lossless
			continue
		}
		out = append(out, h)
	}
	return out
}
