package storelink

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/internal/commitstream"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// Execute commits one batch with the session's current identity and the next sequence number,
// waiting for a leader if necessary. After an error the outcome is unknown, but a retry is safe
// because every operation is idempotent. Calls must not overlap.
func (s *Session) Execute(ctx context.Context, ops []state.Op) ([]state.OpResult, error) {
	if _, err := s.await(ctx); err != nil {
		return nil, err
	}
	done := make(chan func() ([]state.OpResult, error), 1)
	s.start(ops, 0, func(outcome func() ([]state.OpResult, error)) { done <- outcome })
	select {
	case outcome := <-done:
		return outcome()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (s *Session) depth() (int, <-chan struct{}) {
	l, changed := s.linkNow()
	switch {
	case l == nil:
		return 0, changed
	case s.streams(l):
		return commitstream.InFlightMax, changed
	}
	return 1, changed
}

// streams reports whether batches on this connection can be pipelined over one stream. Older stores
// need a separate RPC per batch.
func (s *Session) streams(l *link) bool {
	_, ok := l.conn.(commitstream.Dialer)
	return ok && s.clusterVersion.Load() >= state.RoundVersion
}

// start gives a batch the next sequence number, saves that number in the arena, and sends the
// batch. The number lets the stores reject a late attempt after its retry. It is saved first, so
// the stores are ahead of an arena only if that is an old copy. Without a leader start fails before
// saving, so that an outage does not advance the number in the arena.
func (s *Session) start(ops []state.Op, callers int, done func(outcome func() ([]state.OpResult, error))) {
	s.mu.Lock()
	l := s.link
	if l == nil {
		s.mu.Unlock()
		done(func() ([]state.OpResult, error) { return nil, ErrNoLeader })
		return
	}
	s.seq++
	b := state.Batch{Session: l.id.Session, Incarnation: l.id.Incarnation, Seq: s.seq, Ops: ops}
	s.cfg.Memory.Note(b.Session, arena.Progress{BatchSent: b.Seq})
	b.Acked = s.cfg.Memory.Progress().BatchAcked
	if l.stream == nil || l.stream.ctx.Err() != nil || (l.stream.unary && s.streams(l)) {
		l.stream = s.openStream(l)
	}
	stream := l.stream
	s.mu.Unlock()
	if s.clusterVersion.Load() < 2 {
		// Cluster version 1 does not support the Issued and IfAbsent flags. In such a cluster,
		// importing a counter from another system is reported as a gap.
		for i := range ops {
			ops[i].Issued, ops[i].IfAbsent = false, false
		}
	}
	stream.send(&seqpb.ExecuteRequest{
		ClusterId: l.id.ClusterID, Founding: l.id.Founding, Pass: []byte(l.id.Pass), Waiting: uint32(callers),
		Batch: codec.EncodeCommand(make([]byte, 0, 32*len(ops)+32), b),
	}, func(rep *seqpb.ExecuteReply, err error) {
		done(func() ([]state.OpResult, error) {
			if err != nil {
				return nil, fmt.Errorf("store %s: %w", l.addr, err)
			}
			return s.outcome(l, &b, rep)
		})
	})
}

// outcome returns a batch's results only if the stores applied it. It saves the acknowledgment in
// the arena before any result is used, so that stores which later lack the batch are recognized as
// rolled back.
func (s *Session) outcome(l *link, b *state.Batch, rep *seqpb.ExecuteReply) ([]state.OpResult, error) {
	refused := s.checkRefusal(l, rep.Refusal) // This may reconnect.
	if refused != nil {
		return nil, refused
	}
	if rep.CallersWaiting {
		s.throttle.NoteCallers()
	}
	if rep.Growth != 0 {
		s.growth.Store(rep.Growth)
	}
	out, err := codec.DecodeReply(rep.Outcome)
	if err != nil {
		return nil, fmt.Errorf("store %s: outcome: %w", l.addr, err)
	}
	switch out.Refusal {
	case state.OK:
		if out.RequestsSinceMS != 0 {
			s.requestsSince.Store(out.RequestsSinceMS)
		}
		s.cfg.Memory.Note(b.Session, arena.Progress{BatchAcked: b.Seq})
		return out.Results, nil
	case state.RefusedOldBatch:
		// The stores have already seen a later batch. A retry gets a higher sequence number.
		return nil, fmt.Errorf("store %s: batch %d was superseded by a later batch", l.addr, b.Seq)
	}
	// Either the session has ended or a restarted process has taken it over. Reconnect to find out
	// which.
	s.giveUp(l, fmt.Errorf("batch refused: %v", out.Refusal))
	return nil, fmt.Errorf("store %s: batch refused: %v", l.addr, out.Refusal)
}

var errNoOutcome = errors.New("the leader did not answer the batch in time")

// batchStream is a stream of batches to the leader, with a reply timeout. It closes on
// disconnection, on the first error, or on timeout, and then fails all batches in flight.
type batchStream struct {
	commitstream.Stream
	unary   bool
	timeout time.Duration
	ctx     context.Context
	end     context.CancelCauseFunc

	mu sync.Mutex
	// pending holds the unanswered batches. The goroutine that removes an entry must report its
	// outcome.
	pending map[*seqpb.ExecuteRequest]func(*seqpb.ExecuteReply, error)
	// replyTimer runs while batches are pending, and is reset by each reply.
	replyTimer *time.Timer
}

func (s *Session) openStream(l *link) *batchStream {
	st := &batchStream{unary: !s.streams(l), timeout: l.timeout, pending: map[*seqpb.ExecuteRequest]func(*seqpb.ExecuteReply, error){}}
	st.ctx, st.end = context.WithCancelCause(l.ctx)
	if st.unary {
		st.Stream = commitstream.Direct{Executor: unaryCalls{st.ctx, l.conn}}
	} else {
		st.Stream = l.conn.(commitstream.Dialer).CommitStream()
	}
	st.replyTimer = time.AfterFunc(st.timeout, func() { st.end(errNoOutcome) })
	context.AfterFunc(st.ctx, func() {
		_ = st.Close()
		st.mu.Lock()
		pending := st.pending
		st.pending = nil
		st.replyTimer.Stop()
		st.mu.Unlock()
		for _, done := range pending {
			done(nil, context.Cause(st.ctx))
		}
	})
	return st
}

// send calls done exactly once: with the reply, or with an error when the stream ends first.
func (st *batchStream) send(q *seqpb.ExecuteRequest, done func(*seqpb.ExecuteReply, error)) {
	st.mu.Lock()
	if st.pending == nil {
		st.mu.Unlock()
		done(nil, context.Cause(st.ctx))
		return
	}
	st.pending[q] = done
	if len(st.pending) == 1 {
		st.replyTimer.Reset(st.timeout)
	}
	st.mu.Unlock()
	st.StartExecute(q, func(rep *seqpb.ExecuteReply, err error) {
		if err != nil {
			st.end(err)
			return
		}
		st.mu.Lock()
		done := st.pending[q]
		delete(st.pending, q)
		if len(st.pending) == 0 {
			st.replyTimer.Stop()
		} else {
			st.replyTimer.Reset(st.timeout)
		}
		st.mu.Unlock()
		if done != nil {
			done(rep, nil)
		}
	})
}

type unaryCalls struct {
	ctx  context.Context
	conn StoreConn
}

func (u unaryCalls) StartExecute(q *seqpb.ExecuteRequest, done func(*seqpb.ExecuteReply, error)) {
	go func() { done(u.conn.Execute(u.ctx, q)) }()
}
