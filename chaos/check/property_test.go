package check

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv/property"
)

var everything = oracleParams{keys: 2, ops: 40, nMax: 4, reads: true, unknown: true, requests: true, losses: true, gaps: true}

func TestHistoriesOfACorrectServiceAlwaysPass(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		h := generate(t, everything)
		if r := Check(h, Options{}); !r.OK {
			t.Fatalf("%v\n%v", r.Err(), dump(h))
		}
	})
}

func dump(h *history.History) string {
	s := ""
	for _, o := range h.Ops {
		s += o.String() + "\n"
	}
	return s
}

// mutation introduces one violation into a valid history. apply returns false if the history has no
// suitable operation.
type mutation struct {
	name   string
	params oracleParams
	apply  func(t *rapid.T, h *history.History) bool
	want   []Kind
}

func TestCheckDetectsEachInjectedViolation(t *testing.T) {
	for _, m := range []mutation{
		{
			name: "a number given twice", params: everything,
			apply: giveTwice, want: []Kind{Duplicate},
		},
		{
			name: "two answers exchanged", params: everything,
			apply: exchange, want: []Kind{Reorder, FutureRead, StaleRead}, // the checker may report any of these kinds
		},
		{
			name: "a stale read", params: everything,
			apply: readStale, want: []Kind{StaleRead},
		},
		{
			name: "a read from the future", params: everything,
			apply: readFuture, want: []Kind{FutureRead},
		},
		{
			name: "a gap", params: oracleParams{keys: 2, ops: 40, nMax: 4, reads: true, unknown: true, requests: true},
			apply: skipNumbers, want: []Kind{Undeclared},
		},
		{
			name: "a discontinuity concealed", params: oracleParams{keys: 2, ops: 40, nMax: 4, reads: true, unknown: true, losses: true, gaps: true},
			apply: conceal, want: []Kind{Unannounced},
		},
		{
			name: "a discontinuity concealed, without the gap list", params: oracleParams{keys: 2, ops: 40, nMax: 4, reads: true, losses: true},
			apply: conceal, want: []Kind{Undeclared},
		},
		{
			name: "a replay with another number", params: oracleParams{keys: 2, ops: 40, nMax: 4, reads: true, unknown: true, requests: true},
			apply: replayOther, want: []Kind{Replay},
		},
		{
			name: "a second answer that claims to remember the first", params: everything,
			apply: claimMemory, want: []Kind{Replay},
		},
		{
			name: "a loss beyond the step", params: oracleParams{keys: 2, ops: 40, nMax: 4, losses: true, gaps: true},
			apply: loseMore, want: []Kind{ExcessLoss},
		},
	} {
		t.Run(m.name, func(t *testing.T) {
			applied := 0
			// A random history may have no place for this violation, so try several times.
			for tries := 0; tries < 20 && applied == 0; tries++ {
				property.Check(t, func(t *rapid.T) {
					h := generate(t, m.params)
					if !m.apply(t, h) {
						return
					}
					applied++
					r := Check(h, Options{Keep: 1000})
					if r.OK || !slices.ContainsFunc(m.want, r.Has) {
						t.Fatalf("want %v, got %v\n%v", m.want, r.Err(), dump(h))
					}
				})
			}
			if applied == 0 {
				t.Fatal("no generated history had a place for this breach")
			}
			t.Logf("%d histories broken", applied)
		})
	}
}

func choose(t *rapid.T, h *history.History, fits func(*history.Op) bool) *history.Op {
	var c []*history.Op
	for i := range h.Ops {
		if fits(&h.Ops[i]) {
			c = append(c, &h.Ops[i])
		}
	}
	if len(c) == 0 {
		return nil
	}
	return c[rapid.IntRange(0, len(c)-1).Draw(t, "op")]
}

func answered(o *history.Op) bool { return o.Outcome == history.OK && o.Kind == history.Alloc }
func plain(o *history.Op) bool    { return answered(o) && o.Request.IsZero() && o.GapTo == 0 }
func read(o *history.Op) bool     { return o.Outcome == history.OK && o.Kind == history.Current }

func giveTwice(t *rapid.T, h *history.History) bool {
	a := choose(t, h, plain)
	if a == nil {
		return false
	}
	b := choose(t, h, func(o *history.Op) bool { return answered(o) && o.Key == a.Key && o != a })
	if b == nil {
		return false
	}
	a.First = rapid.Int64Range(max(1, b.First-int64(a.Count)+1), b.Last()).Draw(t, "first")
	return true
}

