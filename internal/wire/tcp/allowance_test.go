package tcp

import (
	"testing"
	"time"
)

func TestAllowanceFollowsTheShortestRoundTripOrTheGrant(t *testing.T) {
	var a Allowance
	expect := func(extra time.Duration) {
		t.Helper()
		if got := a.Extend(time.Second) - time.Second; got != extra {
			t.Errorf("adds %v, want %v", got, extra)
		}
	}
	expect(0)
	a.Observe(time.Second)
	expect(3 * time.Second)
	a.Observe(time.Millisecond)
	a.Observe(2 * time.Second) // A busy node must not make the client slow to give up a dead one.
	expect(3 * time.Millisecond)
	a.Grant(time.Minute)
	expect(time.Minute)
	a.Grant(-time.Second)
	expect(3 * time.Millisecond)
}
