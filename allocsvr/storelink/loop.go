package storelink

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

type stream struct {
	gen    uint64
	addr   string
	conn   StoreConn
	out    chan *seqpb.SessionUp
	ctx    context.Context
	cancel context.CancelFunc
	routed bool
}

// event is an input to the state machine. gen identifies the stream, and exactly one other field is
// set.
type event struct {
	gen     uint64
	opened  StoreConn
	broken  error
	down    *seqpb.SessionDown
	leave   string
	abandon string
	report  bool
	// The result of polling the stores for their bootstrap IDs. It is non-nil even if no store
	// replied.
	ids bootstrapIDs
	// stores has the addresses that the poll has asked.
	stores []string
}

// outMax limits the messages waiting to be sent on a stream. If the limit is reached, the stream is
// treated as broken.
const outMax = 8

func (s *Session) post(ctx context.Context, e event) {
	select {
	case s.events <- e:
	case <-ctx.Done():
	}
}

func (s *Session) run(ctx context.Context) {
	defer close(s.done)
	m := newMachine(s.cfg.Peer, s.cfg.Stores, s.cfg.Resume, s.cfg.Bugs, s.cfg.Jitter)
	m.number = s.cfg.Arena.Progress().Heartbeat
	l := loop{s: s, m: m, ctx: ctx, quietUntil: map[string]time.Duration{}}
	defer l.finish()
	s.wg.Go(func() { s.watchBootstrapIDs(ctx) })
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		if at, ok := m.wake(); ok {
			// Wait at least a millisecond, because the timer's clock and Config.Clock may disagree.
			timer.Reset(max(at-s.cfg.Clock.Now(), time.Millisecond))
		} else {
			timer.Stop()
		}
		var acts []action
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
			m.shortOfCPU = s.cfg.ShortOfCPU != nil && s.cfg.ShortOfCPU()
			acts = m.tick(s.cfg.Clock.Now())
		case e := <-s.events:
			acts = l.take(e)
		}
		l.execute(acts)
	}
}

// loop holds the connection state of the session's event loop, so that the state machine itself
// does no I/O.
type loop struct {
	s   *Session
	m   *machine
	ctx context.Context
	cur *stream
	// quietUntil rate-limits logging. It maps each unreachable store to the time when it may be
	// logged again.
	quietUntil map[string]time.Duration
}

const unreachableLogEvery = 10 * time.Second

func (l *loop) take(e event) []action {
	now := l.s.cfg.Clock.Now()
	switch {
	case e.leave != "":
		return l.m.leave(e.leave)
	case e.report:
		return l.m.report(now)
	case e.abandon != "":
		return l.m.abandon(now, e.abandon)
	case e.ids != nil:
		if len(e.ids) > 0 {
			l.m.stores = e.stores
		}
		return l.m.handleBootstrapIDs(now, e.ids)
	case e.broken != nil:
		if l.cur != nil && l.cur.gen == e.gen && (l.cur.conn != nil || now >= l.quietUntil[l.cur.addr]) {
			l.quietUntil[l.cur.addr] = now + unreachableLogEvery
			l.s.log.Info("session stream broken", zap.String("store", l.cur.addr), zap.Error(e.broken))
		}
		return l.m.broken(now, e.gen)
	case e.opened != nil:
		if l.cur == nil || l.cur.gen != e.gen {
			return nil // The stream is obsolete. The goroutine that opened it closes the connection.
		}
		l.cur.conn = e.opened
		return l.m.opened(e.gen)
	}
	defer func() { l.s.heartbeat.Store(int64(l.m.answered)) }()
	if version := e.down.GetClusterVersion(); e.gen == l.m.gen && version != 0 {
		l.s.clusterVersion.Store(version)
	}
	return l.m.down(now, e.gen, e.down)
}

func (l *loop) execute(acts []action) {
	for _, a := range acts {
		switch a := a.(type) {
		case connect:
			l.connect(a)
		case disconnect:
			l.disconnect(a.gen)
		case send:
			if h := a.up.Hello; h != nil && h.ResumeSession != 0 {
				p := l.s.cfg.Arena.Progress()
				h.BatchSent, h.BatchAcked, h.Heartbeat = uint64(p.BatchSent), uint64(p.BatchAcked), p.Heartbeat
			}
			l.send(a.gen, a.up)
		case beat:
			hb := &seqpb.Heartbeat{Number: a.number}
			l.s.cfg.Handler.Load(hb)
			l.s.cfg.Arena.Note(l.m.id.Session, arena.Progress{Heartbeat: a.number})
			l.send(a.gen, &seqpb.SessionUp{Heartbeat: hb})
		case welcomed:
			if !l.welcomed(a) {
				return // The stream was closed, so skip its remaining actions.
			}
		case leased:
			l.s.lease.Store(a.holder)
		case renewed:
			l.s.cfg.Handler.Renewed()
		case lost:
			l.s.log.Warn("session lost", zap.String("reason", a.reason))
			l.s.setLink(nil)
			l.s.cfg.Handler.Lost(a.reason)
		case outdated:
			l.s.cfg.Handler.Outdated(a.reason)
		case directed:
			l.s.cfg.Handler.Directed(a.directive)
		case held:
			l.s.cfg.Handler.Held(a.keys)
		case admitted:
			l.s.cfg.Handler.Admitted(a.users)
		case routed:
			if !l.routed(a) {
				return
			}
		case ended:
			l.s.log.Info("session ended")
			l.s.setLink(nil)
			l.s.cfg.Handler.Ended()
		case refused:
			l.s.cfg.Handler.Refused(a.err)
		case nameTaken:
			l.s.log.Warn("waiting for this node's name to become free", zap.String("reason", a.message))
		case checkBootstrapIDs:
			notify.Ring(l.s.recheckBootstrap)
		case outlived:
			l.outlived(a.ids)
		}
	}
}

