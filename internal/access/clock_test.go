package access

import (
	"testing"
	"time"
	"unsafe"
)

// stepped returns what time.Now would have returned instead of now, had the wall clock been set by d.
// Package time cannot move one of the two readings alone. It keeps the wall clock's seconds in the first
// word, from bit 30 up.
func stepped(t *testing.T, now time.Time, d time.Duration) time.Time {
	t.Helper()
	after := now
	*(*int64)(unsafe.Pointer(&after)) += int64(d/time.Second) << 30
	if after.Sub(now) != 0 || after.UnixNano()-now.UnixNano() != int64(d) {
		t.Fatalf("the layout of time.Time has changed: %v is not %v after a step of %v", after, now, d)
	}
	return after
}

func TestRateLimitIgnoresStepsOfTheWallClock(t *testing.T) {
	const rate = 100
	for _, step := range []time.Duration{-time.Hour, time.Hour} {
		var p rateLimiter
		now := time.Now()
		if !p.take(now, rate, 10*rate) {
			t.Fatal("the first call was refused")
		}
		now = stepped(t, now, step)
		if p.take(now, rate, 1) {
			t.Errorf("a step of %v lifted the limit", step)
		}
		if !p.take(now.Add(10*time.Second), rate, 1) {
			t.Errorf("a step of %v locked the user out", step)
		}
	}
}
