package sim

import (
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// Ranges migrate between two Sets while processes of both crash and leaders change. No number may
// be lost.
func TestMigrationsLoseNoNumbersAcrossCrashes(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	w := network.Rough()
	w.Loss, w.Duplicate = 0.01, 0.05
	runSeeds(t, Options{
		Sets: 2, Faults: withMoves(LosslessFaults()), Lossless: true, Weather: w, IdleAfter: 200 * time.Millisecond,
		Duration: 40 * time.Second, Allocs: 2, FreezeTimeout: time.Second,
	}, 2, func(t *testing.T, rep Report) {
		if rep.Failovers < 4 || rep.Moves < 3 {
			t.Errorf("only %d failovers and %d moves", rep.Failovers, rep.Moves)
		}
	})
}

// Migrations run together with other planned operations, so no call may fail.
func TestMigrationsFailNoCalls(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	runSeeds(t, Options{
		Sets: 2, Faults: Faults{"migrate": 8, "drain": 1, "restart-alloc": 1}, Lossless: true, Planned: true, Weather: network.Calm(),
		GapMin: 500 * time.Millisecond, GapMax: 2 * time.Second, Duration: 30 * time.Second, Allocs: 2,
	}, 2, func(t *testing.T, rep Report) {
		if rep.Moves < 8 {
			t.Errorf("only %d moves", rep.Moves)
		}
	})
}