func (l *loop) outlived(f bootstrapIDs) {
	now, was := l.s.cfg.Clock.Now(), l.m.own().id
	if err := l.s.cfg.Handler.Outlived(f.String()); err != nil {
		l.execute(l.m.suspend(now, err.Error()))
		return
	}
	l.execute(l.m.forget(now, fmt.Sprintf("the set was bootstrapped again: its stores have bootstrap ID %v, the session had %s", f, was)))
}

func (l *loop) connect(a connect) {
	ctx, cancel := context.WithCancel(l.ctx)
	st := &stream{gen: a.gen, addr: a.addr, out: make(chan *seqpb.SessionUp, outMax), ctx: ctx, cancel: cancel}
	l.cur = st
	l.s.wg.Go(func() { l.s.serve(st) })
}

func (l *loop) disconnect(gen uint64) {
	if l.cur == nil || l.cur.gen != gen {
		return
	}
	l.s.setLink(nil)
	l.cur.cancel()
	l.cur = nil
}

func (l *loop) send(gen uint64, up *seqpb.SessionUp) {
	if l.cur == nil || l.cur.gen != gen {
		return
	}
	select {
	case l.cur.out <- up:
	default:
		l.execute(l.m.broken(l.s.cfg.Clock.Now(), gen))
	}
}

// Handles the leader's handshake reply. The session's identity is persisted before any batch can
// use the connection.
func (l *loop) welcomed(a welcomed) bool {
	if l.cur == nil || l.cur.gen != a.gen {
		return false
	}
	w := a.welcome
	if err := l.s.cfg.Handler.Welcomed(w); err != nil {
		l.s.log.Error("cannot attach the session", zap.Uint64("session", w.Session), zap.Error(err))
		l.execute(l.m.broken(l.s.cfg.Clock.Now(), a.gen))
		return false
	}
	l.s.log.Info("session attached", zap.Uint64("session", w.Session), zap.Uint32("incarnation", w.Incarnation),
		zap.Bool("resumed", w.Resumed), zap.String("store", a.addr))
	l.s.mu.Lock()
	// Skip one batch sequence number, so that the saved number is never 0. In a handshake, 0 means
	// "unknown".
	l.s.seq = max(l.s.seq, terms.BatchSeq(w.BatchSeq), l.s.cfg.Arena.Progress().BatchSent) + 1
	l.s.cfg.Arena.Note(l.m.id.Session, arena.Progress{BatchSent: l.s.seq})
	l.s.mu.Unlock()
	l.s.setLink(&link{id: l.m.id, addr: a.addr, store: w.StoreId, conn: l.cur.conn, gen: a.gen, timeout: l.m.ttl, ctx: l.cur.ctx})
	return true
}

// Passes a route update to the Handler. If the Handler rejects an incremental update, the session
// reconnects to get the full table. If it rejects a full table, the error is only logged.
func (l *loop) routed(a routed) bool {
	err := l.s.cfg.Handler.Routed(a.routes)
	switch {
	case l.cur == nil:
		return false
	case err == nil:
		l.cur.routed = true
	case l.cur.routed:
		l.s.log.Warn("restarting the session stream to fetch all routes", zap.String("store", l.cur.addr), zap.Error(err))
		l.execute(l.m.broken(l.s.cfg.Clock.Now(), l.cur.gen))
		return false
	default:
		l.s.log.Error("routes rejected", zap.String("store", l.cur.addr), zap.Error(err))
	}
	return true
}

func (l *loop) finish() {
	l.m.revoke()
	l.execute(l.m.close())
	l.s.wg.Wait()
}

var errStreamEnded = errors.New("the store ended the stream")

func (s *Session) serve(st *stream) {
	defer st.cancel()
	conn, err := s.cfg.Dial(st.addr)
	if err != nil {
		s.post(st.ctx, event{gen: st.gen, broken: fmt.Errorf("dial: %w", err)})
		return
	}
	// Do not reuse the connection after the stream ends, because it may be stuck.
	defer conn.Close()
	rpc, err := conn.Session(st.ctx)
	if err != nil {
		s.post(st.ctx, event{gen: st.gen, broken: fmt.Errorf("open: %w", err)})
		return
	}
	s.post(st.ctx, event{gen: st.gen, opened: conn})
	var sending sync.WaitGroup
	sending.Go(func() { s.sendLoop(st, rpc) })
	// Unblock Recv when the stream is abandoned, even if the transport ignores the context.
	stop := context.AfterFunc(st.ctx, func() { _ = conn.Close() })
	for {
		d, err := rpc.Recv()
		if err == nil && d == nil {
			err = errStreamEnded
		}
		if err != nil {
			s.post(st.ctx, event{gen: st.gen, broken: err})
			break
		}
		s.post(st.ctx, event{gen: st.gen, down: d})
		if st.ctx.Err() != nil {
			break
		}
	}
	st.cancel()
	stop()
	sending.Wait()
}

func (s *Session) sendLoop(st *stream, rpc SessionStream) {
	for {
		select {
		case <-st.ctx.Done():
			_ = rpc.CloseSend()
			return
		case up := <-st.out:
			if err := rpc.Send(up); err != nil {
				s.post(st.ctx, event{gen: st.gen, broken: fmt.Errorf("send: %w", err)})
				return
			}
		}
	}
}
