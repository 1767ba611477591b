package storesvr

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// delayedPipeline delivers each reply a round trip after the follower has sent it.
type delayedPipeline struct {
	raft.AppendPipeline
	replies chan raft.AppendFuture
	close   context.CancelFunc
}

func delayPipeline(inner raft.AppendPipeline, roundTrip time.Duration) raft.AppendPipeline {
	type timedReply struct {
		raft.AppendFuture
		due time.Time
	}
	ctx, cancel := context.WithCancel(context.Background())
	p, travelling := &delayedPipeline{inner, make(chan raft.AppendFuture), cancel}, make(chan timedReply, 1<<12)
	go func() {
		defer close(travelling)
		for {
			select {
			case reply := <-inner.Consumer():
				travelling <- timedReply{reply, time.Now().Add(roundTrip)}
			case <-ctx.Done():
				return
			}
		}
	}()
	go func() {
		for reply := range travelling {
			notify.Pause(ctx, time.Until(reply.due))
			select {
			case p.replies <- reply.AppendFuture:
			case <-ctx.Done():
			}
		}
	}()
	return p
}

func (p *delayedPipeline) Consumer() <-chan raft.AppendFuture { return p.replies }

func (p *delayedPipeline) Close() error {
	p.close()
	return p.AppendPipeline.Close()
}

// traffic sends an AllocSvr's empty batches to one store on a schedule, without waiting for their outcomes.
type traffic struct {
	t    *testing.T
	stop func()
	// sent counts the batches, and answered those that have an outcome.
	sent, answered, committed atomic.Int64
	// waited is the total time of the committed batches.
	waited atomic.Int64
}

func (a *alloc) sendTraffic(n *Node) *traffic {
	a.mu.Lock()
	session, incarnation, cluster := terms.SessionID(a.welcome.Session), terms.Incarnation(a.welcome.Incarnation), a.welcome.ClusterId
	a.mu.Unlock()
	pass := n.passOf(session, "")
	ctx, cancel := context.WithCancel(context.Background())
	var sending sync.WaitGroup
	tr := &traffic{t: a.t, stop: func() { cancel(); sending.Wait() }}
	var lastCommitted atomic.Int64
	sending.Go(func() {
		for notify.Pause(ctx, 700*time.Microsecond) {
			a.mu.Lock()
			a.seq++
			b := state.Batch{Session: session, Incarnation: incarnation, Seq: a.seq}
			a.mu.Unlock()
			order, began := tr.sent.Add(1), time.Now()
			n.leader.StartExecute(&seqpb.ExecuteRequest{ClusterId: cluster, Pass: pass, Batch: codec.EncodeCommand(nil, b)}, func(rep *seqpb.ExecuteReply, err error) {
				tr.answered.Add(1)
				if err != nil || rep.Refusal != nil {
					return
				}
				if last := lastCommitted.Swap(order); last >= order {
					a.t.Errorf("batch %d was answered after batch %d", order, last)
				}
				tr.committed.Add(1)
				tr.waited.Add(int64(time.Since(began)))
			})
		}
	})
	return tr
}

// meanWait returns how long the batches of the next second take.
func (tr *traffic) meanWait() time.Duration {
	committed, waited := tr.committed.Load(), tr.waited.Load()
	time.Sleep(time.Second)
	return time.Duration((tr.waited.Load() - waited) / (tr.committed.Load() - committed))
}

// end checks that each batch has had one outcome, and that none has overtaken another.
func (tr *traffic) end(n *Node) {
	tr.stop()
	testenv.Eventually(tr.t, time.Minute, "one outcome for each batch", func() bool { return tr.answered.Load() == tr.sent.Load() })
	if overtaken := n.leader.Counts().RefusedBatches[state.RefusedOldBatch].Load(); overtaken > 0 {
		tr.t.Errorf("%d batches were overtaken", overtaken)
	}
}

const distance = 4 * time.Millisecond

// withOverlap plays while the leader has two commits in flight.
func withOverlap(t *testing.T, play func(t *testing.T, g *group, disks map[string]*slowDisk, tr *traffic)) {
	atDistance(t, distance, func(t *testing.T, g *group, disks map[string]*slowDisk) {
		setAll(disks, distance/4)
		lead := g.leader()
		tr := g.owner("a1").sendTraffic(lead)
		defer tr.stop()
		testenv.Eventually(t, 3*time.Second, "overlap", lead.CommitsOverlap)
		time.Sleep(100 * time.Millisecond)
		play(t, g, disks, tr)
		tr.end(lead)
	})
}

