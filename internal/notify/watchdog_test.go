package notify

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestTimeRunsFromTheLastProgress(t *testing.T) {
	const limit = 10 * time.Second
	for name, test := range map[string]struct {
		done     func(seconds uint64) uint64
		deadline time.Duration
		want     time.Duration
	}{
		"no progress":            {func(uint64) uint64 { return 7 }, time.Hour, limit},
		"a minute of progress":   {func(s uint64) uint64 { return min(s, 60) }, time.Hour, time.Minute + limit},
		"work that is repeated":  {func(s uint64) uint64 { return s % 4 }, time.Hour, 3*time.Second + limit},
		"the caller's deadline":  {func(s uint64) uint64 { return s }, time.Minute, time.Minute},
		"progress that is later": {func(s uint64) uint64 { return s / 11 }, time.Hour, limit},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				start := time.Now()
				ctx, cancel := context.WithTimeout(t.Context(), test.deadline)
				defer cancel()
				outer, cancel := WithWatchdog(ctx, limit+time.Second)
				defer cancel()
				inner, cancel := WithWatchdog(outer, limit)
				defer cancel()

				FollowWatchdog(inner, func() uint64 { return test.done(uint64(time.Since(start) / time.Second)) })
				if took := time.Since(start); took != test.want || !errors.Is(inner.Err(), context.DeadlineExceeded) {
					t.Errorf("ended after %v with %v, want a timeout after %v", took, inner.Err(), test.want)
				}
				if left, _ := WatchdogLeft(outer); test.deadline > test.want && left != time.Second {
					t.Errorf("the outer context has %v left, want 1s", left)
				}
				<-outer.Done()
				if took, want := time.Since(start), min(test.want+time.Second, test.deadline); took != want {
					t.Errorf("the outer context ended after %v, want %v", took, want)
				}
			})
		})
	}
}

func TestCancellationIsNoTimeout(t *testing.T) {
	ctx, cancel := WithWatchdog(t.Context(), time.Hour)
	cancel()
	if !errors.Is(ctx.Err(), context.Canceled) {
		t.Errorf("got %v, want a cancellation", ctx.Err())
	}
}
