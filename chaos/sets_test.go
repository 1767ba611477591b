package chaos

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/chaos/check"
	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/chaos/load"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node/cluster"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Space ids of the default spaces.
const (
	uidSpace  = 1
	convSpace = 2
)

// halfOf returns key ranges that cover about half of the keys of the given test scenario.
func halfOf(stage uint64) []*seqpb.Range {
	return []*seqpb.Range{
		{Space: uidSpace, Lo: 0, Last: stage<<20 + 99},
		{Space: convSpace, Lo: 0, Last: 1<<63 - 1},
	}
}

// setAdmin sends an admin request to each running node in turn until one succeeds.
func (f *fleet) setAdmin(call func(*rpc.AdminConn) (*seqpb.Refusal, error)) error {
	err := errors.New("no node is running")
	for _, ps := range [][]*cluster.Process{f.p.Allocs, f.p.Stores} {
		for _, p := range ps {
			if !p.Running() {
				continue
			}
			if err = setAdminAt(p.RPCAddr, call); err == nil {
				return nil
			}
		}
	}
	return err
}

func setAdminAt(addr string, call func(*rpc.AdminConn) (*seqpb.Refusal, error)) error {
	c, err := rpc.Dialer{}.Admin(addr)
	if err != nil {
		return err
	}
	defer c.Close()
	r, err := call(c)
	if err == nil && r.GetCode() != seqpb.RefusalCode_REFUSAL_NONE {
		err = fmt.Errorf("refused: %s", r.Message)
	}
	return err
}

func (f *fleet) startMove(ctx context.Context, from, to string, ranges []*seqpb.Range) (m *seqpb.MoveStatus, err error) {
	err = f.setAdmin(func(c *rpc.AdminConn) (*seqpb.Refusal, error) {
		rep, err := c.SetMove(ctx, &seqpb.SetMoveRequest{From: from, To: to, Ranges: ranges})
		m = rep.GetMove()
		return rep.GetRefusal(), err
	})
	return m, err
}

func (f *fleet) awaitMove(ctx context.Context, id uint64) (*seqpb.MoveStatus, error) {
	var last error
	for {
		var m *seqpb.MoveStatus
		last = f.setAdmin(func(c *rpc.AdminConn) (*seqpb.Refusal, error) {
			ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
			defer cancel()
			rep, err := c.SetMoves(ctx, &seqpb.SetMovesRequest{Id: id})
			if len(rep.GetMoves()) == 1 {
				m = rep.Moves[0]
			}
			return rep.GetRefusal(), err
		})
		if m != nil && (m.State == "done" || m.State == "aborted") {
			return m, nil
		}
		t := time.NewTimer(10 * time.Millisecond)
		select {
		case <-t.C:
		case <-ctx.Done():
			t.Stop()
			return nil, fmt.Errorf("move %d does not end: %v: %w", id, m, errors.Join(last, ctx.Err()))
		}
	}
}

func (f *fleet) move(t *testing.T, from, to string, ranges []*seqpb.Range) *seqpb.MoveStatus {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	m, err := f.startMove(ctx, from, to, ranges)
	must(t, err)
	m, err = f.awaitMove(ctx, m.Id)
	must(t, err)
	if m.State != "done" {
		t.Fatalf("move %d from %s to %s ended %s: %s", m.Id, from, to, m.State, m.Reason)
	}
	t.Logf("move %d %s → %s: %d keys in %d parts, %.0f keys/s, frozen p99 %.0f ms, longest %.0f ms",
		m.Id, from, to, m.Keys, m.Parts, float64(m.Keys)*1000/float64(max(1, m.EndedMs-m.StartedMs)), m.FrozenP99Ms, m.FrozenMaxMs)
	return m
}

// startSets starts a cluster of several Sets and applies the given settings to every store. In
// short mode the test runs in parallel with others, since it is mostly idle and asserts no time
// limits.
func startSets(t *testing.T, o cluster.ProcessOptions, stores map[string]string) *fleet {
	t.Helper()
	if long() == 0 {
		t.Parallel()
	}
	o.Stores, o.Allocs = 3, cmp.Or(o.Allocs, 1)
	o.Settings = func(node string) map[string]string {
		if !strings.HasPrefix(node, "s") {
			return nil
		}
		s := map[string]string{}
		maps.Copy(s, stores)
		if strings.HasPrefix(node, "s1-") {
			s["log_level"] = "debug" // logs the downtime of each chunk of migrated keys
		}
		return s
	}
	return startProcesses(t, o)
}

// frozenChunk holds the timings of one migration chunk, as logged by the directory's leader.
type frozenChunk struct {
	Move, Part, Keys, Changed                 uint64
	Total                                     float64 `json:"frozen_ms"`
	Freeze, Vacate, Compare, Commit, Activate float64
}

