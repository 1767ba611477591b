package check

import (
	"fmt"
	"math"
	"testing"

	"github.com/anishathalye/porcupine"
	"pgregory.net/rapid"

	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv/property"
)

// counter is the state of porcupine's model of one key.
type counter struct {
	at int64
	// True if a client received the counter's current value.
	known bool
}

func model(gaps []declaredGap) porcupine.Model {
	return porcupine.Model{
		Init: func() any { return counter{known: true} },
		Step: func(state, input, output any) (bool, any) {
			s, o := state.(counter), input.(history.Op)
			switch {
			case o.Kind == history.Current:
				if o.Value == s.at {
					return true, s
				}
				for _, h := range gaps {
					if o.Value == h.to && h.from-1 <= s.at && s.at <= h.to {
						return true, counter{at: h.to}
					}
				}
				return false, s
			case o.Outcome == history.Unknown:
				next := s.at + int64(o.N)
				for _, h := range gaps {
					if s.at < h.from-1 && h.from-1 < next || s.at < h.to && h.to < next {
						return false, s // an allocation cannot lie partly inside a gap
					}
				}
				return true, counter{at: next}
			case o.GapTo != 0:
				return o.GapFrom-1 <= s.at && s.at <= o.GapTo, counter{o.Last(), true}
			}
			for _, h := range gaps {
				if o.First-1 == h.to && !s.known {
					return false, s
				}
			}
			return o.First-1 == s.at, counter{o.Last(), true}
		},
		Equal:             func(a, b any) bool { return a == b },
		DescribeOperation: func(input, output any) string { return input.(history.Op).String() },
	}
}

func porcupineAccepts(h *history.History) bool {
	var gaps []declaredGap
	var ops []porcupine.Operation
	for i, o := range h.Ops {
		if o.GapTo != 0 {
			gaps = append(gaps, declaredGap{from: o.GapFrom, to: o.GapTo})
		}
		ret := o.Return
		switch {
		case o.Outcome == history.Failed, o.Outcome == history.Unknown && o.Kind == history.Current:
			continue
		case o.Outcome == history.Unknown:
			// The operation may never have taken effect. With an infinite return time, Porcupine
			// can order it after all others.
			ret = math.MaxInt64
		}
		ops = append(ops, porcupine.Operation{ClientId: i, Input: o, Call: o.Call, Output: o, Return: ret})
	}
	return porcupine.CheckOperations(model(gaps), ops)
}

func accepts(h *history.History) (bool, *Report) {
	r := Check(h, Options{Step: 1 << 40})
	return r.Duplicates+r.OrderViolations+r.UndeclaredGaps == 0, r
}

// The checker and Porcupine must agree on valid histories, and on histories with a few randomly
// changed results.
func TestCheckerAgreesWithPorcupineOnSmallHistories(t *testing.T) {
	good, bad := 0, 0
	property.Check(t, func(t *rapid.T) {
		h := generate(t, oracleParams{keys: 1, ops: 9, nMax: 3, reads: true, unknown: true})
		for range rapid.IntRange(0, 3).Draw(t, "changes") {
			change(t, h)
		}
		want := porcupineAccepts(h)
		if got, r := accepts(h); got != want {
			t.Fatalf("porcupine accepts: %v; this checker: %v (%v)\n%s", want, got, r.Err(), dump(h))
		}
		if want {
			good++
		} else {
			bad++
		}
	})
	t.Logf("%d accepted, %d rejected by both", good, bad)
	if good == 0 || bad == 0 {
		t.Fatal("the comparison saw only one side")
	}
}

func TestCheckerAgreesWithPorcupineOnHistoriesWithGaps(t *testing.T) {
	good, bad := 0, 0
	property.Check(t, func(t *rapid.T) {
		h := generate(t, oracleParams{keys: 1, ops: 9, nMax: 3, reads: true, losses: true})
		h.Faults = nil
		for range rapid.IntRange(0, 2).Draw(t, "changes") {
			change(t, h)
		}
		want := porcupineAccepts(h)
		got, r := accepts(h)
		if got != want {
			t.Fatalf("porcupine accepts: %v; this checker: %v (%v)\n%s", want, got, r.Err(), dump(h))
		}
		if want {
			good++
		} else {
			bad++
		}
	})
	t.Logf("%d accepted, %d rejected by both", good, bad)
}

// change slightly alters the timing or the result of one operation.
func change(t *rapid.T, h *history.History) {
	o := choose(t, h, func(o *history.Op) bool { return o.Outcome == history.OK })
	if o == nil {
		return
	}
	by := rapid.Int64Range(-3, 3).Draw(t, "by")
	switch what := rapid.IntRange(0, 3).Draw(t, "change"); {
	case what == 0 && o.Return+by > o.Call:
		o.Return += by
	case what == 1 && o.Call+by < o.Return && o.Call+by > 0:
		o.Call += by
	case o.Kind == history.Current:
		o.Value = max(0, o.Value+by)
	case o.GapTo == 0:
		o.First = max(1, o.First+by)
	default:
		o.GapFrom = min(max(1, o.GapFrom+by), o.GapTo)
	}
}

func TestCheckerAgreesWithPorcupineOnScriptedHistories(t *testing.T) {
	for _, text := range []string{
		"1-2 alloc 1\n3-? alloc n=1\n4-5 alloc 4",
		"1-? alloc n=3\n1-? alloc n=5\n2-3 alloc 9",
		"1-? alloc n=3\n1-? alloc n=5\n2-3 alloc 8\n4-5 alloc 9",
		"1-9 alloc 1..5\n2-3 read 3",
		"1-2 alloc 1\n3-4 alloc 5\n7-8 alloc 11 gap=2..10",
		"1-2 alloc 1\n5-6 read 10\n7-8 alloc 11 gap=2..10",
	} {
		t.Run(fmt.Sprintf("%.20q", text), func(t *testing.T) {
			h := script(t, text)
			want := porcupineAccepts(h)
			if got, r := accepts(h); got != want {
				t.Fatalf("porcupine accepts: %v; this checker: %v (%v)", want, got, r.Err())
			}
		})
	}
}
