package leader

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/clock"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/placement"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

const (
	// executesMax limits the AllocSvr batches in flight. Further batches are rejected as busy.
	executesMax = 1024
	// streamsMax limits the total number of open session and route streams.
	streamsMax = 4096
)

// Node describes the store on which a Leader runs. The moves and admin packages use it too.
type Node struct {
	Cluster, Set string
	// Self holds this store's ID and addresses, as they should be recorded in the replicated state.
	Self state.StoreNode
	// LeaseTTL is the lease duration to use until the Set has a replicated one.
	LeaseTTL time.Duration
	// Events receives entries for the cluster's event log. It may be nil.
	Events *Events
	// Changed is signaled when the meta state, leadership or readiness may have changed.
	Changed *notify.Signal
	Logger  *zap.Logger
	// Bugs enables deliberate bugs, to check that the tests detect them.
	Bugs state.Bugs
}

// Config configures a Leader. Placement and Bugs may be zero. The other fields are required unless
// documented as optional.
type Config struct {
	Node
	// Peers are the initial stores, which the leader registers. Until then, the leader's address
	// is looked up in this list.
	Peers     []state.StoreNode
	Placement placement.Limits
	Clock     clock.Clock
	// Probe checks that an AllocSvr is reachable at its advertised address. If it is nil, no check
	// is made.
	Probe Probe
	// RequestsMax is the maximum number of request IDs that the Set keeps for deduplication in
	// exact spaces, or 0 for no limit.
	RequestsMax int
	// NewerBackup returns why the Set must close if a backup is newer than its data, and otherwise "". While
	// the answer is unknown, whyUnknown says why, and this store does not serve. It must not block.
	NewerBackup func() (reason, whyUnknown string)
	// AskOtherSets runs before the first leader after a stop of all stores serves. If it returns an error, the leader
	// does not serve, and calls it again.
	AskOtherSets func(context.Context, *zap.Logger) error
}

// Duty is a background task that runs while this node is the leader. It must return when ctx ends.
type Duty func(ctx context.Context, log *zap.Logger)

// Bootstrap returns the bootstrap commands for a Set that has no state yet.
type Bootstrap func(ctx context.Context, log *zap.Logger) ([]state.Command, error)

// Leader decides which AllocSvr owns each section. Every store has a Leader, but it acts only while
// the store is the Raft leader.
type Leader struct {
	cfg     Config
	ctx     context.Context
	log     *zap.Logger
	group   *raftnode.Group
	changed *notify.Signal
	// term is nil while the node is not the leader.
	term   atomic.Pointer[term]
	counts Counts
	// contacted is when an AllocSvr last sent a message, or else when this node became the leader.
	contacted  atomic.Int64
	redirected atomic.Pointer[redirect]
	// grantedReads counts the pages that AllocSvrs have read for their takeovers.
	grantedReads atomic.Uint64

	streams  *notify.InFlight
	streamsN chan struct{}
	executes chan struct{}
	combiner *combiner
	throttle admission.Throttle
}

// Throttle returns the throttle of the bulk work that this store proposes.
func (l *Leader) Throttle() *admission.Throttle { return &l.throttle }

// A Leader implements the Store service, which AllocSvrs call.
var _ seqpb.Store = (*Leader)(nil)

// New makes a Leader, which serves until ctx ends.
func New(ctx context.Context, cfg Config, g *raftnode.Group) *Leader {
	l := &Leader{
		cfg: cfg, ctx: ctx, log: cfg.Logger, group: g, changed: cfg.Changed, streams: notify.NewInFlight(),
		streamsN: make(chan struct{}, streamsMax), executes: make(chan struct{}, executesMax),
	}
	l.combiner = newCombiner(l.commitRound, executesMax, batchOpsMax, g.MayOverlap)
	return l
}

// Run starts the leader's work whenever this node becomes the Raft leader, and stops it when
// leadership is lost. It returns when the Leader's context ends or the Raft group fails.
func (l *Leader) Run(bootstrap Bootstrap, duties ...Duty) {
	defer l.endTerm()
	for {
		select {
		case leads := <-l.group.Leads():
			l.endTerm()
			if leads {
				l.term.Store(l.beginTerm(bootstrap, duties))
				l.changed.Give()
			}
		case <-l.group.Failed():
			return
		case <-l.ctx.Done():
			return
		}
	}
}

func (l *Leader) endTerm() {
	t := l.term.Swap(nil)
	if t != nil {
		t.end()
	}
	l.changed.Give()
}

// Close rejects new streams and waits for the open ones to end. It returns false if ctx ends first.
func (l *Leader) Close(ctx context.Context) bool { return l.streams.Close(ctx) }

