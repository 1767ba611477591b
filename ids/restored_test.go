package ids

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// restoredCluster is a fake cluster that lost all of its counters in each restore.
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

func TestIDsThatMayHaveBeenIssuedBeforeRestoreAreSkipped(t *testing.T) {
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
		p := pool{counter: restoredCluster{newCluster(), c.floor, c.restores}, key: "k", size: 5000, perCounter: 1000, earliestReservation: opens}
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

// distantCluster adds latency, so that the calls of concurrent reservations interleave.
type distantCluster struct{ restoredCluster }

func (c distantCluster) Floor(ctx context.Context, key string) (uint64, []time.Time, error) {
	time.Sleep(time.Millisecond)
	return c.restoredCluster.Floor(ctx, key)
}

func TestConcurrentGeneratorsCanUseAllRemainingCapacityAfterRestores(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var restores []time.Time
		for _, processes := range []int{120, 58, 24, 8, 0} {
			restores = append(restores, time.Now())
			c := &sharingCluster{}
			c.RestorableCounter = distantCluster{restoredCluster{newCluster(), 17_000, restores}}
			var all sync.WaitGroup
			var shares sync.Map
			for range processes {
				g := sessions(t, c)
				all.Go(func() {
					id, err := g.Next(t.Context(), 0, 1)
					if _, taken := shares.LoadOrStore(id.spin(), true); err != nil || taken {
						t.Errorf("after %d restores: %s, %v", len(restores), id, err)
					}
				})
			}
			all.Wait()
			if _, err := sessions(t, c).Next(t.Context(), 0, 1); !errors.Is(err, ErrUsedUp) || !strings.Contains(err.Error(), "just restored") {
				t.Fatalf("one process too many after %d restores: %v", len(restores), err)
			}
		}
	})
}

func TestTimeSlotsNeverRepeatAfterRestores(t *testing.T) {
	for _, perLife := range []int{200, 2600, 12_000} {
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(48 * time.Hour)
			began, seen := time.Now(), map[int64]bool{}
			var restores []time.Time
			for life := range uint64(6) {
				g := slots(t, restoredCluster{newCluster(), life * 17_000, restores}, 0)
				for _, message := range []time.Time{began.Add(-10 * time.Minute), time.Now()} {
					for range perLife >> life {
						id := must[int64](t)(g.Next(t.Context(), message))
						if seen[id] {
							t.Fatalf("%d IDs at first: %d is repeated after %d restores", perLife, id, life)
						}
						seen[id] = true
					}
				}
				_, err := g.Next(t.Context(), began.Add(-25*time.Hour))
				if refused := errors.Is(err, ErrUsedUp) && strings.Contains(err.Error(), "restore"); refused != (life > 0) {
					t.Errorf("a message of the day before, after %d restores: %v", life, err)
				}
				time.Sleep(time.Second)
				restores = append(restores, time.Now())
			}
		})
	}
}

// limitedCluster refuses large allocations, like a space with a limit on jumps.
type limitedCluster struct {
	restoredCluster
	limit int64
}

func (c limitedCluster) CountMax() int64 { return c.limit }

func (c limitedCluster) Alloc(ctx context.Context, key string, n uint32) (uint64, error) {
	if int64(n) > c.limit {
		return 0, ErrInvalid
	}
	return c.restoredCluster.Alloc(ctx, key, n)
}

func TestReservationsStayWithinTheLimitOfTheirCounter(t *testing.T) {
	for _, limit := range []int64{1, 7, 100, 1 << 40} {
		g := must[*TimeSlots](t)(NewTimeSlots(t.Context(), limitedCluster{restoredCluster{cluster: newCluster()}, limit}, "messages", 1))
		seen, now := map[int64]bool{}, time.Now()
		for range 3000 {
			seen[must[int64](t)(g.Next(t.Context(), now))] = true
		}
		if g.Close(); len(seen) != 3000 {
			t.Errorf("limit %d: %d different time-slot IDs", limit, len(seen))
		}

		restored := restoredCluster{newCluster(), 17_000, []time.Time{now}}
		p := pool{counter: limitedCluster{restored, limit}, key: "k", size: 5000, perCounter: 1000}
		if first, _, err := p.take(t.Context(), new(uint32), 1); first != 2500 || err != nil {
			t.Errorf("limit %d: after a restore, the first share is %d: %v", limit, first, err)
		}
	}
}
