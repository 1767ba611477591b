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

func TestWithdrawnCommitIsNotSent(t *testing.T) {
	for name, c := range map[string]struct {
		sentBefore                int
		force, neverSent, resends bool
	}{
		"queued":         {neverSent: true},
		"queued, forced": {force: true, neverSent: true},
		"sent":           {sentBefore: 1, resends: true},
		"sent, forced":   {sentBefore: 2, force: true},
	} {
		var a attempts
		for range c.sentBefore {
			a.begin()
		}
		if neverSent, resends := a.withdraw(c.force), a.begin(); neverSent != c.neverSent || resends != c.resends {
			t.Errorf("%s: never sent is %v, and sent afterwards is %v", name, neverSent, resends)
		}
	}
}
