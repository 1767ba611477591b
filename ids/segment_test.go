package ids

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
)

func segments(t testing.TB, c Counter) *Segments {
	t.Helper()
	g, err := NewSegments(c, "test")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(g.Close)
	return g
}

func TestOneProcessGetsConsecutiveIDs(t *testing.T) {
	g := segments(t, newCluster())
	for want := range int64(100_000) {
		if id := must[int64](t)(g.Next(t.Context())); id != want+1 {
			t.Fatalf("%d, want %d", id, want+1)
		}
	}
}

func TestSegmentSizeAdaptsToRequestRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := segments(t, newCluster())
		for _, c := range []struct {
			every      time.Duration
			ids        int
			from, upTo int64
		}{{time.Second, 100, 10, 20}, {time.Millisecond, 50_000, 5_000, 20_000}, {100 * time.Millisecond, 20_000, 50, 200}, {time.Microsecond, 300_000, 100_000, 100_000}} {
			for range c.ids {
				must[int64](t)(g.Next(t.Context()))
				time.Sleep(c.every)
			}
			if size := g.current.Load().size; size < c.from || size > c.upTo {
				t.Errorf("an id every %v: ranges of %d, want %d to %d", c.every, size, c.from, c.upTo)
			}
		}
	})
}

// slow is a fake cluster that takes one second to respond.
type slow struct{ *cluster }

func (s slow) Alloc(ctx context.Context, key string, n uint32) (uint64, error) {
	notify.Pause(ctx, time.Second)
	return s.cluster.Alloc(ctx, key, n)
}

func TestNextSegmentIsPrefetchedBeforeCurrentRunsOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := segments(t, slow{newCluster()})
		for range 1000 { // warm up until the range size matches the rate
			must[int64](t)(g.Next(t.Context()))
			time.Sleep(10 * time.Millisecond)
		}
		for range 10_000 {
			begun := time.Now()
			must[int64](t)(g.Next(t.Context()))
			if waited := time.Since(begun); waited > 0 {
				t.Fatalf("waited for %v", waited)
			}
			time.Sleep(10 * time.Millisecond)
		}
	})
}

func TestSegmentsFailDuringOutageAndRecoverAfterwards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster()
		g := segments(t, slow{c})
		must[int64](t)(g.Next(t.Context()))
		c.set(errDown)
		time.Sleep(time.Minute)
		var err error
		for range 20 {
			_, err = g.Next(t.Context())
		}
		if !errors.Is(err, errDown) {
			t.Errorf("a dry range, and no cluster: %v", err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		time.Sleep(time.Second)
		if _, err := g.Next(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a caller in a hurry: %v", err)
		}
		time.Sleep(time.Hour)
		c.set(nil)
		for range 100 {
			must[int64](t)(g.Next(t.Context()))
		}
	})
}

// limited refuses large allocations, like a space with a limit on jumps.
type limited struct{ issued atomic.Uint64 }

func (*limited) CountMax() int64 { return 25 }

func (l *limited) Alloc(_ context.Context, _ string, n uint32) (uint64, error) {
	if int64(n) > l.CountMax() {
		return 0, ErrInvalid
	}
	return l.issued.Add(uint64(n)) - uint64(n) + 1, nil
}

func TestSegmentsStayWithinTheLimitOfTheirCounter(t *testing.T) {
	g, err := NewSegments(&limited{}, "orders")
	if err != nil {
		t.Fatal(err)
	}
	defer g.Close()
	for want := int64(1); want <= 1000; want++ {
		if id, err := g.Next(t.Context()); id != want || err != nil {
			t.Fatalf("got %d, %v; want %d", id, err, want)
		}
	}
}
