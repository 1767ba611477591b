package client_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/client"
)

// Calls reuse their memory, including a timer that an earlier call has set. The pauses make that
// timer fire before, during and after the next call.
func TestCallEndsAtItsOwnDeadlineAfterEarlierCalls(t *testing.T) {
	for _, budget := range []time.Duration{time.Millisecond, 39 * time.Millisecond, 40 * time.Millisecond, 100 * time.Millisecond} {
		for _, pause := range []time.Duration{0, 39 * time.Millisecond, time.Second} {
			synctest.Test(t, func(t *testing.T) {
				f := newFake("a:1")
				c := dial(t, f, client.WithBudget(budget))
				for want := int64(1); want <= 3; want++ {
					if r, err := c.Alloc(context.Background(), client.UID(0)); err != nil || r.First != want {
						t.Fatalf("got %d, %v; want %d", r.First, err, want)
					}
					time.Sleep(pause)
				}
				defer close(f.block("a:1"))
				start := time.Now()
				_, err := c.Current(context.Background(), client.UID(0))
				if took := time.Since(start); !errors.Is(err, context.DeadlineExceeded) || took > budget {
					t.Errorf("budget %v, pause %v: %v after %v", budget, pause, err, took)
				}
			})
		}
	}
}
