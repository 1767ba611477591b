package ids

import (
	"context"
	"errors"
	"path"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// twoSets keeps the counters with even numbers in one partition, and the others in a second. Each
// answers after its delay, or fails if that exceeds the budget of a call.
type twoSets struct {
	*cluster
	delay map[string]time.Duration
}

const callBudget = 5 * time.Second

func (twoSets) Partition(key string) string {
	number, _ := strconv.Atoi(path.Base(key))
	return []string{"even", "odd"}[number%2]
}

func (c twoSets) Alloc(ctx context.Context, key string, n uint32) (uint64, error) {
	delay := c.delay[c.Partition(key)]
	notify.Pause(ctx, min(delay, callBudget))
	if delay > callBudget || ctx.Err() != nil {
		return 0, errDown
	}
	return c.cluster.Alloc(ctx, key, n)
}

func (c twoSets) AllocShared(ctx context.Context, key string) (uint64, error) {
	return c.Alloc(ctx, key, 1)
}

func TestReservationsAvoidADeadSetButStayInTheLowerHalf(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := twoSets{newCluster(), map[string]time.Duration{"even": time.Hour}}
		p := pool{counter: c, key: "k", size: 16, perCounter: 2}
		var at uint32
		expect := func(values ...uint32) {
			t.Helper()
			for _, want := range values {
				began := time.Now()
				if got, _, err := p.take(t.Context(), &at, 1); got != want || err != nil || time.Since(began) > detourAfter {
					t.Fatalf("got %d after %v, want %d: %v", got, time.Since(began), want, err)
				}
			}
		}
		expect(2, 3, 6, 7)
		if got, _, err := p.take(t.Context(), &at, 1); !errors.Is(err, errDown) {
			t.Fatalf("got %d, %v, although the lower half has values left", got, err)
		}
		clear(c.delay)
		expect(0, 1, 4, 5, 8, 9, 10)
	})
}

func TestReservationWaitsForASlowSetBesideADeadOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := twoSets{newCluster(), map[string]time.Duration{"even": time.Hour, "odd": 4 * time.Second}}
		p := pool{counter: c, key: "k", size: 16, perCounter: 2}
		if got, _, err := p.take(t.Context(), new(uint32), 1); got != 2 || err != nil {
			t.Fatalf("got %d, %v", got, err)
		}
	})
}

func TestSessionShareAvoidsADeadSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := twoSets{newCluster(), map[string]time.Duration{"even": time.Hour}}
		line := timeline{sequenceBits: 8, shares: sessionShares}
		got, err := line.takeShare(t.Context(), pool{counter: c, key: "k", size: 16, perCounter: 1})
		if err != nil || got != (share{1, 0, 255}) {
			t.Fatalf("got %+v, %v", got, err)
		}
	})
}

// oneSurvives serves only the counters with the given index in their pools.
type oneSurvives struct {
	*cluster
	index string
}

func (c oneSurvives) Partition(key string) string {
	return strconv.FormatBool(path.Base(key) == c.index)
}

func (c oneSurvives) Alloc(ctx context.Context, key string, n uint32) (uint64, error) {
	if path.Base(key) != c.index {
		notify.Pause(ctx, callBudget)
		return 0, errDown
	}
	return c.cluster.Alloc(ctx, key, n)
}

func TestTimeSlotsAvoidADeadSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, err := NewTimeSlots(t.Context(), oneSurvives{newCluster(), "1"}, "chat", AnyNode)
		testenv.Must(t, err)
		defer g.Close()
		for range 1000 {
			now := time.Now()
			id, err := g.Next(t.Context(), now)
			testenv.Must(t, err)
			if parts, _ := ParseTimeSlot(id); parts.Time.Unix() != now.Unix() || parts.Node != g.Node() {
				t.Fatalf("got %+v at %v", parts, now)
			}
			time.Sleep(700 * time.Millisecond)
		}
	})
}

// If the generator's clock is ahead, any of its minutes can be a future one for a restore.
func TestTimeSlotsNeverDetourIntoTheUpperHalf(t *testing.T) {
	for _, index := range []string{"2", "3", "4"} {
		synctest.Test(t, func(t *testing.T) {
			g, err := NewTimeSlots(t.Context(), oneSurvives{newCluster(), index}, "chat", AnyNode)
			testenv.Must(t, err)
			defer g.Close()
			for _, offset := range []time.Duration{-time.Hour, 0, time.Hour} {
				if id, err := g.Next(t.Context(), time.Now().Add(offset)); !errors.Is(err, errDown) {
					t.Errorf("counter %s, offset %v: got %d, %v, which a restore would not withhold", index, offset, id, err)
				}
			}
		})
	}
}