func TestCommitsOverlapOnlyWhileTheDisksAreNoSlowerThanTheNetwork(t *testing.T) {
	testenv.Slow(t)
	withOverlap(t, func(t *testing.T, g *group, disks map[string]*slowDisk, tr *traffic) {
		lead := g.leader()
		const commit = distance + distance/4
		// A serial batch waits for half of the running commit and for its own.
		if wait := tr.meanWait(); wait > commit*135/100 {
			t.Errorf("a batch takes %v, and a commit %v", wait, commit)
		}
		first, second := g.followers()
		disks[first].set(2 * distance)
		disks[second].set(2 * distance)
		testenv.Eventually(t, 4*time.Second, "serial commits", func() bool { return !lead.CommitsOverlap() })
		setAll(disks, distance/4)
		if wait := tr.meanWait(); wait < commit*140/100 {
			t.Errorf("a serial batch takes only %v, and a commit %v", wait, commit)
		}
		if took := testenv.Eventually(t, time.Minute, "overlap", lead.CommitsOverlap); took < 55*time.Second {
			t.Errorf("commits overlapped again after %v", took)
		}
		time.Sleep(100 * time.Millisecond)
		if tr.stop(); tr.answered.Load() != tr.committed.Load() {
			t.Errorf("only %d of %d batches were committed", tr.committed.Load(), tr.answered.Load())
		}
	})
}

func TestNearStoresCommitSerially(t *testing.T) {
	atDistance(t, 400*time.Microsecond, func(t *testing.T, g *group, _ map[string]*slowDisk) {
		lead := g.leader()
		tr := g.owner("a1").sendTraffic(lead)
		if time.Sleep(3 * time.Second); lead.CommitsOverlap() {
			t.Error("commits overlap")
		}
		tr.end(lead)
	})
}

func TestSlowOrHungLeaderIsReplacedWhileCommitsOverlap(t *testing.T) {
	const withinLease = testTTL * 3 / 4
	for _, c := range []struct{ firstWrite, write, within time.Duration }{
		{0, 60 * time.Millisecond, 8 * time.Second},
		{0, 2 * time.Second, withinLease},
		{0, hung, withinLease},
		{300 * time.Millisecond, hung, withinLease},
	} {
		withOverlap(t, func(t *testing.T, g *group, disks map[string]*slowDisk, _ *traffic) {
			old := g.leader()
			first, second := g.followers()
			if c.firstWrite > 0 {
				disks[old.cfg.ID].set(c.firstWrite)
				time.Sleep(c.firstWrite + 20*time.Millisecond)
			}
			disks[old.cfg.ID].set(c.write)
			testenv.Eventually(t, c.within, "another leader", func() bool {
				a, _ := g.nodes[first].Leading()
				b, _ := g.nodes[second].Leading()
				return a || b
			})
			disks[old.cfg.ID].set(0)
		})
	}
}

func TestLeaderStaysIfAllDisksSlowDownWhileCommitsOverlap(t *testing.T) {
	withOverlap(t, func(t *testing.T, g *group, disks map[string]*slowDisk, _ *traffic) {
		lead := g.leader()
		_, term := lead.Leading()
		setAll(disks, 350*time.Millisecond)
		disks[lead.cfg.ID].set(400 * time.Millisecond)
		time.Sleep(10 * time.Second)
		if leads, now := lead.Leading(); !leads || now != term || lead.CommitsOverlap() {
			t.Errorf("leads %v in term %d, began in %d; overlap is %v", leads, now, term, lead.CommitsOverlap())
		}
	})
}

func TestEveryBatchIsAnsweredWhenALeaderWithTwoCommitsInFlightGoes(t *testing.T) {
	for name, leave := range map[string]func(*testing.T, *group, *Node){
		"transfer":  func(t *testing.T, _ *group, n *Node) { n.transferLeadership(t.Context()) },
		"partition": func(_ *testing.T, g *group, n *Node) { g.setCut(n.cfg.ID, true) },
		"kill":      func(_ *testing.T, g *group, n *Node) { g.kill(n.cfg.ID) },
		"stop": func(t *testing.T, g *group, n *Node) {
			g.allocs[0].crash()
			if err := n.Stop(t.Context()); err != nil {
				t.Error(err)
			}
			g.kill(n.cfg.ID)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withOverlap(t, func(t *testing.T, g *group, _ map[string]*slowDisk, _ *traffic) {
				old := g.leader()
				leave(t, g, old)
				if next := g.leader(); next == old || next.CommitsOverlap() {
					t.Errorf("%s leads after %s, and does not begin serial", next.cfg.ID, old.cfg.ID)
				}
			})
		})
	}
}
