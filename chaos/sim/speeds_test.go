package sim

import (
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

const ms = time.Millisecond

func lostWrites() Options {
	return Options{Faults: Faults{"lost-writes": 1}, ExactKeys: 4, Duration: 30 * time.Second, speeds: speeds{writeMax: 4 * ms}}
}

func TestSimulatorDetectsCommitsThatCountTheLeadersUnwrittenEntries(t *testing.T) {
	t.Parallel()
	findDefects(t, []defect{{
		// The AllocSvrs notice that the stores have lost a commit. That closes the Set and ends all sessions.
		name: "acknowledgments are not held back", want: "although nothing had happened to it",
		bugs: Bugs{Store: state.Bugs{CountUnwrittenEntries: true}}, options: lostWrites(),
	}})
}

func TestGuaranteesHoldWhenLeadersLoseUnwrittenEntries(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	runSeeds(t, lostWrites(), 2, func(t *testing.T, rep Report) {
		if rep.Faults["lost-writes"] < 3 {
			t.Errorf("too few faults: %v", rep.Faults)
		}
	})
}

// With default settings, slow machines delay calls, but fail none and skip no number.
func TestSlowDisksAndDistantNodesMakeProgress(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	cloud := speeds{writeMin: 2 * ms, writeMax: 10 * ms, roundTripMin: ms, roundTripMax: 3 * ms}
	for name, c := range map[string]struct {
		speeds speeds
		fault  string
		// elections is the most elections that each fault may cause.
		elections int
	}{
		"all disks slow down":          {cloud, "slow-disks", 0},
		"a disk hangs":                 {cloud, "hung-disk", 1},
		"unequal disks, planned stops": {speeds{writeMax: 240 * ms, roundTripMax: 2 * ms}, "rolling-restart", 6},
		"slow disks, leader lost":      {speeds{writeMin: 140 * ms, writeMax: 400 * ms, roundTripMax: 2 * ms}, "kill-leader", 2},
		"distant nodes":                {speeds{writeMax: 4 * ms, roundTripMin: 140 * ms, roundTripMax: 160 * ms}, "clock-drift", 0},
		"distant nodes, leader lost":   {speeds{writeMax: 4 * ms, roundTripMin: 100 * ms, roundTripMax: 150 * ms}, "kill-leader", 3},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			opt := Options{
				Faults: Faults{c.fault: 1}, speeds: c.speeds, Weather: network.Calm(), ExactKeys: 4, Lossless: true,
				Duration: 40 * time.Second, GapMin: 8 * time.Second, GapMax: 12 * time.Second, CallTimeout: 10 * time.Second, Rate: 5,
			}
			checkSeeds(t, opt, 2, func(t *testing.T, rep Report) {
				if failed := rep.Operations - rep.Answered; failed > 0 {
					t.Errorf("%d of %d calls failed", failed, rep.Operations)
				}
				if most := 2 + c.elections*rep.Faults[c.fault]; rep.Elected > most {
					t.Errorf("%d elections for %v, want at most %d", rep.Elected, rep.Faults, most)
				}
			})
		})
	}
}

func TestGuaranteesHoldWhenLeadersCrashWithTwoCommitsInFlight(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	opt := Options{
		Faults: Faults{"kill-leader": 2, "lost-writes": 1}, speeds: speeds{writeMax: 4 * ms, roundTripMin: 20 * ms, roundTripMax: 30 * ms},
		ExactKeys: 8, Rate: 40, WithID: 0.5, Duration: 40 * time.Second, GapMin: 5 * time.Second, GapMax: 7 * time.Second,
	}
	runSeeds(t, opt, 2, func(t *testing.T, rep Report) {
		if rep.paths.overlapCrashes < 2 {
			t.Errorf("only %d leaders crashed while their commits overlapped: %v", rep.paths.overlapCrashes, rep.Faults)
		}
	})
}
