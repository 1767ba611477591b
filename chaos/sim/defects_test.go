package sim

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr"
	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// A defect is a deliberate bug that the simulator must detect under random faults.
type defect struct {
	name, want string
	bugs       Bugs
	options    Options
}

var defects = []defect{
	{
		name: "clients trust any node at a member's address", want: "duplicate",
		bugs:    Bugs{AnyCluster: true},
		options: Options{Faults: Faults{"foreign-node": 1}},
	},
	{
		name: "old copies of all stores are trusted", want: "duplicate",
		bugs:    Bugs{Store: state.Bugs{TrustOldStore: true}},
		options: Options{Faults: Faults{"old-stores": 1}},
	},
	{
		name: "an old copy of an arena is resumed", want: "duplicate",
		bugs:    Bugs{Store: state.Bugs{TrustOldArena: true}},
		options: Options{Faults: Faults{"stale-arena": 1}},
	},
	{
		name: "a Set is reopened with its counters as they are", want: "duplicate",
		bugs:    Bugs{Store: state.Bugs{ForgetMargin: true}},
		options: Options{Faults: Faults{"old-stores": 1}},
	},
}

func TestSimulatorDetectsStaleReadsAndWrongCounts(t *testing.T) {
	t.Parallel()
	findDefects(t, []defect{
		{
			name: "late replies confirm a leader", want: "stale read",
			bugs:    Bugs{Store: state.Bugs{CountLateReplies: true}},
			options: Options{Faults: Faults{"late-replies": 1}, Duration: 30 * time.Second},
		},
		{
			name: "a loss is no gap until it is recorded", want: "wrong diff",
			bugs:    Bugs{Store: state.Bugs{HidePendingLoss: true}},
			options: Options{Faults: Faults{"lose-allocs": 1}, Step: 1000, Duration: 30 * time.Second},
		},
		{
			name: "an owner never forgets where a key's gaps end", want: "diff misses a gap",
			bugs:    Bugs{Alloc: allocsvr.Bugs{Arena: arena.Bugs{KeepGapEnds: true}}},
			options: Options{Faults: Faults{"advance": 1}, Duration: 30 * time.Second},
		},
	})
}

func recoveries(t *testing.T) Options {
	return onFiles(t, Options{Faults: Faults{"recover": 1}, UIDs: -1, Names: -1, ExactKeys: 4, WithID: 1, Duration: 40 * time.Second})
}

func TestSimulatorDetectsReturnToStoresThatMissedARecovery(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for seed := uint64(1); seed <= defectSeeds; seed++ {
		opt := recoveries(t)
		opt.Seed, opt.Bugs.Alloc.ForgetRecoveries, opt.Weather = seed, true, network.Calm()
		if rep := simulate(t, opt); slices.ContainsFunc(rep.Violations, func(v string) bool { return strings.Contains(v, "reorder") || strings.Contains(v, "duplicate") }) {
			return
		}
	}
	t.Errorf("nothing was noticed in %d runs", defectSeeds)
}

func TestGuaranteesHoldWithLateRepliesAndRecoveries(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for fault, opt := range map[string]Options{
		"late-replies": {Faults: Faults{"late-replies": 1}, ExactKeys: 2, Duration: 30 * time.Second},
		"recover":      recoveries(t),
	} {
		t.Run(fault, func(t *testing.T) {
			runSeeds(t, opt, 1, func(t *testing.T, rep Report) {
				if rep.Faults[fault] == 0 {
					t.Errorf("the run has no such fault: %v", rep.Faults)
				}
			})
		})
	}
}

