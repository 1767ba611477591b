package issue

import "testing"

func TestLargeRequestCountsAsSeveralTowardConcurrencyLimit(t *testing.T) {
	s := New(Config{MaxInFlight: 800, Count: &Counters{}})
	enter := func(keys int) (n int) {
		for s.enter(keys) {
			n++
		}
		return n
	}
	if n := enter(10_000); n < 1 || n > 10 {
		t.Errorf("%d requests for 10000 keys may wait", n)
	}
	for s.cfg.Count.Waiting.Load() > 0 {
		s.leave(10_000)
	}
	if n := enter(1); n != 800 || s.cfg.Count.Busy.Load() != 2 {
		t.Errorf("%d requests for one key may wait, and %d were refused", n, s.cfg.Count.Busy.Load())
	}
}
