package sim

import (
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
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

func TestLastStoreOfASetKeepsItsSessionsAfterABriefSilence(t *testing.T) {
	t.Parallel()
	scenario := trap{tune: oneSection, play: func(p *play) {
		owner, _ := p.mustAlloc(one, 5, 5*time.Second)
		leader := p.leader()
		for _, id := range p.storeIDs {
			if id != leader {
				p.removeStore(p.sets[0], id)
			}
		}
		silent, heal := p.dropFrom(handoverStep{is: func(m *network.Message) bool {
			down, _ := m.Body.(*seqpb.SessionDown)
			return m.To == owner && down.GetAck() != nil
		}})
		p.must(silent.seen(p.opt.TTL), "no heartbeat was acknowledged")
		time.Sleep(p.opt.TTL / 3) // The owner waits for a quarter of the lease.
		heal()
		for range 20 {
			time.Sleep(p.opt.TTL / 10)
			if _, err := p.alloc(owner, one, 1, p.opt.TTL/20); err != nil {
				t.Errorf("the lease was not renewed: %v", err)
				return
			}
		}
	}}
	for _, v := range runPlay(t, 1, scenario, Bugs{}) {
		t.Error(v)
	}
}

func TestSimulatorDetectsALeadershipCheckThatWaitsForARemovedStore(t *testing.T) {
	t.Parallel()
	findDefects(t, []defect{{
		name: "checks queue behind Raft's own", want: "not available",
		bugs:    Bugs{Store: state.Bugs{QueueVerifyLeader: true}},
		options: Options{Faults: Faults{"shrink-set": 1}, Duration: 45 * time.Second},
	}})
}
