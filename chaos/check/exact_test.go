package check

import (
	"testing"

	"github.com/seqsvr/seqsvr/chaos/history"
)

func TestCheckRejectsMissingNumbersInExactSpaces(t *testing.T) {
	const key = "chat/a"
	got := func(id byte, first int64) history.Op {
		return history.Op{Kind: history.Alloc, N: 1, Request: history.RequestID{id}, Outcome: history.OK, First: first, Count: 1}
	}
	unknown := history.Op{Kind: history.Alloc, N: 1, Request: history.RequestID{9}}
	replayed, forgotten, afterGap := got(9, 2), got(1, 2), got(2, 5)
	replayed.Replayed, forgotten.WindowSince, afterGap.GapFrom, afterGap.GapTo = true, 15, 2, 4
	gap := []history.Gap{{Key: key, From: 2, To: 4}}
	for name, tc := range map[string]struct {
		ops     []history.Op
		gaps    []history.Gap
		raised  int64
		inexact bool
	}{
		"a retry fills the gap":  {ops: []history.Op{got(1, 1), unknown, got(2, 3), replayed}},
		"a number is missing":    {ops: []history.Op{got(1, 1), unknown, got(2, 3)}, inexact: true},
		"the first is missing":   {ops: []history.Op{unknown, got(1, 2)}, inexact: true},
		"the last is missing":    {ops: []history.Op{got(1, 1), unknown, {Kind: history.Current, Outcome: history.OK, Value: 2}}, inexact: true},
		"a request is forgotten": {ops: []history.Op{got(1, 1), forgotten}, inexact: true},
		"a gap is declared":      {ops: []history.Op{got(1, 1), afterGap}, gaps: gap, inexact: true},
		"an operator raised it":  {ops: []history.Op{got(1, 1), afterGap}, gaps: gap, raised: 3},
	} {
		t.Run(name, func(t *testing.T) {
			h := &history.History{Gaps: tc.gaps, Faults: []history.Fault{{Name: "loss", Start: 1, End: 2, Losses: 1, Margin: tc.raised}}}
			for i, o := range tc.ops {
				o.Key, o.Call, o.Return = key, int64(10*i+10), int64(10*i+11)
				h.Ops = append(h.Ops, o)
			}
			if err := Check(h, Options{}).Err(); err != nil {
				t.Errorf("in an ordinary space: %v", err)
			}
			h.Exact = []string{"chat"}
			if r := Check(h, Options{}); r.OK == tc.inexact || r.Has(Inexact) != tc.inexact {
				t.Errorf("in an exact space: %v", r.Err())
			}
		})
	}
}
