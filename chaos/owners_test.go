package chaos

import (
	"fmt"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/chaos/check"
	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/chaos/load"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/cluster"
)

// Runs each kind of owner failure, and a leader failure, against one cluster.
func TestNumbersStayUniqueAndOrderedWhenAllocSvrsFail(t *testing.T) {
	testenv.Long(t)
	f := startProcesses(t, cluster.ProcessOptions{LeaseTTL: productionLease, Stores: 3, Allocs: 3})
	// Use few keys, so that each is called often and its downtime is measured precisely.
	c := clients{targets: f.targets(t, 8), keys: 30, rate: 150, timeout: 10 * time.Second}
	t.Run("a killed process goes on where it was", func(t *testing.T) { killAndRestart(t, f, c) })
	t.Run("a lost machine costs a step a key at most", func(t *testing.T) { loseMachines(t, f, c) })
	if long() == 0 {
		return
	}
	t.Run("a lost leader fails no call on warm keys", func(t *testing.T) { loseTheLeader(t, f, c) })
	t.Run("a process that slept over its lease issues nothing old", func(t *testing.T) { pausePastLease(t, f, c) })
}

func during(times int, act func(i int)) {
	begin := time.Now()
	for i := 0; i < times || long() == 1 && time.Since(begin) < time.Minute; i++ {
		act(i)
	}
}

func unserved(t *testing.T, r *check.Report, name string) time.Duration {
	t.Helper()
	return time.Duration(r.MaxUnavailableMS[name]) * time.Millisecond
}

// killAndRestart kills and restarts AllocSvrs, and checks the median downtime against a limit. The
// limit is extended if a busy test machine makes processes slow to start.
func killAndRestart(t *testing.T, f *fleet, c clients) {
	const limit, programStart = 300 * time.Millisecond, 100 * time.Millisecond
	var starts []time.Duration
	kills := 0
	h := f.underLoad(t, c, func(s *stage) {
		during(5, func(i int) {
			node := f.Allocs()[i%len(f.Allocs())]
			begin := time.Now()
			s.inject(history.Fault{Name: killNo(i), Node: node}, func() {
				must(t, f.Kill(node))
				must(t, f.Start(s.ctx, node))
			})
			kills++
			t.Logf("%s was killed and is ready again after %v", node, time.Since(begin).Round(time.Millisecond))
			pause(t, time.Second)
			begin = time.Now()
			must(t, exec.Command(testenv.Binary(t, "allocsvr"), "--version").Run())
			starts = append(starts, time.Since(begin))
		})
	})
	r := checkHistory(t, h, check.Options{})
	if r.NumbersLost > 0 || r.DeclaredGaps > 0 {
		t.Fatalf("%d numbers lost in %d gaps, though the arenas were there", r.NumbersLost, r.DeclaredGaps)
	}
	var times []time.Duration
	for i := range kills {
		times = append(times, unserved(t, r, killNo(i)))
	}
	slices.Sort(times)
	slices.Sort(starts)
	median, start := times[kills/2], starts[len(starts)/2]
	t.Logf("%d kills: a key went unserved for %v (median; %v to %v); a program that does nothing takes %v",
		kills, median, times[0], times[kills-1], start.Round(time.Millisecond))
	if median < limit || long() == 0 && median < limit+max(0, start-programStart) {
		return
	}
	t.Errorf("a key goes unserved for %v (median) when its owner is killed and restarted, %v are allowed", median, limit)
}

// killNo gives each kill a distinct fault name, so that the checker reports its downtime
// separately.
func killNo(i int) string { return fmt.Sprintf("kill-alloc %d", i+1) }

func loseMachines(t *testing.T, f *fleet, c clients) {
	limit := f.LeaseTTL() + 500*time.Millisecond
	h := f.underLoad(t, c, func(s *stage) {
		during(1, func(i int) {
			// Pick a different node each time, because the leader temporarily assigns no
			// sections to a node that fails repeatedly.
			node := f.Allocs()[i%len(f.Allocs())]
			s.inject(history.Fault{Name: "lose-alloc", Node: node, Losses: 1}, func() {
				must(t, f.Kill(node))
				must(t, f.LoseMemory(node))
				pause(t, f.LeaseTTL()+time.Second)
			})
			must(t, f.Start(s.ctx, node))
			must(t, f.p.WaitReady(s.ctx))
			pause(t, time.Second)
		})
	})
	// Each machine loss may skip at most one reservation step per key. The gap must be both
	// reported to a client and recorded by the stores.
	r := checkHistory(t, h, check.Options{Settle: time.Second})
	checkGapsRecorded(t, h)
	if r.DeclaredGaps == 0 {
		t.Error("no key was lost with the machine: the test shows nothing")
	}
	worst := unserved(t, r, "lose-alloc")
	t.Logf("a key went unserved for %v", worst)
	if worst > limit {
		t.Errorf("a key goes unserved for %v when its owner's machine is lost, %v are allowed", worst, limit)
	}
}

// checkGapsRecorded checks that the stores recorded every gap that was reported to a client. The
// stores may merge gaps, so a larger recorded gap also counts.
func checkGapsRecorded(t *testing.T, h *history.History) {
	t.Helper()
	declared := 0
	for i := range h.Ops {
		o := &h.Ops[i]
		if o.GapTo == 0 {
			continue
		}
		declared++
		if !slices.ContainsFunc(h.Gaps, func(g history.Gap) bool {
			return g.Key == o.Key && g.From <= o.GapFrom && o.GapTo <= g.To
		}) {
			t.Errorf("declared to a client, but not in the gap list: %s: %d..%d", o.Key, o.GapFrom, o.GapTo)
		}
	}
	t.Logf("%d gaps declared in answers, %d entries in the gap list", declared, len(h.Gaps))
}

func pausePastLease(t *testing.T, f *fleet, c clients) {
	h := f.underLoad(t, c, func(s *stage) {
		during(1, func(i int) {
			node := f.Allocs()[(i+1)%len(f.Allocs())]
			s.inject(history.Fault{Name: "pause-alloc", Node: node, Losses: 1}, func() {
				must(t, f.Pause(node))
				pause(t, 3*f.LeaseTTL())
				must(t, f.Continue(node))
			})
			pause(t, time.Second)
		})
	})
	checkHistory(t, h, check.Options{Settle: time.Second})
	checkGapsRecorded(t, h)
	must(t, f.p.WaitReady(t.Context()))
}

func loseTheLeader(t *testing.T, f *fleet, c clients) {
	// Allocate single numbers, slowly enough that no key exhausts its reserved range.
	c.mix = load.Mix{Alloc: 9, AllocMany: 1, Current: 2}
	h := f.underLoad(t, c, func(s *stage) {
		during(1, func(int) {
			leader, err := f.Leader(s.ctx)
			must(t, err)
			s.inject(history.Fault{Name: "kill-leader", Node: leader, Planned: true}, func() {
				must(t, f.Kill(leader))
				pause(t, f.LeaseTTL()+time.Second)
			})
			must(t, f.Start(s.ctx, leader))
			pause(t, time.Second)
		})
	})
	lossless(t, checkHistory(t, h, check.Options{}))
	logLatencies(t, h)
}
