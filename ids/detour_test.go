package ids

import (
	"context"
	"errors"
	"path"
	"strconv"
	"testing"
	"time"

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
	pause(ctx, min(delay, callBudget))
	if delay > callBudget || ctx.Err() != nil {
		return 0, errDown
	}
	return c.cluster.Alloc(ctx, key, n)
}

func (c twoSets) AllocShared(ctx context.Context, key string) (uint64, error) {
	return c.Alloc(ctx, key, 1)
}

func TestReservationsAvoidADeadSetButStayInTheLowerHalf(t *testing.T) {
	testenv.Bubble(t, func(t *testing.T) {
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
	testenv.Bubble(t, func(t *testing.T) {
		c := twoSets{newCluster(), map[string]time.Duration{"even": time.Hour, "odd": 4 * time.Second}}
		p := pool{counter: c, key: "k", size: 16, perCounter: 2}
		if got, _, err := p.take(t.Context(), new(uint32), 1); got != 2 || err != nil {
			t.Fatalf("got %d, %v", got, err)
		}
	})
}

func TestSessionShareAvoidsADeadSet(t *testing.T) {
	testenv.Bubble(t, func(t *testing.T) {
		c := twoSets{newCluster(), map[string]time.Duration{"even": time.Hour}}
		line := timeline{sequenceBits: 8, shares: sessionShares}
		got, err := line.takeShare(t.Context(), pool{counter: c, key: "k", size: 16, perCounter: 1})
		if err != nil || got != (share{1, 0, 255}) {
			t.Fatalf("got %+v, %v", got, err)
		}
	})
}

// lastSurvives serves only the last of a minute's five counters, and keys that end as that does.
type lastSurvives struct{ *cluster }

func (lastSurvives) Partition(key string) string { return strconv.FormatBool(path.Base(key) == "4") }

func (c lastSurvives) Alloc(ctx context.Context, key string, n uint32) (uint64, error) {
	if path.Base(key) != "4" {
		pause(ctx, callBudget)
		return 0, errDown
	}
	return c.cluster.Alloc(ctx, key, n)
}

func TestTimeSlotsUseAnyCounterOfAMinuteThatHasBegun(t *testing.T) {
	testenv.Bubble(t, func(t *testing.T) {
		g, err := NewTimeSlots(t.Context(), lastSurvives{newCluster()}, "chat", AnyNode)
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
		if id, err := g.Next(t.Context(), time.Now().Add(time.Hour)); !errors.Is(err, errDown) {
			t.Errorf("got %d, %v, which a restore would not withhold", id, err)
		}
	})
}