// Leading returns a context that ends with the current leadership. It returns nil if this node is
// not the leader or is not ready to act. Call it once per request and keep the result, because a
// second call may return the context of a later term.
func (l *Leader) Leading() context.Context {
	if t := l.acting(); t != nil {
		return t.ctx
	}
	return nil
}

// acting returns the current term, or nil unless this node leads and has applied every entry of
// earlier terms. It may be out of date, so a write relies on its commit, and a read on
// Linearizable.
func (l *Leader) acting() *term {
	if t := l.term.Load(); t != nil && t.ready.Load() && l.group.IsLeader() {
		return t
	}
	return nil
}

// Waits says why this store does not act although it is the Raft leader, or returns "".
func (l *Leader) Waits() string {
	if t := l.term.Load(); t != nil {
		if why := t.waits.Load(); why != nil {
			return *why
		}
	}
	return ""
}

// Address returns the RPC address of the current leader, or "" if it is unknown.
func (l *Leader) Address() string {
	id := l.group.Status().Leader
	if id == "" {
		return ""
	}
	addr := ""
	_ = l.group.Read(func(st *state.State) { addr = st.Meta.Stores[id].RPCAddr })
	if addr != "" {
		return addr
	}
	for _, p := range l.cfg.Peers {
		if p.ID == id {
			return p.RPCAddr
		}
	}
	return ""
}

// Founding returns the bootstrap ID of this store's Set. Any store can serve the call, but only the
// leader includes the member list.
func (l *Leader) Founding(_ context.Context, q *seqpb.FoundingRequest) (*seqpb.FoundingReply, error) {
	rep := &seqpb.FoundingReply{Node: l.cfg.Self.ID, RaftAddr: l.cfg.Self.RaftAddr, HasLog: len(l.group.Members()) > 0}
	if raft := l.group.Status(); raft.Leads {
		rep.Members = &seqpb.MemberList{Term: raft.Term}
		for _, m := range l.group.Members() {
			rep.Members.List = append(rep.Members.List, &seqpb.Member{Id: m.ID, RaftAddr: m.RaftAddr, Voter: m.Voter, Generation: l.group.GenerationOf(m.ID)})
		}
	}
	err := l.group.Read(func(st *state.State) {
		for _, m := range rep.GetMembers().GetList() {
			m.Addr = st.Meta.Stores[m.Id].RPCAddr
		}
		if g := &st.Meta.Genesis; g.Sections != 0 {
			rep.ClusterId, rep.Set, rep.Founding = g.ClusterID, g.Set, g.BootstrapID
		}
		other, _ := st.Published.Info(q.GetStoresOf())
		rep.Stores = other.Stores
	})
	return rep, err
}

// Refusal explains why this node cannot serve a request: another store is the leader, or this one
// is not ready.
func (l *Leader) Refusal() *seqpb.Refusal {
	leader := l.Address()
	switch leader {
	case l.cfg.Self.RPCAddr:
		if why := l.Waits(); why != "" {
			return status.Refusal(seqpb.RefusalCode_REFUSAL_NOT_READY, "%s", why)
		}
		// This store is the Raft leader, but is still starting up or is shutting down.
		return status.Refusal(seqpb.RefusalCode_REFUSAL_NOT_READY, "this store has just become the leader")
	case "":
		if why := l.group.Waits(); why != "" {
			return status.Refusal(seqpb.RefusalCode_REFUSAL_NOT_LEADER, "this store does not bootstrap the Set from its empty directory: %s", why)
		}
		return status.Refusal(seqpb.RefusalCode_REFUSAL_NOT_LEADER, "this store does not lead and knows no leader")
	}
	return &seqpb.Refusal{Code: seqpb.RefusalCode_REFUSAL_NOT_LEADER, Leader: leader, Message: "this store does not lead"}
}

// RefusalOf converts an error to a Refusal if the error guarantees that nothing was executed. It
// returns nil if the command may have taken effect.
func (l *Leader) RefusalOf(err error) *seqpb.Refusal {
	var refused *status.Refused
	switch {
	case errors.As(err, &refused):
		return refused.Refusal
	case errors.Is(err, raftnode.ErrNotLeader):
		return l.Refusal()
	case errors.Is(err, raftnode.ErrQueueFull):
		return status.Refusal(seqpb.RefusalCode_REFUSAL_BUSY, "%v", err)
	case errors.Is(err, raftnode.ErrStopping) && !errors.As(err, new(*raftnode.UnknownOutcomeError)):
		return status.Refusal(seqpb.RefusalCode_REFUSAL_NOT_READY, "%v", err)
	}
	return nil
}

