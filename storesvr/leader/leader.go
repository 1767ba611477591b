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

	"github.com/seqsvr/seqsvr/internal/clock"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/internal/combiner"
	"github.com/seqsvr/seqsvr/storesvr/placement"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

const (
	// executesMax bounds the batches of AllocSvrs under way; more are told Busy.
	executesMax = 1024
	// streamsMax bounds open streams, of sessions and of routes.
	streamsMax = 4096
)

// Node is the one that a Leader is on. Who else acts there knows the same of it.
type Node struct {
	Cluster, Set string
	// Self is this node as it is to be on record.
	Self state.StoreNode
	// LeaseTTL is how long leases are in a Set that does not say so yet.
	LeaseTTL time.Duration
	// Events take what is worth to be known later; nil: nobody does.
	Events *Events
	// Changed is given when the meta state, leadership or readiness may have changed.
	Changed *notify.Signal
	Logger  *zap.Logger
	// Bugs is for fault-injection tests only.
	Bugs state.Bugs
}

// Config of a Leader. All but the knobs of Placement and the Bugs must be there.
type Config struct {
	Node
	// Peers say where a leader is reached before the Set is founded.
	Peers     []state.StoreNode
	Placement placement.Limits
	Clock     clock.Clock
	// Probe is nil to trust every advertised address.
	Probe Probe
	// RequestsMax is how many request IDs of exact spaces the Set keeps; 0 for no limit.
	RequestsMax int
	// NewerBackup, which may be nil, returns a file that proves the state to be a stale copy.
	NewerBackup func(*state.State) string
}

// Duty is something that a leader does beside its own loops, until ctx ends.
type Duty func(ctx context.Context, log *zap.Logger)

// Founding answers the first commands of a Set without state.
type Founding func(ctx context.Context, log *zap.Logger) ([]state.Command, error)

// Leader decides who owns which section. There is one on every node; it acts while the node leads.
type Leader struct {
	cfg     Config
	ctx     context.Context
	log     *zap.Logger
	group   *raftnode.Group
	changed *notify.Signal
	// term is nil while this node does not lead.
	term   atomic.Pointer[term]
	counts Counts
	// contacted is the clock's time of the last hello or heartbeat, or of the start of the term.
	contacted  atomic.Int64
	redirected atomic.Pointer[redirect]

	streams  *notify.Gate
	streamsN chan struct{}
	executes chan struct{}
	combiner *combiner.Combiner
}

// Store is what AllocSvrs ask of a Leader.
type Store struct{ *Leader }

var _ seqpb.Store = (*Store)(nil)

// Store is the service of that name.
func (l *Leader) Store() *Store { return &Store{l} }

// New makes a Leader, which serves until ctx ends.
func New(ctx context.Context, cfg Config, g *raftnode.Group) *Leader {
	l := &Leader{
		cfg: cfg, ctx: ctx, log: cfg.Logger, group: g, changed: cfg.Changed, streams: notify.NewGate(),
		streamsN: make(chan struct{}, streamsMax), executes: make(chan struct{}, executesMax),
	}
	l.combiner = combiner.New(l.commitRound, l.roundLimit)
	return l
}

// Run follows the leadership until ctx, or the node's part in the group, ends.
func (l *Leader) Run(found Founding, duties ...Duty) {
	defer l.endTerm()
	for {
		select {
		case leads := <-l.group.Leads():
			l.endTerm()
			if leads {
				l.term.Store(l.beginTerm(found, duties))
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
	if t := l.term.Swap(nil); t != nil {
		t.end()
	}
	l.changed.Give()
}

// Close lets no more streams in and waits for those that are open; false if ctx ended first.
func (l *Leader) Close(ctx context.Context) bool { return l.streams.Close(ctx) }

// Leading ends with this leadership. It is nil if this node does not lead, or may not
// act yet. Take it once for a call and keep it: a second look may be of another leadership.
func (l *Leader) Leading() context.Context {
	if t := l.acting(); t != nil {
		return t.ctx
	}
	return nil
}

// acting answers the term if it is ready to act, else nil.
func (l *Leader) acting() *term {
	if t := l.term.Load(); t != nil && t.ready.Load() {
		return t
	}
	return nil
}

// Address is the leader's, as far as this node knows; empty if not.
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

// Founding answers of which founding this store is, whoever leads. The leader adds its members.
func (l *Store) Founding(context.Context, *seqpb.FoundingRequest) (*seqpb.FoundingReply, error) {
	rep := &seqpb.FoundingReply{Node: l.cfg.Self.ID, RaftAddr: l.cfg.Self.RaftAddr}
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
			rep.ClusterId, rep.Set, rep.Founding = g.ClusterID, g.Set, g.Founding
		}
	})
	return rep, err
}

