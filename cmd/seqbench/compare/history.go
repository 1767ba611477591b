package main

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/cmd/internal/bench"
)

type history struct {
	began time.Time
	mu    sync.Mutex
	calls map[string][]call
}

type call struct {
	start, end time.Duration
	number     uint64
	failed     bool
}

type span struct{ from, to uint64 }

type killResult struct {
	Received int `json:"received"`
	Failed   int `json:"failed_calls"`
	// Repeated counts the replies that duplicated a number of the same key.
	Repeated int `json:"repeated"`
	// Skipped counts the numbers that no caller received although a higher number of the same key
	// was received.
	Skipped int `json:"skipped"`
	// Undeclared counts the skipped numbers that the system does not report as a gap.
	Undeclared int `json:"skipped_undeclared"`
	// Outage is the longest time that any key was unavailable, measured from the start of a call to
	// the key's next success.
	Outage float64 `json:"outage_seconds"`
}

func newHistory() *history { return &history{began: time.Now(), calls: map[string][]call{}} }

func (h *history) now() time.Duration { return time.Since(h.began) }

func (h *history) recording(d bench.Driver) bench.Driver {
	return func(names []string, numbers []uint64) error {
		start := h.now()
		err := d(names, numbers)
		h.mu.Lock()
		defer h.mu.Unlock()
		for i, name := range names {
			h.calls[name] = append(h.calls[name], call{start, h.now(), numbers[i], err != nil})
		}
		return err
	}
}

func (h *history) servedSince(t time.Duration) (names int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, calls := range h.calls {
		if slices.ContainsFunc(calls, func(c call) bool { return !c.failed && c.start >= t }) {
			names++
		}
	}
	return names
}

func (h *history) result(declared map[string][]span) (r killResult) {
	const never = time.Duration(math.MaxInt64)
	for name, calls := range h.calls {
		received, highest, waitingSince := map[uint64]bool{}, uint64(0), never
		for _, c := range calls {
			waitingSince = min(waitingSince, c.start)
			if c.failed {
				r.Failed++
				continue
			}
			r.Received++
			if received[c.number] {
				r.Repeated++
			}
			r.Outage = max(r.Outage, (c.end - waitingSince).Seconds())
			received[c.number], highest, waitingSince = true, max(highest, c.number), never
		}
		for n := uint64(1); n < highest; n++ {
			if received[n] {
				continue
			}
			r.Skipped++
			if !slices.ContainsFunc(declared[name], func(s span) bool { return s.from <= n && n <= s.to }) {
				r.Undeclared++
			}
		}
	}
	return r
}
