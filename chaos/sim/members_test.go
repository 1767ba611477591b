package sim

import (
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func TestGuaranteesHoldWhileSetsShrinkAndClientsPause(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	opt := Options{Faults: Faults{"shrink-set": 1, "pause-client": 1}, ExactKeys: 2, Duration: 30 * time.Second}
	runSeeds(t, opt, 2, func(t *testing.T, rep Report) {
		if rep.Faults["shrink-set"] == 0 || rep.Faults["pause-client"] == 0 {
			t.Errorf("the run lacks a fault: %v", rep.Faults)
		}
	})
}

func TestSimulatorDetectsALeadershipCheckThatWaitsForARemovedStore(t *testing.T) {
	t.Parallel()
	findDefects(t, []defect{{
		name: "checks queue behind Raft's own", want: "not available",
		bugs:    Bugs{Store: state.Bugs{QueueVerifyLeader: true}},
		options: Options{Faults: Faults{"shrink-set": 1}, Duration: 45 * time.Second},
	}})
}
