package clienttest_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/clienttest"
)

func next(t *testing.T, c *client.Client, key client.Key, want int64) client.Result {
	t.Helper()
	r, err := c.Alloc(t.Context(), key)
	if err != nil || r.First != want {
		t.Fatalf("%s: %+v, %v, want %d", key, r, err, want)
	}
	return r
}

func inMemoryAndOverLoopback(t *testing.T, test func(t *testing.T, c *clienttest.Cluster, cl *client.Client)) {
	t.Run("memory", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			c := clienttest.Start(t, 2)
			test(t, c, c.Client(t))
		})
	})
	t.Run("loopback", func(t *testing.T) {
		c := clienttest.Listen(t, 2)
		cl, err := client.Dial(t.Context(), c.Addrs())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { cl.Close() })
		test(t, c, cl)
	})
}

func TestFakeIssuesConsecutiveNumbersAndDeduplicates(t *testing.T) {
	inMemoryAndOverLoopback(t, func(t *testing.T, c *clienttest.Cluster, cl *client.Client) {
		key, other := client.UID(42), client.Name("conv", "room 7")
		next(t, cl, key, 1)
		next(t, cl, key, 2)
		next(t, cl, other, 1)
		if r, err := cl.AllocN(t.Context(), key, 10); err != nil || r.First != 3 || r.Last() != 12 {
			t.Errorf("%+v %v", r, err)
		}
		id := client.WithRequestID([16]byte{7})
		for i := range 2 {
			if r, err := cl.Alloc(t.Context(), key, id); err != nil || r.First != 13 || r.Replayed != (i == 1) {
				t.Errorf("%+v %v", r, err)
			}
		}
		if _, err := cl.AllocN(t.Context(), key, 2, id); !errors.Is(err, client.ErrInvalidArgument) {
			t.Errorf("the same request id with another count: %v", err)
		}
		if r, err := cl.Alloc(t.Context(), key, client.WithRequestID([16]byte{8})); err != nil || r.First != 14 || r.Replayed {
			t.Errorf("another request id: %+v %v", r, err)
		}
		if v, err := cl.Current(t.Context(), key); err != nil || v != 14 {
			t.Errorf("%d %v", v, err)
		}
	})
}

func TestFakeClusterAdvancesCounterToGivenValue(t *testing.T) {
	inMemoryAndOverLoopback(t, func(t *testing.T, c *clienttest.Cluster, cl *client.Client) {
		key := client.UID(42)
		next(t, cl, key, 1)
		for i, before := range []int64{1, 100} {
			if a, err := cl.Advance(t.Context(), key, 100); err != nil || a.Before != before || a.Current != 100 {
				t.Errorf("advance %d: %+v, %v", i, a, err)
			}
		}
		next(t, cl, key, 101)
	})
}

func TestClientFollowsMovedKey(t *testing.T) {
	inMemoryAndOverLoopback(t, func(t *testing.T, c *clienttest.Cluster, cl *client.Client) {
		key := client.UID(42)
		for i := range int64(20) {
			c.Move(key, int(i%2))
			next(t, cl, key, i+1)
		}
	})
}

func TestInjectedGapIsReportedOnlyByNextAllocation(t *testing.T) {
	inMemoryAndOverLoopback(t, func(t *testing.T, c *clienttest.Cluster, cl *client.Client) {
		key := client.UID(42)
		next(t, cl, key, 1)
		c.Skip(key, 5)
		if r := next(t, cl, key, 7); r.Discontinuity == nil || *r.Discontinuity != (client.Hole{From: 2, To: 6}) {
			t.Errorf("%+v", r.Discontinuity)
		}
		if r := next(t, cl, key, 8); r.Discontinuity != nil {
			t.Errorf("again: %+v", r.Discontinuity)
		}
		if gaps, err := cl.Gaps(t.Context(), key); err != nil || len(gaps) != 1 || gaps[0].From != 2 || gaps[0].To != 6 {
			t.Errorf("%+v %v", gaps, err)
		}
	})
}

func TestInjectedErrorsAreReturnedUntilCleared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, 1)
		cl := c.Client(t)
		key := client.UID(42)
		for kind, taken := range map[client.Kind]int64{client.KindBusy: 0, client.KindExhausted: 0, client.KindUnknownResult: 1} {
			before, err := cl.Current(t.Context(), key)
			if err != nil {
				t.Fatal(err)
			}
			c.Fail(key, kind)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			if _, err := cl.Alloc(ctx, key); !errors.Is(err, kind) {
				t.Errorf("%v: %v", kind, err)
			}
			cancel()
			c.Heal(key)
			next(t, cl, key, before+taken+1)
		}
	})
}

func TestWatcherReceivesUpdatesWhileKeyMovesBetweenNodes(t *testing.T) {
	inMemoryAndOverLoopback(t, func(t *testing.T, c *clienttest.Cluster, cl *client.Client) {
		key := client.UID(42)
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		const last = 20
		var told int64
		err := cl.WatchKeys(ctx, []client.Key{key}, func(n client.KeyNews) {
			for _, r := range n.Readings {
				if r.Current != told && r.Current != told+1 {
					t.Errorf("%d after %d", r.Current, told)
				}
				told = r.Current
			}
			if told == last {
				cancel()
				return
			}
			c.Move(key, int(told%2))
			next(t, cl, key, told+1)
		})
		if !errors.Is(err, context.Canceled) || told != last {
			t.Errorf("it ended at %d: %v", told, err)
		}
	})
}
