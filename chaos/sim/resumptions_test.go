package sim

import (
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// Each start takes two leases. The history checker allows a gap only if the node loses its machine.
func TestResumptionSurvivesTheDeathOfEachSideAtEveryStep(t *testing.T) {
	interruptAtEveryStep(t, resumptionSteps, []side{oldOwner, storeLeader}, oneSection, (*play).interruptResumption)
}

func (p *play) interruptResumption(step handoverStep, victim side, lose bool) {
	node, _ := p.mustAlloc(one, 5, 5*time.Second)
	p.crashAlloc(node, false)
	slow, deliver := 2*p.opt.TTL, make(chan struct{})
	reached := p.resumeUntil(node, step, slow, deliver, func() bool {
		if victim == storeLeader {
			p.crashAndRestart(victim, "", lose, func() {})
		}
		return victim != storeLeader
	})
	p.must(reached, "the resumption has no %s", step.name)
	if victim != storeLeader {
		if lose {
			p.expectLoss(node)
			p.replaceArena(node, nil, true)
		}
		p.startAllocSlowly(node, slow, nil)
	}
	p.mustAlloc(one, 5, 10*time.Second)
	close(deliver)
	time.Sleep(2 * p.opt.TTL)
	p.mustAlloc(one, 5, 10*time.Second)
}

func TestBrokenResumptionsAmongOtherFaultsKeepAllGuarantees(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	runSeeds(t, Options{
		Faults:   Faults{"broken-resumption": 8, "kill-leader": 2, "drain": 2, "stale-arena": 1, "flipped-bit": 1},
		Duration: 30 * time.Second, GapMin: 50 * time.Millisecond, GapMax: 500 * time.Millisecond,
	}, 1, nil)
}