// disasterTraps are scripted scenarios in which several machines fail with precise timing.
var disasterTraps = []trap{
	{
		// The lease duration is shortened while an AllocSvr is partitioned, and then the leader
		// crashes. The AllocSvr still holds its old, longer lease. The new leader must wait for
		// that lease to expire before it reassigns the keys.
		name: "count with the shorter lease at once",
		want: "reorder",
		bugs: Bugs{Store: state.Bugs{ForgetLongLease: true}},
		tune: func(o *Options) { o.Sections, o.TTL = 1, 6*time.Second },
		play: func(p *play) {
			node, _ := p.mustAlloc(one, 5, 10*time.Second)
			p.expectLoss(node)
			p.cutOff(node, p.storeIDs)
			rep, err := network.Call(context.Background(), p.net.Dial(p.from, rpcAddr(p.leader())), "SetLease", seqpb.Admin.SetLease, &seqpb.SetLeaseRequest{TtlMs: 1500})
			p.must(err == nil && !refused(rep.Refusal), "%v %v", rep, err)
			p.crashStore(p.leader(), false)
			p.mustAllocAt(p.other(node), one, 5, 20*time.Second)
			_, _ = p.alloc(node, one, 1, 100*time.Millisecond)
		},
	},
	{
		// A majority starts with empty disks while the only store with the data is down.
		name: "found a Set anew beside the old one",
		want: "duplicate",
		bugs: Bugs{Store: state.Bugs{BootstrapAlone: true}},
		tune: oneSection,
		play: func(p *play) {
			node, _ := p.mustAlloc(one, 5, 10*time.Second)
			p.expectLoss(node)
			for _, id := range p.runningAllocs() {
				p.crashAlloc(id, true)
			}
			whole, wiped := p.storeIDs[0], p.storeIDs[1:]
			p.crashStore(whole, false)
			last := p.restartOn(wiped, p.emptyDrives(wiped), false)
			p.startAlloc(node)
			p.tryAlloc(node, one, 5*time.Second)
			p.crashAlloc(node, true)
			p.restartOn(wiped, last, false)
			p.startStore(whole)
			p.startAlloc(node)
			p.tryAlloc(node, one, 10*time.Second)
		},
	},
	{
		// Each store lists only itself as a peer, which creates three Sets with the same name.
		name: "believe a single store",
		want: "duplicate",
		bugs: Bugs{AskOneStore: true},
		tune: func(o *Options) { o.Sections, o.Allocs, o.Spares = 1, -1, 2 },
		play: func(p *play) {
			p.restartOn(p.storeIDs, p.emptyDrives(p.storeIDs), true)
			time.Sleep(2 * time.Second)
			for _, node := range p.allocIDs() {
				p.startAlloc(node)
				p.tryAlloc(node, one, 3*time.Second)
				p.crashAlloc(node, true)
			}
			p.restartOn(p.storeIDs, p.emptyDrives(p.storeIDs), false)
			time.Sleep(5 * time.Second)
		},
	},
}

func (p *play) tryAlloc(node string, uid uint64, patience time.Duration) {
	for end := time.Now().Add(patience); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		if _, err := p.alloc(node, uid, 5, 500*time.Millisecond); err == nil {
			return
		}
	}
}

func TestMultiMachineFailureScenariosFailWithSafeguardDisabled(t *testing.T) {
	t.Parallel()
	expectViolations(t, disasterTraps)
}
func TestMultiMachineFailureScenariosPassWithSafeguardsEnabled(t *testing.T) {
	t.Parallel()
	expectNoViolations(t, disasterTraps)
}

// defectSeeds is how many seeds are tried, since timing decides whether a defect causes a
// violation.
const defectSeeds = 8

func TestSimulatorDetectsDuplicateNumbersCausedByInjectedBugs(t *testing.T) {
	t.Parallel()
	findDefects(t, defects)
}

func findDefects(t *testing.T, defects []defect) {
	t.Helper()
	testenv.Long(t)
	for _, d := range defects {
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()
			for seed := uint64(1); seed <= defectSeeds; seed++ {
				opt := d.options
				opt.Seed, opt.Bugs, opt.Weather = seed, d.bugs, network.Calm()
				rep := simulate(t, opt)
				if slices.ContainsFunc(rep.Violations, func(v string) bool { return strings.Contains(v, d.want) }) {
					t.Logf("caught with seed %d: %q", seed, rep.Violations[0])
					return
				}
				t.Logf("seed %d: no %s among %q", seed, d.want, rep.Violations)
			}
			t.Errorf("nothing was noticed in %d runs", defectSeeds)
		})
	}
}