func (p *frozenChunk) UnmarshalJSON(b []byte) error {
	var of struct {
		Move, Part, Keys, Changed uint64
		Total                     float64 `json:"frozen_ms"`
		Freeze                    float64 `json:"freeze_ms"`
		Vacate                    float64 `json:"vacate_ms"`
		Compare                   float64 `json:"compare_ms"`
		Commit                    float64 `json:"commit_ms"`
		Activate                  float64 `json:"activate_ms"`
	}
	err := json.Unmarshal(b, &of)
	*p = frozenChunk(of)
	return err
}

// frozenChunks returns the logged timings of each chunk of migrated keys, sorted by downtime.
func (f *fleet) frozenChunks(t *testing.T) (out []frozenChunk) {
	t.Helper()
	for _, p := range f.p.StoresOf("s1") {
		logLines(t, p, "part moved", func(_ time.Time, fields []byte) {
			var part frozenChunk
			must(t, json.Unmarshal(fields, &part))
			out = append(out, part)
		})
	}
	slices.SortFunc(out, func(a, b frozenChunk) int { return cmp.Compare(a.Total, b.Total) })
	return out
}

func logChunks(t *testing.T, which string, parts []frozenChunk) {
	t.Helper()
	var sum frozenChunk
	n := len(parts)
	if n == 0 {
		return
	}
	for _, p := range parts {
		sum.Keys += p.Keys
		sum.Changed += p.Changed
		sum.Total += p.Total
		sum.Freeze += p.Freeze
		sum.Vacate += p.Vacate
		sum.Compare += p.Compare
		sum.Commit += p.Commit
		sum.Activate += p.Activate
	}
	f := float64(n)
	t.Logf("parts, %s: %d, each of %d keys with %d changed, frozen for %.1f ms: freeze %.1f, vacate %.1f, compare and seal %.1f, commit %.1f, activate %.1f",
		which, n, int(sum.Keys)/n, int(sum.Changed)/n, sum.Total/f, sum.Freeze/f, sum.Vacate/f, sum.Compare/f, sum.Commit/f, sum.Activate/f)
}

// memory returns the anonymous resident memory of the stores, in MB.
func (f *fleet) memory(t *testing.T) (of map[string]int, total int) {
	t.Helper()
	of = map[string]int{}
	for _, p := range f.p.Stores {
		b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.PID()))
		must(t, err)
		for line := range strings.Lines(string(b)) {
			var kb int
			if n, _ := fmt.Sscanf(line, "RssAnon: %d kB", &kb); n == 1 {
				of[p.ID] = kb >> 10
				total += kb >> 10
			}
		}
	}
	return of, total
}

// Migrates half of the keys to another Set and back under load. No number may be lost and no call
// may fail. Long mode uses a million keys and ten round trips.
func TestMigratingKeysToAnotherSetAndBackUnderLoadLosesNoNumbers(t *testing.T) {
	testenv.Long(t)
	f := startSets(t, cluster.ProcessOptions{LeaseTTL: productionLease, Sets: 2}, nil)
	warm, rounds := 20_000, 1
	if long() == 1 {
		warm, rounds = 1_000_000, 10
	}
	allocAll(t, f.client, warm, 1)
	c := clients{targets: f.targets(t, 4), keys: 200, rate: 100, timeout: 10 * time.Second}
	var before, after int
	h := f.underLoad(t, c, func(s *stage) {
		half := halfOf(s.no)
		for round := range rounds {
			for _, way := range [][2]string{{"s1", "s2"}, {"s2", "s1"}} {
				s.planned("migrate", way[0], func() { f.move(t, way[0], way[1], half) })
			}
			of, total := f.memory(t)
			if round == 0 {
				before = total
			}
			t.Logf("after round %d the stores have %d MB: %v", round+1, total, of)
			after = total
		}
		// Migrate once more, so that the final reads come from the other Set.
		s.planned("migrate", "s1", func() { f.move(t, "s1", "s2", half) })
	})
	lossless(t, checkHistory(t, h, check.Options{}))
	logLatencies(t, h)
	currentAll(t, f.client, warm, 1)
	allocAll(t, f.client, warm, 2)
	frozen := f.frozenChunks(t)
	n := len(frozen)
	if n == 0 {
		t.Fatal("nothing was frozen")
	}
	p50, p99, worst := frozen[n/2].Total, frozen[n*99/100].Total, frozen[n-1].Total
	logChunks(t, "the first move's", slices.DeleteFunc(slices.Clone(frozen), func(p frozenChunk) bool { return p.Move != 1 }))
	logChunks(t, "all others", slices.DeleteFunc(slices.Clone(frozen), func(p frozenChunk) bool { return p.Move == 1 }))
	logChunks(t, "slowest twentieth", frozen[n-n/20:])
	t.Logf("%d parts were frozen for p50 %.0f ms, p99 %.0f ms, longest %.0f ms; the stores had %d MB after the first round and %d MB after the last", n, p50, p99, worst, before, after)
	if limit := 100.0; long() == 1 && p99 >= limit {
		t.Errorf("a part was frozen for %.0f ms (p99), %.0f are allowed", p99, limit)
	}
	if long() == 1 && after > before*3/2 {
		t.Errorf("the stores had %d MB after the first round and %d MB after the last: at most half as much again is allowed", before, after)
	}
}

