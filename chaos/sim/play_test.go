package sim

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/chaos/load"
	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// The play type runs a scripted scenario. The network is reliable, there are no random faults, and
// calls go to a chosen AllocSvr without the SDK's retries, so each step is predictable.
type play struct {
	*Cluster
	t    *testing.T
	from *network.Process
	log  *history.Log
	wg   sync.WaitGroup
}

func (c *Cluster) play(t *testing.T) *play {
	return &play{Cluster: c, t: t, from: c.net.Start("c1"), log: c.recorder.Client()}
}

// alloc requests n numbers of a uid from one AllocSvr, and records the outcome.
func (p *play) alloc(node string, uid uint64, n uint32, patience time.Duration) (first int64, err error) {
	id := p.log.Call(history.Op{Kind: history.Alloc, Key: uidKey(uid), N: n})
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	rep, err := network.SeqConn(p.net.Dial(p.from, rpcAddr(node))).Alloc(ctx, &seqpb.AllocRequest{
		Space: "uid", Uids: []uint64{uid}, Counts: []uint32{n}, TimeoutMs: uint32(patience / time.Millisecond),
	})
	a := history.Op{Outcome: history.Unknown}
	switch {
	case errors.Is(err, network.ErrRefused):
		a.Outcome, a.Err = history.Failed, "unavailable"
	case err != nil:
		a.Err = "unknown_result"
	case len(rep.Failures) > 0:
		f := rep.Failures[0]
		err = fmt.Errorf("%s: %s", f.Code, f.Message)
		if f.Code != seqpb.Code_CODE_UNKNOWN_RESULT {
			a.Outcome, a.Err = history.Failed, f.Code.String()
		}
	default:
		first = int64(rep.First[0])
		a = history.Op{Outcome: history.OK, First: first, Count: n}
		for _, d := range rep.Discontinuities {
			a.GapFrom, a.GapTo = int64(d.From), int64(d.To)
		}
	}
	p.log.Return(id, a)
	return first, err
}

func (p *play) sdkAlloc(c *client.Client, uid uint64, patience time.Duration) history.Op {
	id := p.log.Call(history.Op{Kind: history.Alloc, Key: uidKey(uid), N: 1})
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	a := load.SDK(c).Alloc(ctx, load.Request{Key: uidKey(uid), N: 1})
	p.log.Return(id, a)
	return a
}

// mustAlloc retries an allocation on all running AllocSvrs until it succeeds.
func (p *play) mustAlloc(uid uint64, n uint32, patience time.Duration) (node string, first int64) {
	p.t.Helper()
	last := errors.New("nobody is running")
	for end := time.Now().Add(patience); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		for _, node := range p.runningAllocs() {
			first, err := p.alloc(node, uid, n, 500*time.Millisecond)
			if err == nil {
				return node, first
			}
			last = err
		}
	}
	p.t.Fatalf("uid %d is not served: %v", uid, last)
	return "", 0
}

// The must method prints the event log and fails the test if a precondition of the scenario does
// not hold.
func (p *play) must(ok bool, format string, args ...any) {
	p.t.Helper()
	if !ok {
		p.events.Dump(p.t.Output())
		p.t.Fatalf(format, args...)
	}
}

// background runs f concurrently with the script. The scenario waits for f before it ends.
func (p *play) background(f func()) { p.wg.Go(f) }

// runPlay runs a scripted scenario and returns the violations found.
func runPlay(t *testing.T, seed uint64, tr trap, bugs Bugs) []string {
	t.Helper()
	logRepeatOnFailure(t, seed)
	opt := Options{Seed: seed, Bugs: bugs, Allocs: 2, Spares: -1, Weather: network.Calm(), Step: 1000}
	if tr.tune != nil {
		tr.tune(&opt)
	}
	opt = opt.withDefaults()
	var rep Report
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(opt)
		if c.ownership != nil {
			c.ownership.addKey(uidKey(one))
		}
		for _, id := range c.allMembers() {
			c.startStore(id)
		}
		for _, id := range c.firstAllocs() {
			c.startAlloc(id)
		}
		c.registerSets()
		over := make(chan struct{})
		p := c.play(t)
		if c.ownership != nil {
			p.background(func() { c.ownership.watch(over) })
		}
		tr.play(p)
		close(over)
		p.net.Hook(nil)
		p.net.HealAll()
		p.wg.Wait()
		c.stopAndCheck(&rep)
		if *dumpFlag {
			t.Logf("events of %q with %+v: %s", tr.name, bugs, c.dump())
		}
	})
	return rep.Violations
}

func (p *play) mustAllocAt(node string, uid uint64, n uint32, patience time.Duration) (first int64) {
	p.t.Helper()
	var err error
	for end := time.Now().Add(patience); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		if first, err = p.alloc(node, uid, n, 500*time.Millisecond); err == nil {
			return first
		}
	}
	p.must(false, "%s does not serve uid %d: %v", node, uid, err)
	return 0
}

func (p *play) other(node string) string {
	for _, id := range p.allocIDs() {
		if id != node {
			return id
		}
	}
	return ""
}

func (p *play) cutOff(host string, others []string) { p.Cluster.cutOff(host, others, bothWays) }

// expectLoss tells the history checker that a node's keys may skip numbers.
func (p *play) expectLoss(node string) {
	p.recorder.Fault(history.Fault{Name: "loss", Node: node, Losses: 1})()
}

func (p *play) ownerOf(sec terms.Section) (node string) {
	p.t.Helper()
	for range 500 {
		time.Sleep(10 * time.Millisecond)
		if l := p.leader(); l != "" {
			_ = p.stores[l].node.Inspect(func(_ uint64, st *state.State) {
				if ses := st.Meta.Sessions[st.Meta.Sections[sec].Owner]; ses != nil {
					node = ses.Node
				}
			})
		}
		if node != "" {
			return node
		}
	}
	p.must(false, "nobody owns section %d", sec)
	return ""
}

func (p *play) tell(node string, d *seqpb.SessionDown) {
	p.t.Helper()
	p.must(p.net.Tell(node, d), "%s has no session", node)
}
