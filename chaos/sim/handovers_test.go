package sim

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr"
	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/chaos/load"
	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// dropFrom loses the message of a step, and every later one of that kind until the returned function is
// called. A message of a session is delayed instead, because a stream loses none.
func (p *play) dropFrom(step handoverStep) (reached *signal, heal func()) {
	reached, healed := newSignal(), newSignal()
	p.net.Hook(func(m *network.Message) network.Verdict {
		if !step.is(m) {
			return network.Verdict{Exact: true}
		}
		reached.set()
		if _, streamed := m.Body.(*seqpb.SessionDown); streamed {
			return network.Verdict{Hold: healed.c}
		}
		return network.Verdict{Drop: true}
	})
	return reached, func() {
		p.net.Hook(nil)
		healed.set()
	}
}

// interruptAtEveryStep plays script for each step and victim, once with a crash and once with the loss
// of the machine.
func interruptAtEveryStep(t *testing.T, steps []handoverStep, victims []side, tune func(*Options), script func(*play, handoverStep, side, bool)) {
	testenv.Slow(t)
	t.Parallel()
	for _, step := range steps {
		for _, victim := range victims {
			for _, lose := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s/%s/lost=%v", step.name, victim, lose), func(t *testing.T) {
					t.Parallel()
					scenario := trap{tune: tune, play: func(p *play) { script(p, step, victim, lose) }}
					for _, v := range runPlay(t, 1, scenario, Bugs{}) {
						t.Error(v)
					}
				})
			}
		}
	}
}

// crashAndRestart crashes the stores' leader if that is the victim, and otherwise the AllocSvr node. It
// calls heal while the victim is down.
func (p *play) crashAndRestart(victim side, node string, lose bool, heal func()) {
	if victim == storeLeader {
		leader := p.leader()
		p.crashStore(leader, lose)
		heal()
		p.startStore(leader)
		return
	}
	p.crashAlloc(node, lose)
	heal()
	p.startAlloc(node)
}

// The history checker allows a gap only if the holder of the reservations loses its machine.
func TestHandoverSurvivesTheDeathOfEachSideAtEveryStep(t *testing.T) {
	interruptAtEveryStep(t, handoverSteps, []side{oldOwner, newOwner, storeLeader}, oneSection, (*play).interruptHandover)
}

func (p *play) interruptHandover(step handoverStep, victim side, lose bool) {
	from, _ := p.mustAlloc(one, 5, 5*time.Second)
	time.Sleep(time.Second) // The other node joins.
	reached, heal := p.dropFrom(step)
	p.background(func() { p.drain(from, nil) })
	p.must(reached.seen(5*time.Second), "the handover has no %s", step.name)

	node := map[side]string{oldOwner: from, newOwner: p.other(from)}[victim]
	if lose && victim != storeLeader && victim == step.holder {
		p.expectLoss(node)
	}
	p.crashAndRestart(victim, node, lose, heal)
	time.Sleep(3 * p.opt.TTL)
	p.mustAllocAt(p.other(from), one, 5, 15*time.Second)
}

