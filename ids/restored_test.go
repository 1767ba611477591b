package ids

import (
	"context"
	"errors"
	"testing"
	"time"
)

// restoredCluster has lost all its counters in each of its restores.
type restoredCluster struct {
	*cluster
	floor    uint64
	restores []time.Time
}

func (c restoredCluster) Alloc(ctx context.Context, key string, n uint32) (uint64, error) {
	first, err := c.cluster.Alloc(ctx, key, n)
	return c.floor + first, err
}

func (c restoredCluster) Floor(context.Context, string) (uint64, []time.Time, error) {
	return c.floor, c.restores, nil
}

func TestPoolWithholdsSharesThatARestoreMayHaveLost(t *testing.T) {
	opens := time.Unix(1_800_000_000, 0)
	before, after := opens.Add(-time.Second), opens.Add(time.Second)
	for _, c := range []struct {
		name     string
		floor    uint64
		restores []time.Time
		lowest   uint32
		total    int
	}{
		{"never restored", 0, nil, 0, 5000},
		{"restored earlier", 17_000, []time.Time{before}, 0, 5000},
		{"restored once", 17_000, []time.Time{before, after}, 2500, 2500},
		{"restored twice", 17_000, []time.Time{after, after}, 3750, 1250},
		{"small margin", 100, []time.Time{after}, 100, 4500},
	} {
		p := pool{counter: restoredCluster{newCluster(), c.floor, c.restores}, key: "k", size: 5000, part: 1000, opens: opens}
		taken := map[uint32]bool{}
		for {
			first, count, err := p.take(t.Context(), new(uint32), 7)
			if errors.Is(err, ErrUsedUp) {
				break
			}
			for share := first; share < first+must[uint32](t)(count, err); share++ {
				if taken[share] || share < c.lowest || share >= p.size {
					t.Fatalf("%s: share %d is repeated or out of range", c.name, share)
				}
				taken[share] = true
			}
		}
		if len(taken) != c.total {
			t.Errorf("%s: %d shares, want %d", c.name, len(taken), c.total)
		}
	}
}
