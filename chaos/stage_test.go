package chaos

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/chaos/check"
	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/chaos/load"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// stage is one test scenario run under load. Its history is checked independently of other stages.
type stage struct {
	t   *testing.T
	f   *fleet
	rec *history.Recorder
	ctx context.Context // canceled when the test ends
	// Each scenario has a unique number, from which its keys are derived.
	no uint64
}

// The clients type configures the load that runs during a test scenario.
type clients struct {
	targets []load.Target
	// keys is the number of keys; 0 means 200.
	keys    int
	rate    float64
	mix     load.Mix
	timeout time.Duration
}

const calm = 300 * time.Millisecond

// stages counts the test scenarios, so that each can use new keys. The checker expects every key to
// start at 1.
var stages atomic.Uint64

// freshKeys returns a new stage number and n unused keys. Half are uids, both adjacent and distant,
// and half are names.
func freshKeys(n int) (no uint64, keys []string) {
	no = stages.Add(1)
	keys = make([]string, n)
	for i := range keys {
		switch uid := no<<20 + uint64(i); i % 4 {
		case 0:
			keys[i] = fmt.Sprintf("uid/%d", uid)
		case 1:
			keys[i] = fmt.Sprintf("uid/%d", no<<20+uint64(i)<<8)
		default:
			keys[i] = fmt.Sprintf("conv/stage_%d_%d", no, i)
		}
	}
	return no, keys
}

// underLoad runs client load on a set of new keys while the act callback runs, and returns the
// recorded history. It allocates from each key once beforehand, and reads each key's final state
// afterwards.
func (f *fleet) underLoad(t *testing.T, c clients, act func(*stage)) *history.History {
	t.Helper()
	rec := history.NewRecorder()
	no, keys := freshKeys(cmp.Or(c.keys, 200))
	for at := range slices.Chunk(keys, 500) {
		log := rec.Client()
		ids := make([]int, len(at))
		reqs := make([]load.Request, len(at))
		for i, k := range at {
			reqs[i] = load.Request{Key: k, N: 1}
			ids[i] = log.Call(history.Op{Kind: history.Alloc, Key: k, N: 1})
		}
		for i, a := range c.targets[0].AllocMany(t.Context(), reqs) {
			log.Return(ids[i], a)
			if a.Outcome != history.OK {
				t.Fatalf("warming %s: %s %s", reqs[i].Key, a.Outcome, a.Err)
			}
		}
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	done := make(chan error, 1)
	go func() {
		cfg := load.Config{Clients: len(c.targets), Keys: keys, Seed: testenv.Seed(1), Rate: c.rate, Mix: c.mix, Timeout: c.timeout}
		done <- load.Run(ctx, cfg, rec, func(i int) load.Target { return c.targets[i] })
	}()
	pause(t, calm)
	act(&stage{t: t, f: f, rec: rec, ctx: t.Context(), no: no})
	pause(t, calm)
	stop()
	must(t, <-done)
	fctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	must(t, load.Finish(fctx, rec, keys, c.targets[0]))
	return rec.History()
}

func (s *stage) inject(f history.Fault, do func()) {
	s.t.Helper()
	end := s.rec.Fault(f)
	do()
	end()
}

// The planned method runs a maintenance operation, during which no call may fail.
func (s *stage) planned(name, node string, do func()) {
	s.t.Helper()
	begin := time.Now()
	s.inject(history.Fault{Name: name, Node: node, Planned: true}, do)
	s.t.Logf("%-16s %-3s took %v", name, node, time.Since(begin).Round(time.Millisecond))
}

// lossless fails the test if any number was lost or any call did not succeed.
func lossless(t *testing.T, r *check.Report) {
	t.Helper()
	if r.NumbersLost > 0 || r.DeclaredGaps > 0 {
		t.Errorf("%d numbers lost in %d gaps, none may be", r.NumbersLost, r.DeclaredGaps)
	}
	if r.Failed+r.Unknown > 0 {
		t.Errorf("%d calls failed and %d are of unknown outcome, none may be", r.Failed, r.Unknown)
	}
}

type latency struct {
	calls         int
	p50, p99, max time.Duration
}

func (l latency) String() string {
	us := time.Microsecond
	return fmt.Sprintf("%d calls, p50 %v, p99 %v, longest %v", l.calls, l.p50.Round(10*us), l.p99.Round(10*us), l.max.Round(10*us))
}

// latencies groups call durations by the name of the fault that they overlap. The key "" holds the
// calls outside any fault.
func latencies(h *history.History) map[string]latency {
	const near = int64(200 * time.Millisecond)
	took := map[string][]time.Duration{}
	for i := range h.Ops {
		o := &h.Ops[i]
		if o.Return == 0 {
			continue
		}
		name := ""
		for _, f := range h.Faults {
			if o.Call <= f.End+near && o.Return >= f.Start {
				name = f.Name
			}
		}
		took[name] = append(took[name], time.Duration(o.Return-o.Call))
	}
	out := map[string]latency{}
	for name, all := range took {
		slices.Sort(all)
		n := len(all)
		out[name] = latency{calls: n, p50: all[n/2], p99: all[n*99/100], max: all[n-1]}
	}
	return out
}

func logLatencies(t *testing.T, h *history.History) {
	t.Helper()
	all := latencies(h)
	var names []string
	for name := range all {
		names = append(names, name)
	}
	slices.Sort(names)
	for _, name := range names {
		shown := name
		if shown == "" {
			shown = "(quiet)"
		}
		t.Logf("%-16s %v", shown, all[name])
	}
}