// Decree commits a command through Raft. If the state machine rejects the command, the error is a
// *status.Refused.
func (l *Leader) Decree(ctx context.Context, c state.Command) (rep state.Reply, err error) {
	if l.acting() == nil {
		return rep, raftnode.ErrNotLeader
	}
	rep, err = l.group.Propose(ctx, c)
	if err == nil && rep.Refusal != state.OK {
		err = status.Invalidf("%s", cmp.Or(rep.Detail, rep.Refusal.String()))
	}
	return rep, err
}

// CheckCluster refuses a request that is meant for another cluster.
func (l *Leader) CheckCluster(id string) *seqpb.Refusal { return l.checkCaller(id, "") }

// CheckFile compares the node's configuration file with the Set's replicated settings. A different
// lease duration only causes a warning, because it can be changed at runtime.
func (l *Leader) CheckFile(sections uint32, spaces []terms.Space) error {
	var m state.Meta
	if err := l.group.Read(func(st *state.State) { m = st.Meta }); err != nil || m.Genesis.Sections == 0 {
		return err
	}
	if sections != 0 && sections != m.Genesis.Sections {
		return fmt.Errorf("sections: this node's configuration says %d, but the set was bootstrapped with %d, which "+
			"cannot change: correct it", sections, m.Genesis.Sections)
	}
	// The configuration may omit spaces that were added after bootstrap. Only the Set that
	// holds the directory knows which ones those are, so other Sets require just the first space.
	now, least := m.Spaces(), 1
	if m.Genesis.Directory {
		least = len(m.Genesis.Spaces)
	}
	both := min(len(spaces), len(now))
	if both != 0 && (both < least || !slices.EqualFunc(spaces[:both], now[:both], func(a, b terms.Space) bool { return a.Layout() == b.Declared() })) {
		return fmt.Errorf("spaces: this node's configuration says %v, but the cluster has %v, which cannot change: correct it", spaces, now)
	}
	if unmet := terms.UnmetSpaces(spaces[:both], now); unmet != "" {
		l.log.Warn("the spaces setting applies only at bootstrap, so no space is switched", zap.String("difference", unmet))
	}
	if len(spaces) > both {
		// An unknown space is not an error, because this node's state may be out of date.
		l.log.Warn("the configuration has spaces that this node does not know of: if seqctl space list does not show "+
			"them either, add them with seqctl space add", zap.Strings("spaces", terms.SpaceTexts(spaces[both:])))
	}
	if m.Lease != 0 && m.Lease != l.cfg.LeaseTTL {
		l.log.Warn("lease_ttl applies only when a set is bootstrapped: change the lease duration with seqctl lease",
			zap.Duration("lease_ttl", l.cfg.LeaseTTL), zap.Duration("ttl", m.Lease))
	}
	return nil
}

// checkCaller rejects a caller that has a different cluster ID, or that names a different bootstrap ID.
func (l *Leader) checkCaller(clusterID, bootstrapID string) *seqpb.Refusal {
	var own state.Genesis
	err := l.group.Read(func(st *state.State) { own = st.Genesis })
	switch {
	case err != nil:
		return status.Refusal(seqpb.RefusalCode_REFUSAL_NOT_READY, "%v", err)
	case clusterID != own.ClusterID:
		return status.Refusal(seqpb.RefusalCode_REFUSAL_WRONG_CLUSTER, "this cluster has id %s, not %q", own.ClusterID, clusterID)
	case bootstrapID != "" && own.BootstrapID != "" && bootstrapID != own.BootstrapID:
		return status.Refusal(seqpb.RefusalCode_REFUSAL_WRONG_FOUNDING, "%s", l.bootstrapMismatch(own.BootstrapID, bootstrapID))
	}
	return nil
}

func (l *Leader) bootstrapMismatch(own, bootstrapID string) string {
	return fmt.Sprintf("set %s has bootstrap ID %s, not %s: it was bootstrapped again", l.cfg.Set, own, bootstrapID)
}

// Linearizable confirms that this node is still the leader, so that a following read sees every
// write acknowledged before the call. It need not wait for entries to be applied, because an active
// leader has already applied every acknowledged write.
func (l *Leader) Linearizable(ctx context.Context) *seqpb.Refusal {
	t := l.acting()
	if t == nil {
		return l.Refusal()
	}
	if err := t.confirm(ctx); err != nil {
		if r := l.RefusalOf(err); r != nil {
			return r
		}
		return status.Refusal(seqpb.RefusalCode_REFUSAL_NOT_READY, "%v", err)
	}
	return nil
}
