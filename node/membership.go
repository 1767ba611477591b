package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/allocsvr"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
)

const (
	// surveyEvery is how often a running node checks whether it was removed or replaced.
	surveyEvery = 2 * time.Second
	// surveyTimeout limits the first call to a store, because an unresponsive one delays the start by
	// that long. The limit doubles each time that it is reached, up to surveyDoublings times: a new
	// connection to a distant leader takes longer.
	surveyTimeout   = 300 * time.Millisecond
	surveyDoublings = 3
)

// ErrRefused is wrapped by the error of a node that is not allowed to be a member of its Set.
// Restarting the node does not help until an operator has fixed the cause.
var ErrRefused = raftnode.ErrRefused

func refusedf(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrRefused, fmt.Sprintf(format, args...))
}

// admission checks that a combined node (a store and an AllocSvr in one process) belongs to its
// Set. The AllocSvr cannot register until the leader confirms that the store is a member or may
// join.
type admission struct {
	cfg      *StoreConfig
	store    *Store
	dialer   rpc.Dialer
	contacts []string
	// surveyed is closed after the first round of membership queries to the other stores.
	surveyed chan struct{}
	refused  *notify.Failure
	// admitted is set once the node's membership is confirmed. It stays set if the node is later
	// removed from the Set, because the node must still reach the stores to hand over its sections.
	admitted atomic.Bool
	// mustJoin is set if the leader does not list this store as a Raft voter at its current
	// address.
	mustJoin atomic.Bool
	// timeouts maps a store's address to the number of calls to it that have timed out.
	timeouts sync.Map
}

// checkPeers refuses to start if the configuration lists several peers but the data directory
// belongs to a single-node cluster.
func checkPeers(cfg *StoreConfig, own storesvr.Standing) error {
	if !cfg.Bootstrap || len(cfg.Peers) < 2 || !own.AlwaysAlone || status.Recovered(own.BootstrapID) {
		return nil
	}
	return refusedf("peers lists %d nodes, but %s holds the data of a single node: to keep its counters, remove peers here and "+
		"let the other nodes join; to start a new cluster, move that directory and its backups aside, and run seqsvr create", len(cfg.Peers), cfg.Dir)
}

func (a *admission) run(ctx context.Context, leader func() string) {
	first := sync.OnceFunc(func() { close(a.surveyed) })
	defer first()
	for {
		own := a.store.Standing()
		replies := a.survey(ctx, leader())
		// Look for a disaster recovery first. The stores that were left out may have elected a leader of their own.
		if i := slices.IndexFunc(replies, func(r *seqpb.FoundingReply) bool { return a.store.StopIfSuperseded(r) != nil }); i >= 0 {
			replies = replies[i : i+1]
		}
		for _, reply := range replies {
			if a.checkReply(ctx, own, reply) != nil {
				return
			}
		}
		if first(); !notify.Pause(ctx, surveyEvery) {
			return
		}
	}
}

// survey concurrently queries the configured stores and one optional extra address. The reply of a
// store that does not answer is nil.
func (a *admission) survey(ctx context.Context, also string) []*seqpb.FoundingReply {
	addrs := a.contacts
	if also != "" && !slices.Contains(addrs, also) {
		addrs = append(slices.Clip(addrs), also)
	}
	return notify.Parallel(addrs, func(addr string) *seqpb.FoundingReply { return a.callStore(ctx, addr) })
}

func (a *admission) callStore(ctx context.Context, addr string) *seqpb.FoundingReply {
	stored, _ := a.timeouts.Load(addr)
	timeouts, _ := stored.(int)
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout<<min(timeouts, surveyDoublings))
	defer cancel()
	reply, err := rpc.Ask(ctx, a.dialer.Store, addr, (*rpc.StoreConn).Founding, &seqpb.FoundingRequest{})
	if err != nil {
		if deadline, _ := ctx.Deadline(); !time.Now().Before(deadline) {
			a.timeouts.Store(addr, timeouts+1)
		}
		return nil
	}
	return reply
}

// checkReply fails if another store's reply shows that this node does not belong in the Set. The
// own argument is the local store's state. Read it before sending the request, so that it is never
// newer than the reply.
func (a *admission) checkReply(ctx context.Context, own storesvr.Standing, reply *seqpb.FoundingReply) (err error) {
	cfg := a.cfg
	switch err = a.store.StopIfSuperseded(reply); {
	case err != nil, reply.GetFounding() == "":
	case own.BootstrapID != "" && own.BootstrapID != reply.Founding:
		// The reply is from an unrelated cluster. Ignore it; the AllocSvr reports the mismatch.
	case reply.Set != cfg.Set:
		err = refusedf("it has set: %s, but peers or join name a node of Set %s: correct set, or create a new Set with seqsvr init --set", cfg.Set, reply.Set)
	case reply.Members != nil && reply.Members.Term >= own.Term:
		if err = a.checkMemberList(ctx, own, reply.Members.List); err == nil && !a.admitted.Swap(true) {
			a.warnAboutPeers(reply.Members.List)
		}
	}
	if err != nil {
		a.refused.Set(err)
	}
	return err
}

