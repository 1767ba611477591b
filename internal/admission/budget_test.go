package admission

import (
	"testing"
	"time"
)

func TestRetriesLeaveAReserveForAFailover(t *testing.T) {
	var b Budget
	now := time.Unix(1000, 0)
	count := func(spend func(time.Time) bool) (n int) {
		for spend(now) {
			n++
		}
		return n
	}
	if retries, attempts := count(b.SpendSpare), count(b.Spend); retries != 10 || attempts != 10 {
		t.Errorf("the budget paid for %d retries and then %d second attempts, want 10 of each", retries, attempts)
	}
}
