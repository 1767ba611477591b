package ids

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
)

// rangedCluster is a RangedCounter in memory.
type rangedCluster struct {
	from, to uint32
	mu       sync.Mutex
	counters map[string]uint64
}

func (c *rangedCluster) SnowflakeWorkers() (from, to uint32) { return c.from, c.to }

func (c *rangedCluster) Alloc(_ context.Context, key string, n uint32) (uint64, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.counters[key] += uint64(n)
	return c.counters[key] - uint64(n) + 1, nil
}

func TestAClusterHandsOutExactlyItsOwnWorkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := &rangedCluster{from: 128, to: 256, counters: map[string]uint64{}}
		firstID := func(l Layout) (int64, error) {
			g, err := NewSnowflake(cluster, "orders", l)
			if err != nil {
				t.Fatal(err)
			}
			defer g.Close()
			return g.Next(t.Context())
		}
		layout := Twitter
		layout.Epoch = layout.Epoch.AddDate(-20, 0, 0) // The bubble's clock starts in 2000.
		for want := cluster.from; want < cluster.to; want++ {
			id, err := firstID(layout)
			if parts, _ := layout.Parse(id); err != nil || parts.Worker != want {
				t.Fatalf("worker %d, %v; want %d", parts.Worker, err, want)
			}
		}
		if _, err := firstID(layout); !errors.Is(err, ErrUsedUp) {
			t.Errorf("beyond the range: %v", err)
		}
		layout.WorkerBits = 2
		if _, err := firstID(layout); !errors.Is(err, ErrInvalid) {
			t.Errorf("an eighth of four workers: %v", err)
		}
	})
}

// replacedCluster has all workers until its first allocation, which a cluster with a narrower range answers.
type replacedCluster struct{ rangedCluster }

func (c *replacedCluster) Alloc(ctx context.Context, key string, n uint32) (uint64, error) {
	c.from, c.to = 128, 256
	return c.rangedCluster.Alloc(ctx, key, n)
}

func TestAWorkerLiesInTheRangeOfTheClusterThatHasAnswered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		layout := Twitter
		layout.Epoch = layout.Epoch.AddDate(-20, 0, 0) // The bubble's clock starts in 2000.
		g, err := NewSnowflake(&replacedCluster{rangedCluster{to: 1024, counters: map[string]uint64{}}}, "orders", layout)
		if err != nil {
			t.Fatal(err)
		}
		defer g.Close()
		id, err := g.Next(t.Context())
		if parts, _ := layout.Parse(id); err != nil || parts.Worker < 128 || parts.Worker >= 256 {
			t.Errorf("worker %d, %v; want one of 128 to 255", parts.Worker, err)
		}
	})
}
