package sim

import (
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr"
	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func oneResidentSection(o *Options) { o.Sections, o.resident = 1, true }

// loseForGood loses the machine that serves the key, and returns it and its successor.
func (p *play) loseForGood() (lost, next string) {
	lost, _ = p.mustAlloc(one, 5, 5*time.Second)
	p.expectLoss(lost)
	p.crashAlloc(lost, true)
	return lost, p.other(lost)
}

func TestTakeoverSurvivesTheDeathOfEachSideAtEveryStep(t *testing.T) {
	interruptAtEveryStep(t, takeoverSteps, []side{newOwner, storeLeader}, oneResidentSection, (*play).interruptTakeover)
}

func (p *play) interruptTakeover(step handoverStep, victim side, lose bool) {
	_, next := p.loseForGood()
	reached, heal := p.dropFrom(step)
	p.must(reached.seen(5*time.Second), "the takeover has no %s", step.name)
	if lose && victim == newOwner {
		p.expectLoss(next)
	}
	p.crashAndRestart(victim, next, lose, heal)
	time.Sleep(2 * p.opt.TTL)
	p.loseOwnerOf(one)
}

// delayPage loses the key's owner, and runs f while the page with the key is on its way to the next.
func (p *play) delayPage(f func(owner string)) {
	_, next := p.loseForGood()
	read, deliver := newSignal(), newSignal()
	p.net.Hook(func(m *network.Message) network.Verdict {
		if isGrantedPage(m) {
			read.set()
			return network.Verdict{Hold: deliver.c}
		}
		return network.Verdict{Exact: true}
	})
	p.must(read.seen(5*time.Second), "no page was read")
	f(next)
	deliver.set()
	time.Sleep(100 * time.Millisecond)
	p.mustAlloc(one, 5, 5*time.Second)
}

var takeoverTraps = []trap{
	{
		name: "drop a grant that no record shows",
		want: "duplicate",
		bugs: Bugs{Store: state.Bugs{DropGrants: true}},
		tune: oneResidentSection,
		play: func(p *play) {
			p.loseForGood()
			time.Sleep(15 * time.Second)
			p.loseOwnerOf(one)
		},
	},
	{
		name: "load a key that was released after it was read",
		want: "duplicate",
		bugs: Bugs{Alloc: allocsvr.Bugs{ReviveReleasedKeys: true}},
		tune: oneResidentSection,
		play: func(p *play) {
			p.delayPage(func(owner string) {
				first := p.mustAllocAt(owner, one, 5, time.Second)
				operator, err := p.dial("c2", p.opt.Seed)
				p.must(err == nil, "%v", err)
				defer operator.Close()
				p.expectLoss(owner)
				_, err = operator.Advance(p.t.Context(), client.UID(one), first+10)
				p.must(err == nil, "%v", err)
			})
		},
	},
	{
		name: "load a key that has been in another Set since it was read",
		want: "duplicate",
		bugs: Bugs{Alloc: allocsvr.Bugs{ReviveReleasedKeys: true}},
		tune: func(o *Options) {
			twoSets(o)
			o.resident, o.TTL = true, 3*time.Second
		},
		play: func(p *play) {
			p.delayPage(func(string) {
				p.migrateAll(away)
				p.mustAllocIn(away, one, 5, time.Second)
				p.migrateAll(home)
			})
		},
	},
}

func TestTakeoverScenariosFailWithSafeguardDisabled(t *testing.T) { expectViolations(t, takeoverTraps) }
func TestTakeoverScenariosPassWithSafeguardsEnabled(t *testing.T) {
	expectNoViolations(t, takeoverTraps)
}

func TestBrokenTakeoversAmongOtherOperationsKeepAllGuarantees(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for name, opt := range map[string]Options{
		"handovers":  {Faults: Faults{"broken-handover": 6, "kill-leader": 1}},
		"migrations": {Faults: Faults{"migrate": 8}, Sets: 2, Allocs: 2, FreezeTimeout: time.Second},
		"switches":   {Faults: Faults{"switch-space": 4}},
		"advances":   {Faults: Faults{"advance": 12}},
		"restores":   {Faults: Faults{"old-stores": 3}},
	} {
		t.Run(name, func(t *testing.T) {
			opt.Faults["broken-takeover"] = 8
			opt.Duration, opt.GapMin, opt.GapMax = 30*time.Second, 50*time.Millisecond, 500*time.Millisecond
			opt.resident, opt.UIDs = true, 60
			runSeeds(t, opt, 1, nil)
		})
	}
}