// Refusal says why this node does not answer: who leads instead, or that it is not ready.
func (l *Leader) Refusal() *seqpb.Refusal {
	leader := l.Address()
	switch leader {
	case l.cfg.Self.RPCAddr:
		// It leads, and is not ready to act, or stops.
		return status.Refusal(seqpb.RefusalCode_REFUSAL_NOT_READY, "this store has just become the leader")
	case "":
		if why := l.group.Waits(); why != "" {
			return status.Refusal(seqpb.RefusalCode_REFUSAL_NOT_LEADER, "this store does not bootstrap the Set from its empty directory: %s", why)
		}
		return status.Refusal(seqpb.RefusalCode_REFUSAL_NOT_LEADER, "this store does not lead and knows no leader")
	}
	return &seqpb.Refusal{Code: seqpb.RefusalCode_REFUSAL_NOT_LEADER, Leader: leader, Message: "this store does not lead"}
}

// RefusalOf is the Refusal for an error after which nothing surely happened; nil if
// the command may have had an effect.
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

// Decree commits what somebody has asked for. What the state machine refuses is a status.Refused.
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
func (l *Leader) CheckCluster(id string) *seqpb.Refusal {
	var own string
	if err := l.group.Read(func(st *state.State) { own = st.Meta.Genesis.ClusterID }); err != nil {
		return status.Refusal(seqpb.RefusalCode_REFUSAL_NOT_READY, "%v", err)
	}
	if id != own {
		return status.Refusal(seqpb.RefusalCode_REFUSAL_WRONG_CLUSTER, "this cluster has id %s, not %q", own, id)
	}
	return nil
}

// CheckFile compares what a node's file says with what the Set has replicated. The length
// of leases can be changed, and is only worth a word.
func (l *Leader) CheckFile(sections uint32, spaces []terms.Space) error {
	var m state.Meta
	if err := l.group.Read(func(st *state.State) { m = st.Meta }); err != nil || m.Genesis.Sections == 0 {
		return err
	}
	if sections != 0 && sections != m.Genesis.Sections {
		return fmt.Errorf("sections: this node's configuration says %d, but the set was bootstrapped with %d, which "+
			"cannot change: correct it", sections, m.Genesis.Sections)
	}
	// Those that were added since the founding may be in the file, or not; a Set that was
	// founded later has them from its founding.
	now, least := m.Spaces(), 1
	if m.Genesis.Directory {
		least = len(m.Genesis.Spaces)
	}
	both := min(len(spaces), len(now))
	if both != 0 && (both < least || !slices.EqualFunc(spaces[:both], now[:both], func(a, b terms.Space) bool { return a == b.Declared() })) {
		return fmt.Errorf("spaces: this node's configuration says %v, but the cluster has %v, which cannot change: correct it", spaces, now)
	}
	if len(spaces) > both {
		// This node may only not have caught up yet.
		l.log.Warn("the configuration has spaces that this node does not know of: if seqctl space list does not show "+
			"them either, add them with seqctl space add", zap.Stringers("spaces", spaces[both:]))
	}
	if m.Lease != 0 && m.Lease != l.cfg.LeaseTTL {
		l.log.Warn("lease_ttl applies only when a set is bootstrapped: change the lease duration with seqctl lease",
			zap.Duration("lease_ttl", l.cfg.LeaseTTL), zap.Duration("ttl", m.Lease))
	}
	return nil
}

// checkCaller refuses an AllocSvr of another cluster, or of another founding of this Set.
func (l *Store) checkCaller(clusterID, founding string) *seqpb.Refusal {
	if r := l.CheckCluster(clusterID); r != nil || founding == "" {
		return r
	}
	var own string
	if err := l.group.Read(func(st *state.State) { own = st.Meta.Genesis.Founding }); err != nil {
		return status.Refusal(seqpb.RefusalCode_REFUSAL_NOT_READY, "%v", err)
	}
	if own != "" && founding != own {
		return status.Refusal(seqpb.RefusalCode_REFUSAL_WRONG_FOUNDING, "%s", l.otherFounding(own, founding))
	}
	return nil
}

func (l *Leader) otherFounding(own, founding string) string {
	return fmt.Sprintf("set %s has bootstrap ID %s, not %s: it was bootstrapped again", l.cfg.Set, own, founding)
}

// Linearizable waits until what is read then is not older than anything that was
// acknowledged before the call: this node led after the call began, it had
// applied all of its predecessors' entries before it became ready, and it
// acknowledges its own only once it has applied them.
func (l *Leader) Linearizable(ctx context.Context) *seqpb.Refusal {
	if l.acting() == nil {
		return l.Refusal()
	}
	if err := l.group.Verify(ctx); err != nil {
		if r := l.RefusalOf(err); r != nil {
			return r
		}
		return status.Refusal(seqpb.RefusalCode_REFUSAL_NOT_READY, "%v", err)
	}
	return nil
}
