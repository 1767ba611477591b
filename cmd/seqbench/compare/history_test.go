package main

import (
	"testing"
	"time"
)

func received(numbers ...uint64) (calls []call) {
	for _, n := range numbers {
		calls = append(calls, call{number: n})
	}
	return calls
}

func TestHistoryCountsRepeatedAndSkippedNumbers(t *testing.T) {
	for name, c := range map[string]struct {
		calls    []call
		declared []span
		want     killResult
	}{
		"reordered replies":      {received(2, 1, 3), nil, killResult{Received: 3}},
		"counter reset twice":    {received(1, 2, 1, 2, 1), nil, killResult{Received: 5, Repeated: 3}},
		"a repeat hides no skip": {received(1, 1, 3), nil, killResult{Received: 3, Repeated: 1, Skipped: 1, Undeclared: 1}},
		"first number skipped":   {received(2), nil, killResult{Received: 1, Skipped: 1, Undeclared: 1}},
		"partly declared":        {received(1, 3, 11), []span{{3, 10}}, killResult{Received: 3, Skipped: 8, Undeclared: 1}},
		"failed call":            {append(received(1), call{number: 1, failed: true}), nil, killResult{Received: 1, Failed: 1}},
	} {
		h := history{calls: map[string][]call{"a": c.calls}}
		if got := h.result(map[string][]span{"a": c.declared, "other": {{1, 100}}}); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestOutageEndsAtNextSuccessfulCallForSameKey(t *testing.T) {
	const s = time.Second
	h := history{calls: map[string][]call{
		"down": {{0, s, 1, false}, {2 * s, 3 * s, 0, true}, {4 * s, 5 * s, 0, true}, {6 * s, 7 * s, 2, false}, {20 * s, 21 * s, 3, false}},
		"up":   {{3 * s, 5 * s, 1, false}},
	}}
	if got, want := h.result(nil), (killResult{Received: 4, Failed: 2, Outage: 5}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if got := h.servedSince(4 * s); got != 1 {
		t.Errorf("%d names served, want 1: a call that began earlier does not show recovery", got)
	}
}
