package leader

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/lease"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/raftnet"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func (l *Leader) checkHello(h *seqpb.Hello) error {
	var clusterID, bootstrapID string
	if err := l.group.Read(func(st *state.State) {
		clusterID, bootstrapID = st.Meta.Genesis.ClusterID, st.Meta.Genesis.BootstrapID
	}); err != nil {
		return err
	}
	switch {
	case h.Protocol != sessionProtocol:
		return refused(seqpb.RefusalCode_REFUSAL_WRONG_VERSION, "session protocol %d, this store speaks %d: run compatible versions", h.Protocol, sessionProtocol)
	case h.Cluster != l.cfg.Cluster:
		return refused(seqpb.RefusalCode_REFUSAL_WRONG_CLUSTER, "this store belongs to cluster %q, not %q: check the addresses of the stores", l.cfg.Cluster, h.Cluster)
	case h.ClusterId != "" && h.ClusterId != clusterID:
		return refused(seqpb.RefusalCode_REFUSAL_WRONG_CLUSTER, "cluster %q has id %s, not %s: it was bootstrapped again", l.cfg.Cluster, clusterID, h.ClusterId)
	case h.Founding != "" && bootstrapID != "" && h.Founding != bootstrapID:
		return refused(seqpb.RefusalCode_REFUSAL_WRONG_FOUNDING, "%s", l.bootstrapMismatch(bootstrapID, h.Founding))
	case h.Node == "" || h.Addr == "":
		return status.Invalidf("a hello needs a node name and an address")
	}
	for _, s := range []string{h.Node, h.Addr, h.RedisAddr, h.HttpAddr, h.Version} {
		if len(s) > raftnet.TextMax {
			return status.Invalidf("a text of %d bytes, at most %d are allowed", len(s), raftnet.TextMax)
		}
	}
	return nil
}

// otherSetsWait is the least time for which a Set accepts no AllocSvr after a recovery. Its data may predate a
// migration, and it is closed once it is in contact with the other side (see
// moves/staleranges.go). The wait lets that happen before any number is issued. It is long enough
// for another Set to try three addresses of the directory.
const otherSetsWait = 5 * time.Second

// waitAfterRecovery returns how long the leader accepts no AllocSvr. It is 0 unless the Set was recovered, and has had
// no AllocSvr since. The Set's old machines may be running. They stop when this leader tells them, which can take a
// second, and the leases that they have granted must end before this Set serves.
func waitAfterRecovery(m *state.Meta) time.Duration {
	if !status.Recovered(m.Genesis.BootstrapID) || len(m.Sessions)+len(m.Ended) > 0 {
		return 0
	}
	return max(otherSetsWait, m.LeaseMax+time.Second)
}

