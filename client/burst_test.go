package client_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// burst makes concurrent calls of distinct keys, and returns how many have failed.
func burst(ctx context.Context, c *client.Client, calls, keysPerCall int) int64 {
	var failed atomic.Int64
	var wg sync.WaitGroup
	for i := range calls {
		wg.Go(func() {
			if _, err := c.AllocMany(ctx, groupOf(keysPerCall, uint64(i*keysPerCall))); err != nil {
				failed.Add(1)
			}
		})
	}
	wg.Wait()
	return failed.Load()
}

// The node needs several seconds for each burst, so calls stay queued for longer than a slow call keeps its room.
func TestBurstWaitsInTheWindow(t *testing.T) {
	for _, c := range []struct{ queue, maxBatch, calls, keysPerCall, queuedMax int }{
		{client.DefaultQueue, 1000, 2000, 50, client.DefaultQueue},
		{client.DefaultQueue, 1000, 20, 5000, client.DefaultQueue},
		{5000, 100, 400, 50, 5000},
		{5000, 100, 20, 1000, 5000},
		{1, 20, 100, 50, 2048}, // The window always has room for 1,024 keys.
		{1, 1000, 1, 20_000, 4000},
	} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFake("a:1")
				f.nodes["a:1"].latency = 100 * time.Millisecond
				cl := dial(t, f, client.WithQueue(c.queue), client.WithMaxBatch(c.maxBatch), client.WithBudget(time.Minute))
				queued := 0
				f.change(func() {
					f.nodes["a:1"].refuse = func([]string) error {
						queued = max(queued, client.QueuedKeys(cl))
						return nil
					}
				})
				var failed int64
				took := timed(func() { failed = burst(t.Context(), cl, c.calls, c.keysPerCall) })
				rounds := c.calls * c.keysPerCall / (client.DefaultInFlight * c.maxBatch)
				if ideal := time.Duration(rounds) * 100 * time.Millisecond; failed > 0 || took > ideal*5/4 {
					t.Errorf("%d calls failed in %v, want none in about %v", failed, took, ideal)
				}
				if queued > c.queuedMax {
					t.Errorf("%d keys were queued, want at most %d", queued, c.queuedMax)
				}
			})
		})
	}
}

func TestCallThatTimesOutAtTheWindowsCeilingFailsAsBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1")
		f.nodes["a:1"].latency = 100 * time.Millisecond
		c := dial(t, f, client.WithQueue(4000), client.WithMaxBatch(100), client.WithBudget(time.Minute))
		var calls sync.WaitGroup
		defer calls.Wait()
		calls.Go(func() { burst(t.Context(), c, 200, 50) })
		time.Sleep(time.Millisecond)
		allocWithin := func(timeout time.Duration) error {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			_, err := c.Alloc(ctx, client.UID(0))
			return err
		}
		if err := allocWithin(50 * time.Millisecond); !errors.Is(err, client.ErrBusy) {
			t.Errorf("got %v", err)
		}
	})
}

func TestHugeCallLeavesRoomForOtherLargeCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1")
		f.nodes["a:1"].latency = 10 * time.Millisecond
		c := dial(t, f, client.WithQueue(4000), client.WithMaxBatch(100))
		var calls sync.WaitGroup
		defer calls.Wait()
		calls.Go(func() { succeeds(c.AllocMany(t.Context(), groupOf(20_000, 0)))(t) })
		synctest.Wait()
		if took := timed(func() { succeeds(c.AllocMany(t.Context(), groupOf(200, 0)))(t) }); took > 50*time.Millisecond {
			t.Errorf("the second call took %v", took)
		}
	})
}

func TestHugeCallGivesUpItsRoomInACongestedWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1")
		f.nodes["a:1"].latency, f.nodes["a:1"].congested = 100*time.Millisecond, true
		c := dial(t, f, client.WithInFlight(1))
		var calls sync.WaitGroup
		defer calls.Wait()
		calls.Go(func() { succeeds(c.AllocMany(t.Context(), groupOf(40_000, 0)))(t) })
		time.Sleep(time.Second)
		if took := timed(func() { succeeds(c.AllocMany(t.Context(), groupOf(200, 0)))(t) }); took > time.Second {
			t.Errorf("the second call took %v", took)
		}
	})
}

func TestBurstThatIsQueuedForAHungNodeGivesUpItsRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1", "b:1")
		c := dial(t, f, client.WithQueue(10_000), client.WithMaxBatch(20), client.WithInFlight(1))
		var calls sync.WaitGroup
		defer calls.Wait()
		defer close(f.block("a:1"))
		for range 110 {
			calls.Go(func() { succeeds(c.AllocMany(t.Context(), groupOf(50, inSection(0))))(t) })
		}
		time.Sleep(time.Millisecond)
		if took := delayAtB(t, c, 1); took > 600*time.Millisecond {
			t.Errorf("a call for the healthy node took %v", took)
		}
	})
}

func TestCallsBeyondTheQueueOfAHungNodeLeaveTheWindowToOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1", "b:1")
		c := dial(t, f, client.WithQueue(100))
		var calls sync.WaitGroup
		defer calls.Wait()
		defer close(f.block("a:1"))
		for range 400 {
			calls.Go(func() { succeeds(c.AllocMany(t.Context(), groupOf(50, inSection(0))))(t) })
			time.Sleep(5 * time.Millisecond)
		}
		if took := delayAtB(t, c, 1); took > 0 {
			t.Errorf("a call for the healthy node took %v", took)
		}
	})
}

// The time for each key must not grow with the burst, or depend on the queue.
func BenchmarkBurst(b *testing.B) {
	for _, queue := range []int{100, client.DefaultQueue, 1 << 30} {
		for _, keysPerCall := range []int{50, 10_000} {
			for _, keys := range []int{100_000, 1_000_000} {
				b.Run(fmt.Sprintf("queue=%d/call=%d/keys=%d", queue, keysPerCall, keys), func(b *testing.B) {
					c, err := client.Dial(b.Context(), []string{"a:1"}, client.WithTransport(instant{newFake("a:1")}),
						client.WithQueue(queue), client.WithBudget(time.Minute))
					testenv.Must(b, err)
					defer c.Close()
					for b.Loop() {
						if failed := burst(b.Context(), c, keys/keysPerCall, keysPerCall); failed > 0 {
							b.Fatalf("%d calls failed", failed)
						}
					}
					b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*keys), "ns/key")
				})
			}
		}
	}
}