// The planned owner has the request IDs, but is the last to find the new leader, which knows no plan.
func TestHandoverKeepsRequestIDsAcrossAChangeOfLeader(t *testing.T) {
	t.Parallel()
	scenario := trap{tune: func(o *Options) { o.Sections, o.Allocs = 1, 3 }, play: func(p *play) {
		from := p.ownerOf(0)
		time.Sleep(time.Second) // The other nodes join.
		caller, err := p.dial("c2", p.opt.Seed)
		p.must(err == nil, "%v", err)
		defer caller.Close()
		id := history.RequestID{1}
		alloc := func() int64 {
			call := p.log.Call(history.Op{Kind: history.Alloc, Key: uidKey(one), N: 1, Request: id})
			answer := load.SDK(caller).Alloc(p.t.Context(), load.Request{Key: uidKey(one), N: 1, ID: id})
			p.must(answer.Outcome == history.OK, "%+v", answer)
			p.log.Return(call, answer)
			return answer.First
		}
		first := alloc()

		var planned atomic.Value
		leader, released, found := p.leader(), newSignal(), newSignal()
		p.net.Hook(func(m *network.Message) network.Verdict {
			up, _ := m.Body.(*seqpb.SessionUp)
			switch {
			case m.Method == "TakeWindow" && !m.Reply:
				planned.Store(m.To)
			case m.To == leader && requestWith(state.OpRelease)(m):
				released.set()
				return network.Verdict{Drop: true}
			case up.GetHello() != nil && planned.Load() == m.From:
				return network.Verdict{Hold: found.c}
			case replyTo(state.OpRelease)(m):
				time.AfterFunc(100*time.Millisecond, found.set)
			}
			return network.Verdict{Exact: true}
		})
		p.background(func() { p.stopAlloc(from) })
		p.must(released.seen(5*time.Second), "the section was not released")
		p.stopStore(leader)
		p.must(found.seen(5*time.Second), "the release was not repeated")
		if again := alloc(); again != first {
			t.Errorf("the retry got %d, want %d", again, first)
		}
	}}
	for _, v := range runPlay(t, 1, scenario, Bugs{}) {
		t.Error(v)
	}
}

func TestLateCopyOfAnyRequestOfAHandoverChangesNothing(t *testing.T) {
	t.Parallel()
	late := trap{tune: oneSection, play: func(p *play) {
		from, _ := p.mustAlloc(one, 5, 5*time.Second)
		again := newSignal()
		p.net.Hook(func(m *network.Message) network.Verdict {
			if !m.Reply && !m.Copy && batchOf(m) != nil {
				return network.Verdict{Again: again.c}
			}
			return network.Verdict{Exact: true}
		})
		for _, node := range []string{from, p.other(from), from} {
			p.drain(node, nil)
			p.mustAllocAt(p.other(node), one, 5, 5*time.Second)
			p.undrain(node)
		}
		again.set()
		time.Sleep(time.Second)
		p.mustAlloc(one, 5, 5*time.Second)
	}}
	for _, v := range runPlay(t, 1, late, Bugs{}) {
		t.Error(v)
	}
}

// loseOwnerOf loses the machine that serves a key. The next owner then continues from the stores' record.
func (p *play) loseOwnerOf(uid uint64) {
	node, _ := p.mustAlloc(uid, 5, 10*time.Second)
	p.expectLoss(node)
	p.crashAlloc(node, true)
	p.startAlloc(node)
	p.mustAlloc(uid, 5, 15*time.Second)
}

var parcelTraps = []trap{
	{
		name: "declare no gap for inherited reservations",
		want: "duplicate",
		bugs: Bugs{Store: state.Bugs{ForgetInheritance: true}},
		tune: oneSection,
		play: func(p *play) {
			from, _ := p.mustAlloc(one, 5, 5*time.Second)
			p.drain(from, nil)
			p.loseOwnerOf(one)
		},
	},
	{
		// The stores release an idle key, and its section is packed before their reply arrives.
		name: "reopen a key whose release has begun",
		want: "duplicate",
		bugs: Bugs{Alloc: allocsvr.Bugs{ReopenPackedKeys: true}},
		tune: shortIdle,
		play: func(p *play) {
			from, _ := p.mustAlloc(one, 5, 5*time.Second)
			released, heal := p.dropFrom(handoverStep{is: replyTo(state.OpReleaseKey)})
			p.must(released.seen(5*time.Second), "the key was not released")
			p.drain(from, nil)
			heal()
			p.loseOwnerOf(one)
		},
	},
	{
		name: "migrate a key that is in a parcel",
		want: "duplicate",
		bugs: Bugs{Store: state.Bugs{PackFrozenKeys: true}},
		tune: twoSets,
		play: func(p *play) {
			p.mustAllocIn(home, one, 5, 5*time.Second)
			for _, node := range p.runningOf(p.setNamed(home)) {
				p.stopAlloc(node)
			}
			p.migrateAll(away)
			p.mustAllocIn(away, one, 5, 5*time.Second)
		},
	},
	{
		// A migration takes a key out of a parcel that the new owner has already fetched, and is aborted.
		name: "accept a parcel that has changed",
		want: "duplicate",
		bugs: Bugs{Store: state.Bugs{AcceptOutdatedParcel: true}},
		tune: oneSection,
		play: func(p *play) {
			from, _ := p.mustAlloc(one, 5, 5*time.Second)
			fetched, accept := newSignal(), newSignal()
			p.net.Hook(func(m *network.Message) network.Verdict {
				if requestWith(state.OpAccept)(m) {
					fetched.set()
					return network.Verdict{Hold: accept.c}
				}
				// The new owner must not learn of the migration.
				return network.Verdict{Exact: true, Drop: directiveWith(isFrozen)(m)}
			})
			p.drain(from, nil)
			p.must(fetched.seen(5*time.Second), "the parcel was not fetched")
			const move, part = sets.MoveID(1), sets.Part(1)
			p.must(p.forge(home, state.Freeze{Move: move, Part: part, Range: uids(), To: away}), "not frozen")
			p.must(p.forge(home, state.Thaw{Move: move, Part: part}), "not thawed")
			accept.set()
			p.loseOwnerOf(one)
		},
	},
}

