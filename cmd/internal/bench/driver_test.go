package bench

import (
	"context"
	"testing"
	"time"
)

func TestRunFailsIfDriverRepeatsOrSkipsNumbers(t *testing.T) {
	for step, valid := range map[uint64]bool{0: false, 1: true, 2: false} {
		ctx, cancel := context.WithCancel(t.Context())
		counters, calls := map[string]uint64{}, int64(0)
		r, err := Run(ctx, func(names []string, numbers []uint64) error {
			counters[names[0]] += step
			numbers[0] = counters[names[0]]
			if calls++; calls == 100 {
				cancel()
			}
			return nil
		}, Load{Callers: 1, Keys: 10, Duration: time.Hour})
		cancel()
		if (err == nil) != valid || valid && r.Allocations != calls {
			t.Errorf("step %d, %d calls: %+v, %v", step, calls, r, err)
		}
	}
}

func TestUniqueDistributionChoosesEveryKeyOnce(t *testing.T) {
	c := &config{dist: distUnique, keys: 1000, callers: 8}
	draws := make([]int, c.keys)
	for caller := range c.callers {
		choose := newChooser(c, caller)
		for range c.keys / c.callers {
			draws[choose.next()]++
		}
	}
	for key, n := range draws {
		if n != 1 {
			t.Fatalf("key %d was drawn %d times", key, n)
		}
	}
}
