package check

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/seqsvr/seqsvr/chaos/history"
)

// joinRequest merges a request and its retries into one allocation. They must have the same result,
// unless the server may have forgotten the request ID. The last argument is the time of the first
// failed attempt, or math.MaxInt64 if none failed.
func (c *checker) joinRequest(l *numberLine, ops []int, asked int64) {
	call, end := int64(forever), int64(0)
	var n int64
	var answered []int
	for _, i := range ops {
		o := &c.h.Ops[i]
		call = min(call, o.Call)
		n = max(n, int64(o.N))
		if o.Outcome == history.OK {
			answered = append(answered, i)
			end = max(end, o.Return)
		} else {
			end = forever
		}
	}
	// Count how often the server may have lost this request ID. Each time, a retry may have
	// consumed numbers that no client saw. A machine loss does not count if a later reply shows
	// that the deduplication cache survived it.
	remembered, lost := call, 0
	for _, i := range answered {
		o := &c.h.Ops[i]
		switch {
		case o.WindowSince == 0:
		case cacheStartsAfter(o, call):
			lost++
		default:
			remembered = max(remembered, o.Call)
		}
	}
	lost += c.lossesBetween(l, remembered, end)
	if len(answered) == 0 {
		lost++
	}
	for range lost {
		l.unknown = append(l.unknown, unknown{n, call})
	}
	slices.SortFunc(answered, func(a, b int) int {
		x, y := &c.h.Ops[a], &c.h.Ops[b]
		return cmp.Or(cmp.Compare(x.First, y.First), cmp.Compare(x.Return, y.Return))
	})
	for i := 0; i < len(answered); {
		o := &c.h.Ops[answered[i]]
		it := item{lo: o.First, hi: o.Last(), call: call, ret: o.Return, op: answered[i]}
		originals, forgot := 0, true
		j := i
		for ; j < len(answered) && c.h.Ops[answered[j]].First == o.First; j++ {
			p := &c.h.Ops[answered[j]]
			it.hasGap = it.hasGap || p.GapTo != 0
			if !p.Replayed {
				originals++
			}
			forgot = forgot && c.mayHaveForgotten(l, p, call)
			if p.Count != o.Count {
				c.fail(Replay, 1, l.key, fmt.Sprintf("request %s was answered with %d and with %d numbers", o.Request, o.Count, p.Count), answered[i], answered[j])
			}
		}
		if originals == 0 {
			it.call = min(it.call, asked)
		}
		if originals > 1 {
			c.fail(Replay, 1, l.key, fmt.Sprintf("request %s got %d twice, both times as if new", o.Request, o.First), answered[i:j]...)
		}
		if i > 0 && !forgot {
			p := &c.h.Ops[answered[i-1]]
			c.fail(Replay, 1, l.key, fmt.Sprintf("request %s was answered with %d and with %d", o.Request, p.First, o.First), answered[i-1], answered[i])
		}
		c.r.Allocated += int(o.Count)
		l.items = append(l.items, it)
		i = j
	}
}

// millisecond is the precision of WindowSince, in nanoseconds.
const millisecond = 1_000_000

// mayHaveForgotten reports whether the server may have forgotten a request ID before it answered a
// retry. It may have if its deduplication cache started after the first attempt. If the reply does
// not give that start time, any machine loss in between counts. Of two conflicting replies, pass
// the one with the higher numbers.
func (c *checker) mayHaveForgotten(l *numberLine, answer *history.Op, call int64) bool {
	if answer.WindowSince == 0 {
		return c.lossesBetween(l, call, answer.Return) > 0
	}
	return cacheStartsAfter(answer, call)
}

func cacheStartsAfter(answer *history.Op, call int64) bool {
	return answer.WindowSince != 0 && answer.WindowSince+millisecond > call
}