func reason(m *seqpb.MoveStatus) string {
	if m.Reason == "" {
		return ""
	}
	return ": " + m.Reason
}

func (f *fleet) leaderOf(t *testing.T, set string) *cluster.Process {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	for {
		for _, p := range f.p.StoresOf(set) {
			if !p.Running() {
				continue
			}
			id := leaderAt(ctx, p.RPCAddr)
			for _, l := range f.p.StoresOf(set) {
				if l.ID == id {
					return l
				}
			}
		}
		if ctx.Err() != nil {
			t.Fatalf("set %s has no leader", set)
		}
		pause(t, 20*time.Millisecond)
	}
}

func leaderAt(ctx context.Context, addr string) string {
	c, err := rpc.Dialer{}.Admin(addr)
	if err != nil {
		return ""
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	rep, err := c.Status(ctx, &seqpb.StatusRequest{})
	if err != nil {
		return ""
	}
	for _, set := range rep.Sets {
		for _, s := range set.Stores {
			if s.Role == "leader" {
				return s.Id
			}
		}
	}
	return ""
}

// Destroys one Set while clients keep calling both Sets. No call to the surviving Set may fail.
// Long mode also checks the latency of those calls.
func TestADestroyedSetLeavesTheOtherServing(t *testing.T) {
	testenv.Long(t)
	if long() == 0 {
		destroySet(t, 500*time.Millisecond, 2*time.Second)
		return
	}
	before, without := destroySet(t, 5*time.Second, 20*time.Second)
	if without.p99 > before.p99*3/2 {
		t.Errorf("p99 is %v with a Set destroyed, %v before: at most 1.5 times that is allowed", without.p99, before.p99)
	}
}

// destroySet returns the latency of calls for the surviving Set's keys before and after the other
// Set is destroyed.
func destroySet(t *testing.T, warmUp, span time.Duration) (before, without latency) {
	f := startSets(t, cluster.ProcessOptions{LeaseTTL: productionLease, Sets: 2}, nil)
	allocAll(t, f.client, 20_000, 1)
	f.move(t, "s1", "s2", []*seqpb.Range{{Space: uidSpace, Lo: 0, Last: 999}})
	c := clients{targets: f.targets(t, 4), keys: 200, rate: 100, timeout: 10 * time.Second}
	var refused atomic.Uint64
	h := f.underLoad(t, c, func(s *stage) {
		ctx, stop := context.WithCancel(t.Context())
		var lost sync.WaitGroup
		for i := range 8 * len(c.targets) {
			lost.Go(func() { refused.Add(callPaced(ctx, c.targets[i%len(c.targets)], i*30)) })
		}
		s.planned("warm-up", "", func() { pause(t, warmUp) })
		s.planned("before", "", func() { pause(t, span) })
		s.inject(history.Fault{Name: "destroy-set", Node: "s2", Planned: true}, func() {
			for _, p := range append(f.p.AllocsOf("s2"), f.p.StoresOf("s2")...) {
				must(t, p.Kill())
				must(t, os.RemoveAll(p.DataDir))
			}
			pause(t, span)
		})
		stop()
		lost.Wait()
	})
	lossless(t, checkHistory(t, h, check.Options{}))
	logLatencies(t, h)
	if refused.Load() == 0 {
		t.Error("no call for the destroyed Set's keys failed: it was not destroyed")
	}
	l := latencies(h)
	return l["before"], l["destroy-set"]
}

// callPaced allocates from 30 adjacent uids at a fixed rate, whether or not the calls succeed, and
// returns the number of failures.
func callPaced(ctx context.Context, target load.Target, from int) (failed uint64) {
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for n := 0; ; n++ {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return failed
		}
		cctx, cancel := context.WithTimeout(ctx, time.Second)
		if target.Alloc(cctx, load.Request{Key: fmt.Sprintf("uid/%d", from+n%30), N: 1}).Outcome != history.OK {
			failed++
		}
		cancel()
	}
}
