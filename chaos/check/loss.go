package check

import (
	"fmt"

	"github.com/seqsvr/seqsvr/chaos/history"
)

// lossAllowed returns the maximum count of numbers that a key may have skipped by the given time
// (see docs/start/concepts.md). It is the sum of:
//   - for each machine loss, one reservation plus the largest request that may have been waiting;
//   - the numbers requested by calls with unknown outcomes;
//   - the amounts that operators added to all counters after data loss.
func (c *checker) lossAllowed(l *numberLine, declared int64) int64 {
	allowed := int64(0)
	for i := range c.h.Faults {
		if f := &c.h.Faults[i]; c.mayAffect(l, f, 0, declared) {
			allowed += f.Margin + int64(f.Losses)*(c.o.Step+c.largestWaiting(l, f, declared))
		}
	}
	for _, u := range l.unknown {
		if u.call < declared {
			allowed += u.n
		}
	}
	return allowed
}

// largestWaiting returns the largest count requested by an allocation that failed or ran during the
// fault. The lost machine may have reserved that many numbers beyond its normal range.
func (c *checker) largestWaiting(l *numberLine, f *history.Fault, declared int64) int64 {
	n := int64(0)
	for _, i := range l.allocs {
		switch o := &c.h.Ops[i]; o.Outcome {
		case history.Failed:
			if o.Call < declared {
				n = max(n, int64(o.N))
			}
		case history.OK:
			if o.Call < f.End && o.Return > f.Start {
				n = max(n, int64(o.N))
			}
		}
	}
	return n
}

// checkLoss verifies that a key lost no more numbers than lossAllowed permits. A number is lost if
// it lies in a reported gap and no client received it.
func (c *checker) checkLoss(l *numberLine) {
	total := int64(0)
	done := int64(0)
	i := 0
	for _, h := range l.gaps {
		c.r.DeclaredGaps++
		from := max(h.from, done+1)
		if h.lossless || from > h.to {
			continue
		}
		done = h.to
		// A reported gap can overlap numbers that clients did receive. Subtract those from the
		// count of lost numbers.
		lost := h.to - from + 1
		for ; i < len(l.items) && l.items[i].hi <= h.to; i++ {
			if it := &l.items[i]; !it.read && it.hi >= from {
				lost -= it.hi - max(it.lo, from) + 1
			}
		}
		total += max(lost, 0)
		if allowed := c.lossAllowed(l, h.declared); total > allowed {
			var ops []int
			if h.op >= 0 {
				ops = append(ops, h.op)
			}
			losses := c.lossesBetween(l, 0, h.declared)
			c.fail(ExcessLoss, 1, l.key, fmt.Sprintf("gap %d..%d brings the numbers lost to %d; %d losses allow %d", h.from, h.to, total, losses, allowed), ops...)
			total = allowed
		}
	}
	c.r.NumbersLost += total
}
