package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Seed 1 keeps the stores in files, seed 2 keeps them in memory, and seed 4 runs two Sets.
func TestExactSpacesHaveNoGapsUnderFaultsAndModeChanges(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, seed := range []uint64{seedLike(1), seedLike(2), seedLike(4)} {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			t.Parallel()
			opt := varied(t, seed).withExact()
			opt.Duration = 30 * time.Second
			// These two faults lose data, which causes gaps.
			delete(opt.Faults, "old-stores")
			delete(opt.Faults, "recover")
			rep := simulate(t, opt)
			checkReport(t, rep)
			t.Log(summary([]Report{rep}))
			if rep.ExactKeys != opt.ExactKeys {
				t.Errorf("%d keys were checked for 1..n, want %d", rep.ExactKeys, opt.ExactKeys)
			}
		})
	}
}

// These seeds reproduce races that occur while a space's exact (gapless) mode is switched on or
// off.
func TestSwitchingExactModeIsSafeWhenNodesSeeTheChangeLate(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, seed := range []uint64{22, 72, 236} {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			t.Parallel()
			opt := varied(t, seed).withExact()
			checkReport(t, simulate(t, opt))
		})
	}
}

func TestGuaranteesHoldWhenStoreRollbackUndoesSwitchToExactMode(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	runSeeds(t, Options{
		Faults:    Faults{"switch-space": 6, "old-stores": 1},
		ExactKeys: 2, WithID: 0.5, Duration: 60 * time.Second, GapMin: 10 * time.Millisecond, GapMax: time.Second,
	}, 2, func(t *testing.T, rep Report) {
		if rep.Faults["old-stores"] == 0 || rep.Faults["make-exact"] == 0 {
			t.Errorf("the run has no rollback or no switch: %v", rep.Faults)
		}
	})
}

func TestTogglingExactModeLosesNoNumbersAndFailsNoCalls(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	runSeeds(t, Options{
		Faults: Faults{"switch-space": 4, "restart-alloc": 1}, Lossless: true, Planned: true, Weather: network.Calm(),
		ExactKeys: 2, WithID: 0.5, Repeat: 0.5, IdleAfter: 200 * time.Millisecond, Duration: 15 * time.Second, GapMin: 10 * time.Millisecond, GapMax: time.Second,
	}, 2, func(t *testing.T, rep Report) {
		if rep.Faults["make-exact"] < 3 || rep.Faults["make-ordinary"] < 3 {
			t.Errorf("too few switches: %v", rep.Faults)
		}
	})
}

func TestSimulatorDetectsBugsInjectedIntoExactMode(t *testing.T) {
	t.Parallel()
	only := func(faults Faults) Options {
		return Options{Faults: faults, UIDs: -1, Names: -1, ExactKeys: 6, WithID: 1, Repeat: 0.3, Duration: 15 * time.Second, snapshotEvery: time.Second}
	}
	findDefects(t, []defect{
		{
			name: "the leader answers before the commit", want: "duplicate",
			bugs:    Bugs{Store: state.Bugs{AckBeforeCommit: true}},
			options: only(Faults{"isolate-leader": 1}),
		},
		{
			name: "wall clocks of two Sets age the request IDs", want: "expire early",
			bugs:    Bugs{Store: state.Bugs{AgeByWallClock: true}},
			options: Options{Sets: 2, Faults: Faults{"migrate": 1, "switch-space": 1}, ExactKeys: 6, WithID: 1, PartKeys: 1, Duration: 15 * time.Second},
		},
		{
			name: "snapshots lack the request IDs", want: "differs from another",
			bugs:    Bugs{Store: state.Bugs{SnapshotWithoutRequests: true}},
			options: only(Faults{"wipe-store": 1, "kill-leader": 1}),
		},
	})
}
