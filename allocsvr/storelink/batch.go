package storelink

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/wire/commitstream"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

func (s *Session) bulkThrottle() *admission.Throttle { return &s.throttle }

func (s *Session) depth() (int, <-chan struct{}) {
	l, changed := s.linkNow()
	if l == nil {
		return 0, changed
	}
	return commitstream.InFlightMax, changed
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
	s.cfg.Arena.Note(b.Session, arena.Progress{BatchSent: b.Seq})
	b.Acked = s.cfg.Arena.Progress().BatchAcked
	if l.stream == nil || l.stream.ctx.Err() != nil {
		l.stream = l.openStream()
	}
	stream := l.stream
	s.mu.Unlock()
	stream.send(&seqpb.ExecuteRequest{
		ClusterId: l.id.ClusterID, Founding: l.id.BootstrapID, Pass: []byte(l.id.Pass), Waiting: uint32(callers),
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
		s.cfg.Arena.Note(b.Session, arena.Progress{BatchAcked: b.Seq})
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

func (l *link) openStream() *batchStream {
	st := &batchStream{Stream: l.conn.CommitStream(), timeout: l.timeout, pending: map[*seqpb.ExecuteRequest]func(*seqpb.ExecuteReply, error){}}
	st.ctx, st.end = context.WithCancelCause(l.ctx)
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