// checkMemberList returns an error if this node was removed from the Set or uses another member's
// name. Otherwise it records whether the node still has to join.
func (a *admission) checkMemberList(ctx context.Context, own storesvr.Standing, members []*seqpb.Member) error {
	cfg := a.cfg
	i := slices.IndexFunc(members, func(m *seqpb.Member) bool { return m.Id == cfg.ID })
	if i < 0 && own.BootstrapID != "" {
		return refusedf("%s was removed from Set %s: to add it again, move %s aside and start it", cfg.ID, cfg.Set, cfg.Dir)
	}
	if i < 0 {
		a.mustJoin.Store(true)
		return nil
	}
	m := members[i]
	if m.RaftAddr != cfg.RaftAddr {
		if there := a.callStore(ctx, m.Addr); there.GetNode() == cfg.ID && there.RaftAddr != cfg.RaftAddr {
			return refusedf("another node named %s is running at %s: give this one its own name", cfg.ID, m.Addr)
		}
		if !a.store.HasGeneration(m.Generation) {
			return refusedf("%s is a member at %s, and this node does not have its latest data: give this one its own name or, "+
				"to replace that member, run seqctl nodes remove %[1]s and start this one on an empty directory", cfg.ID, m.Addr)
		}
	}
	a.mustJoin.Store(!m.Voter || m.RaftAddr != cfg.RaftAddr)
	return nil
}

// warnAboutPeers logs each configured peer that is not a member, as happens after a node is
// replaced.
func (a *admission) warnAboutPeers(members []*seqpb.Member) {
	for _, p := range a.cfg.Peers {
		if p.ID != a.cfg.ID && !slices.ContainsFunc(members, func(m *seqpb.Member) bool { return m.Id == p.ID }) {
			a.cfg.Logger.Warn("peers lists a node that is not a member; the recorded membership applies", zap.String("node", p.ID))
		}
	}
}

type storeDialer = func(addr string) (allocsvr.StoreConn, error)

// membersOnly wraps a dial function to add a membership check: a connection opens a session only if this
// node belongs to the Set. If the receiver is nil, no check is added.
func (a *admission) membersOnly(dial func(addr string) (storeConn, error)) storeDialer {
	return func(addr string) (allocsvr.StoreConn, error) {
		conn, err := dial(addr)
		if err != nil {
			return nil, err
		}
		if a == nil {
			return conn, nil
		}
		return memberConn{conn, a}, nil
	}
}

type memberConn struct {
	storeConn
	admission *admission
}

// Founding returns a store's bootstrap ID. Once this node's own store is from a recovery, any store that is not
// from that recovery or a later one counts as unreachable: it has old data, or was bootstrapped empty after the
// loss. The AllocSvr may not know of the recovery yet, because its arena is older or empty and its own store may
// answer late.
func (c memberConn) Founding(ctx context.Context, q *seqpb.FoundingRequest) (*seqpb.FoundingReply, error) {
	reply, err := c.storeConn.Founding(ctx, q)
	if err == nil && q.StoresOf == "" && missedRecovery(c.admission.store.Standing().BootstrapID, reply) {
		return nil, fmt.Errorf("store %s missed the recovery of its Set", reply.Node)
	}
	return reply, err
}

func missedRecovery(own string, other *seqpb.FoundingReply) bool {
	hasData := other.Founding != "" || other.ClusterId != ""
	return status.Recovered(own) && hasData && other.Founding != own && !status.Supersedes(other.Founding, own)
}

// Session opens a session stream, after checking that this node belongs to the Set and that the
// store did not miss a recovery. If the store is a follower, it redirects the node to the leader,
// where the check is repeated.
func (c memberConn) Session(ctx context.Context) (allocsvr.SessionStream, error) {
	a := c.admission
	select {
	case <-a.surveyed:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if a.mustNotServe() {
		return nil, a.refused.Err()
	}
	own := a.store.Standing()
	if !a.admitted.Load() || status.Recovered(own.BootstrapID) {
		reply, err := c.Founding(ctx, &seqpb.FoundingRequest{})
		if err == nil && !a.admitted.Load() {
			err = a.checkReply(ctx, own, reply)
		}
		if err != nil {
			return nil, err
		}
	}
	return c.storeConn.Session(ctx)
}

// mustNotServe reports whether the node is refused and has to stop without handing anything over.
// Only a removed member stops gracefully, because its lease and its counters are still valid.
func (a *admission) mustNotServe() bool {
	err := a.refused.Err()
	return errors.Is(err, raftnode.ErrSuperseded) || (err != nil && !a.admitted.Load())
}

// untilLeaderless returns a context that is canceled if the Set stays without a leader.
func (a *admission) untilLeaderless(ctx context.Context, leader func() string) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	leads := func(r *seqpb.FoundingReply) bool { return r.GetMembers() != nil }
	go func() {
		defer cancel()
		for seen := time.Now(); time.Since(seen) < surveyEvery && notify.Pause(ctx, surveyTimeout); {
			if slices.ContainsFunc(a.survey(ctx, leader()), leads) {
				seen = time.Now()
			}
		}
		if ctx.Err() == nil {
			a.cfg.Logger.Warn("the Set has no leader, so the sections were not released and stay in the arena", zap.String("set", a.cfg.Set))
		}
	}()
	return ctx, cancel
}
