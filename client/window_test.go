package client_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// withCongestedNodes runs a test with a client whose window cannot grow, because both nodes report congestion.
func withCongestedNodes(t *testing.T, test func(*testing.T, *fakeCluster, *client.Client, *sync.WaitGroup)) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1", "b:1")
		f.nodes["a:1"].congested, f.nodes["b:1"].congested = true, true
		c := dial(t, f)
		succeeds(c.Alloc(t.Context(), client.UID(0)))(t)
		var calls sync.WaitGroup
		defer calls.Wait()
		test(t, f, c, &calls)
	})
}

// delayAtB returns how long a call with the given number of keys takes at the second node.
func delayAtB(t *testing.T, c *client.Client, keys int) time.Duration {
	t.Helper()
	return timed(func() { succeeds(c.AllocMany(t.Context(), groupOf(keys, inSection(1))))(t) })
}

func TestSmallCallsPassLargeOnesInACongestedWindow(t *testing.T) {
	withCongestedNodes(t, func(t *testing.T, f *fakeCluster, c *client.Client, calls *sync.WaitGroup) {
		defer close(f.block("a:1"))
		for range 10 {
			calls.Go(func() { succeeds(c.AllocMany(t.Context(), groupOf(200, inSection(0))))(t) })
		}
		time.Sleep(time.Millisecond)
		if took := delayAtB(t, c, 1); took > 0 {
			t.Errorf("the small call took %v", took)
		}
	})
}

func TestCallsThatWaitForAFailoverGiveUpTheirRoom(t *testing.T) {
	withCongestedNodes(t, func(t *testing.T, f *fakeCluster, c *client.Client, calls *sync.WaitGroup) {
		defer close(f.block("a:1"))
		for range 11 {
			calls.Go(func() { succeeds(c.AllocMany(t.Context(), groupOf(100, inSection(0))))(t) })
		}
		time.Sleep(time.Millisecond)
		if took := delayAtB(t, c, 1); took < 400*time.Millisecond || took > 600*time.Millisecond {
			t.Errorf("the call waited for %v", took)
		}
	})
}

func TestFanOutsThatWaitForAColdKeyKeepOnlyItsRoom(t *testing.T) {
	withCongestedNodes(t, func(t *testing.T, f *fakeCluster, c *client.Client, calls *sync.WaitGroup) {
		f.change(func() { f.nodes["a:1"].cold = func(key string) bool { return key == "0" } })
		defer f.change(func() { f.nodes["a:1"].cold = nil })
		for range 11 {
			calls.Go(func() { succeeds(c.AllocMany(t.Context(), groupOf(100, inSection(0))))(t) })
		}
		time.Sleep(50 * time.Millisecond)
		if took := delayAtB(t, c, 1); took > 0 {
			t.Errorf("a warm key took %v", took)
		}
	})
}

func TestInvalidCallsLeaveTheWindow(t *testing.T) {
	withCongestedNodes(t, func(t *testing.T, _ *fakeCluster, c *client.Client, _ *sync.WaitGroup) {
		invalid := groupOf(100, 0)
		invalid[99].N = 0
		took := timed(func() {
			for range 20 {
				if _, err := c.AllocMany(t.Context(), invalid); !errors.Is(err, client.ErrInvalidArgument) {
					t.Errorf("got %v", err)
				}
			}
		})
		if took > 0 {
			t.Errorf("the calls waited for %v", took)
		}
	})
}

func TestQueuedKeyThatWouldBeAnsweredTooLateIsNotSentToACongestedNode(t *testing.T) {
	for congested, want := range map[bool]error{true: client.ErrBusy, false: client.ErrUnknownResult} {
		synctest.Test(t, func(t *testing.T) {
			f := newFake("a:1")
			f.nodes["a:1"].congested, f.nodes["a:1"].latency = congested, 300*time.Millisecond
			c := dial(t, f, client.WithInFlight(1))
			succeeds(c.Alloc(t.Context(), client.UID(0)))(t)
			go c.Alloc(t.Context(), client.UID(0))
			time.Sleep(time.Millisecond)
			ctx, cancel := context.WithTimeout(t.Context(), 400*time.Millisecond)
			defer cancel()
			if _, err := c.Alloc(ctx, client.UID(1)); !errors.Is(err, want) {
				t.Errorf("congested %v: got %v", congested, err)
			}
		})
	}
}

func TestKeyThatMayHaveANumberIsRetriedAtACongestedNodeUntilItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1")
		n := f.nodes["a:1"]
		n.congested = true
		c := dial(t, f, client.WithBudget(200*time.Millisecond))
		succeeds(c.Alloc(t.Context(), client.UID(0)))(t)
		f.change(func() {
			n.fail = func(string) seqpb.Code {
				n.fail = nil
				return seqpb.Code_CODE_UNKNOWN_RESULT
			}
		})
		stuck := f.block("a:1")
		time.AfterFunc(120*time.Millisecond, func() { close(stuck) })
		succeeds(c.Alloc(t.Context(), client.UID(1), client.WithRequestID([16]byte{1})))(t)
	})
}

func TestStallWithoutCongestionRefusesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1", "b:1")
		c := dial(t, f)
		var calls sync.WaitGroup
		defer calls.Wait()
		defer close(f.block("a:1"))
		for range 300 {
			calls.Go(func() { succeeds(c.AllocMany(t.Context(), groupOf(100, inSection(0))))(t) })
		}
		time.Sleep(time.Millisecond)
		if took := delayAtB(t, c, 100); took > 0 {
			t.Errorf("a call for the healthy node took %v", took)
		}
	})
}

func TestSetThatIsLostInASurgeDoesNotHoldUpTheKeysOfAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTwoSets(t)
		c, err := client.Dial(t.Context(), []string{"a:1"}, client.WithTransport(s), client.WithSeed(1), client.WithBudget(time.Second))
		testenv.Must(t, err)
		defer c.Close()
		lost := s["s2"]
		lost.change(func() { lost.nodes["b:1"].congested = true })
		succeeds(c.AllocMany(t.Context(), inBothSets))(t)
		defer close(lost.block("b:1"))
		var calls sync.WaitGroup
		defer calls.Wait()
		for i := range 800 {
			calls.Go(func() { c.AllocMany(t.Context(), groupOf(100, inS2)) })
			if i > 50 && i%10 == 0 {
				calls.Go(func() {
					if rs, _ := c.AllocMany(t.Context(), inBothSets); rs[0].Err != nil {
						t.Errorf("call %d: %v", i, rs[0].Err)
					}
				})
			}
			time.Sleep(10*time.Millisecond + time.Duration(i)*time.Microsecond)
		}
	})
}

func TestWindowRecoversIfTheDelayRoseDuringCongestion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1")
		n := f.nodes["a:1"]
		n.latency = time.Millisecond
		c := dial(t, f, client.WithBudget(1300*time.Millisecond))
		var calls sync.WaitGroup
		defer calls.Wait()
		for _, phase := range []struct {
			latency         time.Duration
			congested, calm bool
		}{{latency: time.Millisecond}, {300 * time.Millisecond, true, false}, {latency: 300 * time.Millisecond}, {300 * time.Millisecond, false, true}} {
			f.change(func() { n.latency, n.congested = phase.latency, phase.congested })
			for range 30 {
				calls.Go(func() {
					if _, err := c.AllocMany(t.Context(), groupOf(1000, 0)); err != nil && phase.calm {
						t.Error(err)
					}
				})
				time.Sleep(200 * time.Millisecond)
			}
		}
	})
}