func exchange(t *rapid.T, h *history.History) bool {
	a := choose(t, h, plain)
	if a == nil {
		return false
	}
	b := choose(t, h, func(o *history.Op) bool {
		return plain(o) && o.Key == a.Key && o.Count == a.Count && a.Return < o.Call
	})
	if b == nil {
		return false
	}
	a.First, b.First = b.First, a.First
	return true
}

func readStale(t *rapid.T, h *history.History) bool {
	r := choose(t, h, func(o *history.Op) bool {
		return read(o) && slices.ContainsFunc(h.Ops, func(p history.Op) bool { return answered(&p) && p.Key == o.Key && p.Return < o.Call })
	})
	if r == nil {
		return false
	}
	seen := int64(0)
	for _, p := range h.Ops {
		if answered(&p) && p.Key == r.Key && p.Return < r.Call {
			seen = max(seen, p.Last())
		}
	}
	r.Value = rapid.Int64Range(0, seen-1).Draw(t, "value")
	return true
}

func readFuture(t *rapid.T, h *history.History) bool {
	r := choose(t, h, read)
	if r == nil {
		return false
	}
	later := choose(t, h, func(o *history.Op) bool {
		return plain(o) && o.Key == r.Key && r.Return < o.Call
	})
	if later == nil {
		return false
	}
	r.Value = later.Last()
	return true
}

// skipNumbers creates an unreported gap by increasing all of a key's numbers from some point on.
// The gap is too large for unanswered calls to explain.
func skipNumbers(t *rapid.T, h *history.History) bool {
	a := choose(t, h, answered)
	if a == nil {
		return false
	}
	spare, from := int64(1), a.First
	for _, o := range h.Ops {
		if o.Key == a.Key && o.Outcome == history.Unknown {
			spare += int64(o.N)
		}
	}
	for i := range h.Ops {
		o := &h.Ops[i]
		switch {
		case o.Key != a.Key:
		case answered(o) && o.First >= from:
			o.First += spare
		case read(o) && o.Value >= from:
			o.Value += spare
		}
	}
	return true
}

func conceal(t *rapid.T, h *history.History) bool {
	a := choose(t, h, func(o *history.Op) bool {
		return o.GapTo != 0 && o.Outcome == history.OK &&
			!slices.ContainsFunc(h.Ops, func(p history.Op) bool { return answered(&p) && p.Key == o.Key && p.Last() == o.GapTo })
	})
	if a == nil {
		return false
	}
	a.GapFrom, a.GapTo = 0, 0
	return true
}

func replayOther(t *rapid.T, h *history.History) bool {
	a := choose(t, h, func(o *history.Op) bool {
		return answered(o) && !o.Request.IsZero() && slices.ContainsFunc(h.Ops, func(p history.Op) bool {
			return answered(&p) && p.Request == o.Request && p.Key == o.Key && p.Call != o.Call
		})
	})
	if a == nil {
		return false
	}
	a.First += rapid.Int64Range(1, 50).Draw(t, "by")
	return true
}

// claimMemory corrupts a history. It picks a retry that got new numbers, and makes its reply claim
// that the deduplication cache still held the original request.
func claimMemory(t *rapid.T, h *history.History) bool {
	a := choose(t, h, func(o *history.Op) bool {
		return answered(o) && o.WindowSince > 1 && slices.ContainsFunc(h.Ops, func(p history.Op) bool {
			return answered(&p) && p.Request == o.Request && p.Key == o.Key && p.First < o.First
		})
	})
	if a == nil {
		return false
	}
	a.WindowSince = 1
	return true
}

func loseMore(t *rapid.T, h *history.History) bool {
	a := choose(t, h, func(o *history.Op) bool { return o.GapTo != 0 && o.Outcome == history.OK })
	if a == nil {
		return false
	}
	largest := int64(0)
	for i := range h.Ops {
		largest = max(largest, int64(h.Ops[i].N))
	}
	by := (h.Step+largest)*int64(len(h.Faults)) + 1
	from := a.GapTo
	for i := range h.Ops {
		o := &h.Ops[i]
		if o.Key != a.Key || o.Outcome != history.OK {
			continue
		}
		if o.First > from {
			o.First += by
		}
		if o.GapFrom > from {
			o.GapFrom += by
		}
		if o.GapTo >= from {
			o.GapTo += by
		}
		if o.Value >= from {
			o.Value += by
		}
	}
	for i := range h.Gaps {
		g := &h.Gaps[i]
		if g.Key != a.Key {
			continue
		}
		if g.From > from {
			g.From += by
		}
		if g.To >= from {
			g.To += by
		}
	}
	return true
}
