package leader

import (
	"cmp"
	"context"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/lease"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

const (
	sessionProtocol = 1
	helloTimeout    = 5 * time.Second
)

// stream is one AllocSvr's open session stream. It keeps only the newest pending message of each
// kind, so a slow peer causes no backlog and receives the current state when it is ready.
type stream struct {
	term        *term
	node, addr  string
	session     terms.SessionID
	incarnation terms.Incarnation
	maxVersion  uint32
	// toldVersion is the cluster version that was last sent to the AllocSvr. Only the sending
	// goroutine uses it.
	toldVersion uint32
	// ttl is the lease duration that the AllocSvr was told when it connected. gotHeartbeat is set
	// once it has sent a heartbeat on this stream. Both are guarded by term.mu.
	ttl          time.Duration
	gotHeartbeat bool
	reachability

	mu sync.Mutex
	// Heartbeats are numbered. ack is the newest one that may be acknowledged, and acked is the
	// newest one that has been.
	ack, acked uint64
	over       bool
	// last is the final message to send once the stream is over. If it is nil, the stream closes
	// without a message.
	last  *seqpb.SessionDown
	poked chan struct{}
	// held delivers lists of keys whose space has become exact, for this AllocSvr to release.
	held chan []*seqpb.KeyRef
}

func (st *stream) poke() {
	notify.Ring(st.poked)
}

func (st *stream) finish(w *seqpb.SessionDown) {
	st.mu.Lock()
	if !st.over {
		st.over, st.last = true, w
	}
	st.mu.Unlock()
	st.poke()
}

func (st *stream) verified(number uint64) {
	st.mu.Lock()
	st.ack = max(st.ack, number)
	st.mu.Unlock()
	st.poke()
}

// Session serves one AllocSvr's stream while this node is the leader. The stream's Recv must
// unblock when Session returns, so that the receiving goroutine can exit.
func (l *Leader) Session(s seqpb.Store_SessionServer) error {
	if !l.streams.Enter() {
		return status.Refusef(seqpb.Code_CODE_NOT_READY, "%v", raftnode.ErrStopping)
	}
	defer l.streams.Leave()
	if !notify.Take(l.streamsN) {
		return l.refuse(s, refused(seqpb.RefusalCode_REFUSAL_BUSY, "%d sessions are open, which is the limit", streamsMax))
	}
	defer func() { <-l.streamsN }()
	ctx, cancel := context.WithCancel(s.Context())
	defer cancel()
	if !l.streams.Enter() {
		return status.Refusef(seqpb.Code_CODE_NOT_READY, "%v", raftnode.ErrStopping)
	}
	hello, attached := make(chan received, 1), make(chan func(received), 1)
	go func() {
		defer l.streams.Leave()
		defer cancel()
		hello <- l.receive(s)
		select {
		case hear := <-attached:
			for r := l.receive(s); r.err == nil && ctx.Err() == nil; r = l.receive(s) {
				hear(r)
			}
		case <-ctx.Done():
		}
	}()
	h := l.awaitHello(ctx, hello)
	if h.err != nil {
		return h.err
	}
	t := l.term.Load()
	hearing := t != nil && t.hearing.Load()
	if !hearing {
		t = l.acting()
	}
	if t == nil {
		if raft := l.group.Status(); raft.Leader != "" {
			l.redirected.Store(&redirect{raft.Term, h.at})
		}
		return l.refuse(s, raftnode.ErrNotLeader)
	}
	if err := l.checkHello(h.msg.Hello); err != nil {
		return l.refuse(s, err)
	}
	if proven := access.From(ctx).Node; !mayBeNamed(proven, h.msg.Hello.Node) {
		return l.refuse(s, status.Invalidf("it claims to be %q, but its certificate names %q", h.msg.Hello.Node, proven))
	}
	if hearing {
		return l.refuse(s, cmp.Or(t.closeIfRolledBack(ctx, h.msg.Hello), raftnode.ErrNotLeader))
	}
	if h.msg.Hello.ClaimMs != 0 {
		return l.answerClaim(ctx, t, s, h)
	}
	st, w, err := t.attach(ctx, h.msg.Hello, h.at)
	if err != nil {
		return l.refuse(s, err)
	}
	defer st.detach()
	if l.cfg.Probe != nil {
		defer notify.Background(ctx, st.probe)()
	}
	st.toldVersion = l.group.ClusterVersion()
	if err := s.Send(&seqpb.SessionDown{Welcome: w, ClusterVersion: st.toldVersion}); err != nil {
		return err
	}
	attached <- func(r received) { st.handle(ctx, r) }
	return st.sendLoop(ctx, s)
}

// mayBeNamed reports whether a caller may register under a name. proven is the name in its certificate, or "" without
// TLS. A pool's certificate is good for every member of that pool.
func mayBeNamed(proven, name string) bool {
	if pool := terms.PoolOf(proven); pool != "" {
		return pool == terms.PoolOf(name)
	}
	return proven == "" || proven == name
}

func (l *Leader) refuse(s seqpb.Store_SessionServer, err error) error {
	r := l.RefusalOf(err)
	if r == nil {
		r = status.Refusal(seqpb.RefusalCode_REFUSAL_NOT_READY, "%v", err)
	}
	l.counts.refused(r)
	return s.Send(&seqpb.SessionDown{Refusal: r})
}

type received struct {
	msg *seqpb.SessionUp
	at  time.Duration
	err error
}

func (l *Leader) receive(s seqpb.Store_SessionServer) received {
	m, err := s.Recv()
	now := l.cfg.Clock.Now()
	if err == nil {
		l.contacted.Store(int64(now))
	}
	return received{msg: m, at: now, err: err}
}

func (l *Leader) awaitHello(ctx context.Context, hello <-chan received) received {
	select {
	case r := <-hello:
		if r.err == nil && r.msg.GetHello() == nil {
			r.err = status.Refusef(seqpb.Code_CODE_INVALID_ARGUMENT, "a session begins with a hello")
		}
		return r
	case <-time.After(helloTimeout):
		return received{err: status.Refusef(seqpb.Code_CODE_INVALID_ARGUMENT, "no hello within %v", helloTimeout)}
	case <-ctx.Done():
		return received{err: ctx.Err()}
	case <-l.ctx.Done():
		return received{err: status.Refusef(seqpb.Code_CODE_NOT_READY, "%v", raftnode.ErrStopping)}
	}
}

func refused(code seqpb.RefusalCode, format string, args ...any) error {
	return &status.Refused{Refusal: status.Refusal(code, format, args...)}
}

func reconnectRequest(why string) *seqpb.SessionDown {
	return &seqpb.SessionDown{Refusal: status.Refusal(seqpb.RefusalCode_REFUSAL_NOT_READY, "%s", why)}
}

func (st *stream) detach() {
	t := st.term
	t.mu.Lock()
	if t.streams[st.session] == st {
		delete(t.streams, st.session)
	}
	t.mu.Unlock()
	t.poke()
}

func (st *stream) handle(ctx context.Context, r received) {
	t := st.term
	switch {
	case r.msg.GetHeartbeat() != nil:
		hb := r.msg.Heartbeat
		// Confirm leadership after the heartbeat arrives, so that a deposed leader cannot renew a
		// lease.
		if t.confirm(ctx) != nil {
			return
		}
		if st.heard(hb, r.at) {
			st.verified(hb.Number)
		}
	case r.msg.GetLeaving() != nil:
		t.log.Info("session wants to leave", zap.Uint64("session", uint64(st.session)), zap.String("reason", r.msg.Leaving.Reason))
		rep, err := t.l.group.Propose(t.ctx, state.Leave{Session: st.session, Incarnation: st.incarnation})
		if err != nil || rep.Refusal != state.OK {
			st.finish(reconnectRequest("the leave request could not be committed: reconnect"))
		}
	}
}

// heard renews the session's lease. It returns false if the heartbeat must not be
// acknowledged.
func (st *stream) heard(hb *seqpb.Heartbeat, at time.Duration) bool {
	t := st.term
	t.mu.Lock()
	defer t.mu.Unlock()
	t.beats[st.session] = max(t.beats[st.session], hb.Number)
	if t.streams[st.session] != st || t.doomed[lease.Session{ID: st.session, Incarnation: st.incarnation}] {
		return false
	}
	live, sections := false, uint32(0)
	if err := t.l.group.Read(func(s *state.State) {
		ses := s.Meta.Sessions[st.session]
		live = ses != nil && ses.Incarnation == st.incarnation
		sections = s.Meta.Genesis.Sections
		t.updateLeaseLength(&s.Meta)
	}); err != nil || !live {
		return false
	}
	st.gotHeartbeat = true
	t.noteRunning(st.session, at)
	t.book.Heard(st.session, st.incarnation, at)
	if t.liveness.silent(st.session, at) {
		t.poke() // the node is responsive again, so reconsider section placement
	}
	t.liveness.heard(st.session, at)
	t.adopted[st.session] = st.incarnation
	if ld := loadOf(hb, sections); ld != nil {
		t.loads[st.session] = ld
		if ld.stopping {
			t.poke() // Handovers to this node need another target.
		}
	}
	return true
}

// loadOf extracts the load from a heartbeat. It returns nil if the data is inconsistent.
func loadOf(hb *seqpb.Heartbeat, sections uint32) *load {
	n := len(hb.Section)
	if n > int(sections) || len(hb.SectionKeys) != n || len(hb.SectionRate) != n {
		return nil
	}
	ld := &load{keys: hb.Keys, rate: hb.Rate, steps: hb.Steps, storeMS: hb.StoreMs, report: hb.Report, stopping: hb.Stopping, sections: make(map[terms.Section]sectionLoad, n)}
	ld.released = releasedOf(hb, sections)
	for i, s := range hb.Section {
		ld.sections[terms.Section(s)] = sectionLoad{keys: hb.SectionKeys[i], rate: float64(hb.SectionRate[i])}
	}
	return ld
}