// attach registers a new session or resumes an existing one, and creates the session's stream.
func (t *term) attach(ctx context.Context, h *seqpb.Hello, at time.Duration) (*stream, *seqpb.Welcome, error) {
	if t.admitFrom != 0 && at < t.admitFrom {
		return nil, nil, refused(seqpb.RefusalCode_REFUSAL_NOT_READY, "the Set was recovered, and waits a few seconds for the other Sets and its old machines")
	}
	t.mu.Lock()
	if t.greeting[h.Node] {
		t.mu.Unlock()
		return nil, nil, refused(seqpb.RefusalCode_REFUSAL_NODE_IN_USE, "another hello of node %q is being answered", h.Node)
	}
	if err := status.CheckVersion("AllocSvr "+h.Node, h.MaxVersion, max(t.minVersion, t.l.group.ClusterVersion())); err != nil {
		t.mu.Unlock()
		return nil, nil, refused(seqpb.RefusalCode_REFUSAL_WRONG_VERSION, "%v", err)
	}
	t.greeting[h.Node] = true
	t.mu.Unlock()
	defer func() {
		t.mu.Lock()
		delete(t.greeting, h.Node)
		t.mu.Unlock()
	}()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(t.ctx, cancel)()

	rep, err := t.resume(ctx, h)
	resumed, whyNot := err == nil, notResumed("")
	if errors.As(err, &whyNot) {
		id, used := t.nodeInUse(h.Node, at)
		if !used {
			id, used = t.memberMayReturn(h.Node)
		}
		if used {
			return nil, nil, refused(seqpb.RefusalCode_REFUSAL_NODE_IN_USE,
				"node %q has a live session (%d): give each allocsvr its own name, or wait until the lease of the other has run out", h.Node, id)
		}
		rep, err = t.l.group.Propose(ctx, state.Register{Node: h.Node, Addr: h.Addr, RedisAddr: h.RedisAddr, HTTPAddr: h.HttpAddr, Version: h.Version})
		if err == nil && rep.Refusal != state.OK {
			return nil, nil, status.Invalidf("the registration was refused")
		}
	}
	switch {
	case err == nil:
	case errors.As(err, new(*status.Refused)):
		return nil, nil, err
	case t.ctx.Err() != nil:
		return nil, nil, raftnode.ErrNotLeader
	default:
		return nil, nil, refused(seqpb.RefusalCode_REFUSAL_NOT_READY, "%v", err)
	}
	st := &stream{term: t, node: h.Node, addr: h.Addr, session: rep.Session.ID, incarnation: rep.Session.Incarnation, maxVersion: h.MaxVersion, poked: make(chan struct{}, 1), held: make(chan []*seqpb.KeyRef)}
	w := t.welcome(&rep.Session, resumed, string(whyNot))
	st.ttl = time.Duration(w.TtlMs) * time.Millisecond
	t.enter(st, at)
	switch {
	case !resumed:
		t.l.cfg.Events.Note(state.Event{Kind: "node joined", About: h.Node, Detail: string(whyNot)})
	case h.Started:
		t.l.cfg.Events.Note(state.Event{Kind: "node restarted", About: h.Node, Detail: "resumed from its arena"})
	}
	t.log.Info("session attached", zap.Uint64("session", uint64(st.session)), zap.String("node", h.Node),
		zap.Uint32("incarnation", uint32(st.incarnation)), zap.Bool("resumed", resumed), zap.String("not_resumed", string(whyNot)))
	return st, w, nil
}

// enter registers a session's new stream and renews its lease. No leadership check is needed,
// because committing the session's Raft entry has just proved that this node is the leader.
func (t *term) enter(st *stream, at time.Duration) {
	t.mu.Lock()
	old := t.streams[st.session]
	st.reach = t.firstReach(st.node)
	t.streams[st.session] = st
	if _, known := t.adopted[st.session]; !known {
		t.adopted[st.session] = st.incarnation
	}
	_ = t.l.group.Read(func(st *state.State) { t.updateLeaseLength(&st.Meta) })
	t.book.Heard(st.session, st.incarnation, at)
	t.liveness.heard(st.session, at)
	t.mu.Unlock()
	if old != nil {
		old.finish(nil)
	}
	t.poke()
}

// nodeInUse reports whether a node with this name already has an open stream. If so, it marks that
// stream's session as probably dead, because the usual cause is that the node has rebooted.
func (t *term) nodeInUse(node string, at time.Duration) (terms.SessionID, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id, st := range t.streams {
		if st.node == node {
			t.liveness.suspect(id, at)
			t.poke()
			return id, true
		}
	}
	return 0, false
}

func (t *term) welcome(ses *state.SessionState, resumed bool, whyNot string) *seqpb.Welcome {
	cfg := &t.l.cfg
	w := &seqpb.Welcome{
		Set: cfg.Set, Session: uint64(ses.ID), Incarnation: uint32(ses.Incarnation), Resumed: resumed, NotResumed: whyNot,
		BatchSeq: uint64(ses.LastBatch), StoreId: cfg.Self.ID,
	}
	// Ignore the error: Read fails only if the state machine has failed, which fails all later
	// requests.
	_ = t.l.group.Read(func(st *state.State) {
		g := &st.Meta.Genesis
		ttl := st.Meta.Lease
		w.TtlMs, w.MarginMs, w.HeartbeatMs = millis(ttl), millis(lease.Margin(ttl)), millis(heartbeatOf(ttl))
		w.Users = st.Meta.EncodedUsers()
		w.Pass = g.Pass(ses.ID, ses.Node)
		w.ClusterId, w.Founding, w.Sections, w.Spaces = g.ClusterID, g.BootstrapID, g.Sections, status.Spaces(st.Meta.Spaces())
	})
	return w
}

func millis(d time.Duration) uint32 { return uint32(d / time.Millisecond) }
