package check

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/seqsvr/seqsvr/chaos/history"
)

// checkExact verifies that a key in an exact (gapless) space issued the numbers 1..n, with one
// result per request ID. The key must have no recorded gaps. Results without a request ID are
// ignored, so their numbers count as missing.
func (c *checker) checkExact(k *keyOps) {
	// Disaster recovery skips numbers on purpose, so a history that includes one cannot be gapless.
	if !history.InSpaces(c.h.Exact, k.key) || slices.ContainsFunc(c.h.Faults, func(f history.Fault) bool { return f.Margin > 0 }) {
		return
	}
	c.r.ExactKeys++
	for _, g := range k.gaps {
		c.fail(Inexact, 1, k.key, fmt.Sprintf("the gap list has the gap %d..%d", g.From, g.To))
	}
	answers := map[history.RequestID]int{}
	var firsts []int
	for _, i := range k.ops {
		o := &c.h.Ops[i]
		if o.Outcome != history.OK || o.Request.IsZero() {
			continue
		}
		if j, ok := answers[o.Request]; !ok {
			answers[o.Request], firsts = i, append(firsts, i)
		} else if first := c.h.Ops[j].First; first != o.First {
			c.fail(Inexact, 1, k.key, fmt.Sprintf("request %s was answered with %d and with %d", o.Request, first, o.First), j, i)
		}
	}
	slices.SortFunc(firsts, func(a, b int) int { return cmp.Compare(c.h.Ops[a].First, c.h.Ops[b].First) })
	last := int64(0)
	for _, i := range firsts {
		o := &c.h.Ops[i]
		if o.First != last+1 {
			c.fail(Inexact, 1, k.key, fmt.Sprintf("%d follows %d", o.First, last), i)
		}
		last = o.Last()
	}
	for _, i := range k.ops {
		if o := &c.h.Ops[i]; o.Kind == history.Current && o.Outcome == history.OK && o.Value > last {
			c.fail(Inexact, 1, k.key, fmt.Sprintf("read %d, but the last number that a request got is %d", o.Value, last), i)
			return
		}
	}
}
