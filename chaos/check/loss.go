package check

import (
	"fmt"

	"github.com/seqsvr/seqsvr/chaos/history"
)

// lossAllowed returns how many numbers the key may have lost in gaps declared by the given time
// (G4; see docs/operate/steps.md). It is the sum of:
//   - for each earlier loss, one step plus the largest count among the calls that were waiting for
//     a reservation or had given up waiting;
//   - the counts of calls with unknown outcomes;
//   - the restore margins.
func (c *checker) lossAllowed(l *numberLine, declared int64) int64 {
	allowed := int64(0)
	for i := range c.h.Faults {
		if f := &c.h.Faults[i]; c.mayAffect(l, f, 0, declared) {
			allowed += f.Raised + int64(f.Losses)*(c.o.Step+c.largestWaiting(l, f, declared))
		}
	}
	for _, u := range l.unknown {
		if u.call < declared {
			allowed += u.n
		}
	}
	return allowed
}

// largestWaiting returns the largest count requested by a call that may have enlarged the lost
// owner's reservation: a call that was in flight during the fault, or one that failed.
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

// checkLoss counts the numbers in declared gaps that no client received, and compares the total
// with lossAllowed. A planned operation allows no loss.
func (c *checker) checkLoss(l *numberLine) {
	total := int64(0)
	done := int64(0) // the highest number already counted
	i := 0
	for _, h := range l.gaps {
		c.r.DeclaredGaps++
		from := max(h.from, done+1)
		if h.lossless || from > h.to {
			continue
		}
		done = h.to
		// A gap may include numbers that clients received before the machine loss. Do not count
		// those as lost.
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
