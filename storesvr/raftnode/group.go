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

	"github.com/seqsvr/seqsvr/internal/changefeed"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/durable"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/guard"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/logwriter"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/raftnet"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Group represents this node's membership in the Raft group.
type Group struct {
	calls
	st         durable.Storage
	log        *zap.Logger
	fsm        *fsm
	logs       *guard.Log
	newcomer   *guard.Newcomer
	host       *host
	introducer raftnet.Introducer
	waits      atomic.Pointer[string]
	compared   *comparison
	leadership chan bool
	pipelines  *guard.Pipelines
	transport  *logwriter.Transport

	// votes counts the elections in which this node has voted.
	votes     atomic.Uint64
	voteTimes voteTimes
	// backups counts the backups that wait for a snapshot.
	backups atomic.Int32
	// reconfiguring is held while Raft's settings are changed.
	reconfiguring sync.Mutex

	leaveOnce sync.Once
	leaveErr  error
	wg        sync.WaitGroup
}

// Page is a point-in-time page of records. Done is set on the last page. Otherwise the next page
// starts after the key in Next.
type Page struct {
	Records []disk.KeyRecord
	Next    terms.Key
	Done    bool
	// Meta is the Set's metadata as of the same log entry as the records.
	Meta state.Meta
}

// Status describes a Group's Raft state.
type Status struct {
	Term uint64
	// Leads reports whether Raft considers this node the leader. The node may not have applied all
	// committed entries yet.
	Leads bool
	// Leader is the leader's ID, or empty if there is no leader.
	Leader string
	// LastContact is when a follower last heard from the leader; zero if it never did.
	LastContact time.Time
	// Applied is the index of the last command in the state.
	Applied uint64
	// Taken and Restored count the snapshots taken and installed since the node started.
	Taken, Restored uint64
}

// Status returns the node's local view of the group, without contacting peers.
func (g *Group) Status() Status {
	_, leader := g.raft.LeaderWithID()
	applied, restored := g.fsm.progress()
	return Status{
		Term: g.raft.CurrentTerm(), Leads: g.IsLeader(), Leader: string(leader),
		LastContact: g.raft.LastContact(), Applied: applied, Taken: g.fsm.taken.Load(), Restored: restored,
	}
}

// Read runs a function on the state while no log entry is being applied. The function must not
// retain references to the state. It must not call any method of Group either, because a nested
// read lock can deadlock.
func (g *Group) Read(f func(*state.State)) error { return g.fsm.read(f) }

// ApplyWaits reports whether a change is waiting for the readers of the state. Tests ask it inside [Group.Read].
func (g *Group) ApplyWaits() bool {
	if !g.fsm.mu.TryRLock() {
		return true
	}
	g.fsm.mu.RUnlock()
	return false
}

// ReadFeed returns the changes of exact spaces that this store has applied after a position.
func (g *Group) ReadFeed(ctx context.Context, q *seqpb.FeedRequest) (*seqpb.FeedPage, error) {
	return changefeed.Serve(ctx, q, func(read func(*changefeed.Log)) error {
		return g.fsm.read(func(*state.State) { read(g.fsm.feed) })
	})
}

// Scan returns a page of the records that the filter selects, in key order. It does not block the
// state machine.
func (g *Group) Scan(f disk.Filter, after terms.Key, limit int) (Page, error) {
	return g.fsm.scan(f, after, limit)
}

// Leads returns a channel that reports each time this node gains or loses leadership. It must have
// exactly one reader.
func (g *Group) Leads() <-chan bool { return g.leadership }

// IsLeader reports whether Raft considers this node the leader. Unlike the channel of Leads, it is
// current even while the disk blocks Raft's main loop.
func (g *Group) IsLeader() bool { return g.raft.State() == raft.Leader }

// CatchUp waits until all committed entries are applied. A new leader must call it first.
func (g *Group) CatchUp(ctx context.Context) error {
	if err := g.await(ctx, func() error { return g.raft.Barrier(enqueueTimeout).Error() }); err != nil {
		return err
	}
	return g.join()
}

// join lets this node vote from now on, and records that on disk. It is called once the node has
// caught up with a leader or has become the leader.
func (g *Group) join() error {
	if !g.newcomer.CaughtUp.Load() {
		// A peer's handshake may reveal that this node has lost data, which disables voting. Run
		// the handshakes first, so that voting stays enabled afterwards.
		g.host.handshakeAll(g.servers())
	}
	if err := g.st.Identity.SaveIdentity(func(id *disk.Identity) { id.Joined = true }); err != nil {
		g.fail(err)
		return err
	}
	g.newcomer.Done()
	return nil
}

// Joining reports whether the node may have lost data, and so does not vote until it has caught up
// with a leader.
func (g *Group) Joining() bool { return !g.newcomer.CaughtUp.Load() }

// Waits returns the reason why a node with an empty directory cannot bootstrap its Set yet, or ""
// if it is not waiting.
func (g *Group) Waits() string {
	if why := g.waits.Load(); why != nil {
		return *why
	}
	return ""
}

// watch shuts Raft down when the node fails, so that the other stores can elect a leader.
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
	ctx, cancel := context.WithTimeout(context.Background(), quiesceFailed)
	defer cancel()
	g.inFlight.Close(ctx)
	if err := g.shutdown(); err != nil {
		g.log.Warn("raft did not shut down cleanly", zap.Error(err))
	}
}

// Leave stops this node's participation in Raft. The state remains readable.
func (g *Group) Leave(ctx context.Context) error {
	g.leaveOnce.Do(func() { g.leaveErr = g.leave(ctx) })
	return g.leaveErr
}

func (g *Group) leave(ctx context.Context) error {
	g.host.leave()
	close(g.leaving)
	var errs []error
	// Wait for in-flight calls first, because Raft may never complete them after its shutdown.
	ctx, cancel := context.WithTimeout(ctx, quiesceMax)
	defer cancel()
	if !g.inFlight.Close(ctx) {
		errs = append(errs, errors.New("timed out waiting for in-flight Raft calls"))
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
	g.writer.Stop()
	g.pipelines.Close()
	return over.Error()
}

// Close leaves the Raft group and closes the storage. The state must not be read afterwards. If the
// flush parameter is true, the state is persisted first, so that the next start has no log to
// replay.
func (g *Group) Close(ctx context.Context, flush bool) error {
	errs := []error{g.Leave(ctx)}
	if flush && g.failure.Err() == nil {
		errs = append(errs, g.fsm.flush(ctx))
	}
	return errors.Join(append(errs, g.st.Close())...)
}

// Raft returns the underlying Raft instance. It is for tests only.
func (g *Group) Raft() *raft.Raft { return g.raft }