func isFrozen(d *seqpb.Directive) bool { return len(d.Frozen) > 0 }

func TestParcelScenariosFailWithSafeguardDisabled(t *testing.T) { expectViolations(t, parcelTraps) }
func TestParcelScenariosPassWithSafeguardsEnabled(t *testing.T) { expectNoViolations(t, parcelTraps) }

func TestBrokenHandoversAmongOtherOperationsKeepAllGuarantees(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for name, opt := range map[string]Options{
		"crashes skip nothing": {Faults: Faults{"restart-alloc": 2, "kill-leader": 1}, Lossless: true, IdleAfter: 200 * time.Millisecond},
		"migrations":           {Faults: Faults{"migrate": 8, "restart-alloc": 2}, Sets: 2, Allocs: 2, FreezeTimeout: time.Second, resident: true},
		"switches":             {Faults: Faults{"switch-space": 4, "restart-alloc": 2}, resident: true},
		"advances":             {Faults: Faults{"advance": 12, "restart-alloc": 2}},
		"restores":             {Faults: Faults{"old-stores": 1, "restart-alloc": 2}, resident: true},
	} {
		t.Run(name, func(t *testing.T) {
			opt.Faults["broken-handover"] = 8
			opt.Duration, opt.GapMin, opt.GapMax = 30*time.Second, 50*time.Millisecond, 500*time.Millisecond
			runSeeds(t, opt, 2, nil)
		})
	}
}

func TestDiffOfAResidentKeyIsExactAfterAHandoverButNotAfterAMachineLoss(t *testing.T) {
	t.Parallel()
	scenario := trap{tune: oneResidentSection, play: func(p *play) {
		from, _ := p.mustAlloc(one, 5, 5*time.Second)
		reader, err := p.dial("c2", p.opt.Seed)
		p.must(err == nil, "%v", err)
		defer reader.Close()
		diffAfterTwo := func() client.Difference {
			time.Sleep(time.Minute)
			diffs, err := reader.Diff(p.t.Context(), []client.Mark{{Key: client.UID(one), Last: 2}})
			p.must(err == nil, "%v", err)
			return diffs[0]
		}
		p.drain(from, nil)
		if d := diffAfterTwo(); !d.Exact() || d.Missing != 3 {
			t.Errorf("after the handover: %+v", d)
		}
		p.expectLoss(p.other(from))
		p.crashAlloc(p.other(from), true)
		p.undrain(from)
		if d := diffAfterTwo(); d.Exact() || d.InHoles != d.Missing {
			t.Errorf("after the loss: %+v", d)
		}
	}}
	for _, v := range runPlay(t, 1, scenario, Bugs{}) {
		t.Error(v)
	}
}
