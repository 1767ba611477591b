package raftnode

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/durable"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/guard"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/raftnet"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Group is this node's part in the Raft group. What it asks of Raft while that runs is in calls.
type Group struct {
	calls
	st   durable.Storage
	log  *zap.Logger
	fsm  *fsm
	logs *guard.Log
	// newcomer lets everything through once the node has caught up.
	newcomer *guard.Newcomer
	host     *host
	// introducer is nil for a transport without preambles.
	introducer raftnet.Introducer
	// waits is nil, or why the node does not found its Set.
	waits     atomic.Pointer[string]
	compared  *comparison
	leads     chan bool
	pipelines *guard.Pipelines

	leaveOnce sync.Once
	leaveErr  error
	wg        sync.WaitGroup
}

// Page of records, all of one moment. It goes on after Next, if it is not Done.
type Page struct {
	Records []disk.KeyRecord
	Next    terms.Key
	Done    bool
	// Meta is the meta state of the same moment.
	Meta state.Meta
}

// Status of a Group.
type Status struct {
	Term uint64
	// Leads: Raft counts this node as the leader. It may not have caught up yet.
	Leads bool
	// Leader is its id; empty if there is none.
	Leader string
	// LastContact is when a follower last heard from the leader; zero if it never did.
	LastContact time.Time
	// Applied is the index of the last command in the state.
	Applied uint64
	// Taken and Restored are snapshots since the start.
	Taken, Restored uint64
}

// Status answers at once.
func (g *Group) Status() Status {
	_, leader := g.raft.LeaderWithID()
	applied, restored := g.fsm.progress()
	return Status{
		Term: g.raft.CurrentTerm(), Leads: g.raft.State() == raft.Leader, Leader: string(leader),
		LastContact: g.raft.LastContact(), Applied: applied, Taken: g.fsm.taken.Load(), Restored: restored,
	}
}

// Read runs f on the state while nothing is applied. f keeps nothing of what it
// sees, and calls no method of Group: one that waits for the state would wait for
// ever once an entry is to be applied.
func (g *Group) Read(f func(*state.State)) error { return g.fsm.read(f) }

// Scan answers a page of the records that the filter wants, in the order of their
// keys. Applying goes on while it reads.
func (g *Group) Scan(f disk.Filter, after terms.Key, limit int) (Page, error) {
	return g.fsm.scan(f, after, limit)
}

// Leads tells each time that this node wins or loses the leadership. It has one reader.
func (g *Group) Leads() <-chan bool { return g.leads }

// CatchUp is a new leader's first act: afterwards all that was ever committed is applied.
func (g *Group) CatchUp(ctx context.Context) error {
	if err := g.await(ctx, func() error { return g.raft.Barrier(enqueueTimeout).Error() }); err != nil {
		return err
	}
	return g.join()
}

// join remembers that the node has caught up with a leader, or leads itself:
// the group's first leader, too, must vote for the next one.
func (g *Group) join() error {
	if !g.newcomer.CaughtUp.Load() {
		// Who remembers another directory of this node takes its vote away, so that is to happen now.
		g.host.visitAll(g.servers())
	}
	if err := g.st.Identity.SaveIdentity(func(id *disk.Identity) { id.Joined = true }); err != nil {
		g.fail(err)
		return err
	}
	g.newcomer.Done()
	return nil
}

// Joining: the node has forgotten what it acknowledged, if anything, and does not vote before it has caught up.
func (g *Group) Joining() bool { return !g.newcomer.CaughtUp.Load() }

// Waits says why a node on an empty directory does not found its Set; empty if it need not.
func (g *Group) Waits() string {
	if why := g.waits.Load(); why != nil {
		return *why
	}
	return ""
}

// watch takes a failed node off the quorum, so that the others elect a leader.
func (g *Group) watch() {
	var storageFailed <-chan struct{}
	if g.st.Failed != nil {
		storageFailed = g.st.Failed.Done()
	}
	select {
	case <-storageFailed:
		g.fail(g.st.Failed.Err())
	case <-g.failure.Done():
	case <-g.leaving:
		return
	}
	g.log.Error("store failed and has stopped participating in Raft", zap.Error(g.failure.Err()))
	// Raft answers what it still can before.
	ctx, cancel := context.WithTimeout(context.Background(), quiesceFailed)
	defer cancel()
	g.underWay.Close(ctx)
	if err := g.shutdown(); err != nil {
		g.log.Warn("raft did not shut down cleanly", zap.Error(err))
	}
}

// Leave ends this node's part. The state can still be read.
func (g *Group) Leave(ctx context.Context) error {
	g.leaveOnce.Do(func() { g.leaveErr = g.leave(ctx) })
	return g.leaveErr
}

func (g *Group) leave(ctx context.Context) error {
	g.host.leave()
	close(g.leaving)
	var errs []error
	// Raft answers all that was asked while it runs; afterwards some answers get lost.
	ctx, cancel := context.WithTimeout(ctx, quiesceMax)
	defer cancel()
	if !g.underWay.Close(ctx) {
		errs = append(errs, errors.New("calls of raft did not end in time"))
	}
	if err := g.shutdown(); err != nil {
		errs = append(errs, fmt.Errorf("raft: %w", err))
	}
	g.raft.DeregisterObserver(g.contact.Observer)
	g.wg.Wait()
	return errors.Join(errs...)
}

func (g *Group) shutdown() error {
	over := g.raft.Shutdown()
	g.pipelines.Close()
	return over.Error()
}

// Close leaves, and closes the storage. Nobody may read any more. With flush the
// next start has nothing to repeat.
func (g *Group) Close(ctx context.Context, flush bool) error {
	errs := []error{g.Leave(ctx)}
	if flush && g.failure.Err() == nil {
		errs = append(errs, g.fsm.flush(ctx))
	}
	return errors.Join(append(errs, g.st.Close())...)
}

// Raft is for tests that misuse it.
func (g *Group) Raft() *raft.Raft { return g.raft }
