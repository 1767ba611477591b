package leader

import (
	"context"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

const (
	// batchOpsMax bounds one batch, as raftnode.EntryMax does.
	batchOpsMax = 4096
	// batchesMissedMax is by how much a batch's number may be above the last one that was
	// applied. After the highest there is no other.
	batchesMissedMax = 1 << 32
)

// Execute commits a batch of an AllocSvr and answers its outcome. An error means
// that the outcome is unknown, unless it says otherwise.
func (l *Store) Execute(ctx context.Context, q *seqpb.ExecuteRequest) (*seqpb.ExecuteReply, error) {
	rep, err := l.execute(ctx, q)
	l.counts.refused(rep.GetRefusal())
	return rep, err
}

func (l *Store) execute(ctx context.Context, q *seqpb.ExecuteRequest) (*seqpb.ExecuteReply, error) {
	t := l.acting()
	if t == nil {
		return &seqpb.ExecuteReply{Refusal: l.Refusal()}, nil
	}
	b, r := l.checkBatch(q)
	if r != nil {
		return &seqpb.ExecuteReply{Refusal: r}, nil
	}
	if !notify.Take(l.executes) {
		return &seqpb.ExecuteReply{Refusal: status.Refusal(seqpb.RefusalCode_REFUSAL_BUSY, "%d batches are under way, which is the limit", executesMax)}, nil
	}
	defer func() { <-l.executes }()
	t.acted(b.Session, b.Incarnation)
	t.fillNext(&b)
	if l.cfg.Bugs.AckBeforeCommit {
		return l.ackBeforeCommit(b)
	}
	rep, err := l.group.Propose(ctx, b)
	if r := l.RefusalOf(err); r != nil {
		return &seqpb.ExecuteReply{Refusal: r}, nil
	}
	if err != nil {
		return nil, err
	}
	l.counts.executed(&rep)
	out := &seqpb.ExecuteReply{Outcome: codec.EncodeReply(nil, rep)}
	if open := rep.Refusal == state.OK && rep.Detail == ""; open {
		out.Growth = l.group.Growth().Total
	}
	return out, nil
}

func (l *Store) checkBatch(q *seqpb.ExecuteRequest) (state.Batch, *seqpb.Refusal) {
	if r := l.checkCaller(q.ClusterId, q.Founding); r != nil {
		return state.Batch{}, r
	}
	if len(q.Batch) > raftnode.EntryMax {
		return state.Batch{}, status.Invalid("a batch of %d bytes, at most %d are allowed", len(q.Batch), raftnode.EntryMax)
	}
	c, err := codec.DecodeCommand(q.Batch)
	if err != nil {
		return state.Batch{}, status.Invalid("%v", err)
	}
	b, ok := c.(state.Batch)
	if !ok {
		return state.Batch{}, status.Invalid("a %T is not a batch of an allocsvr", c)
	}
	if len(b.Ops) > batchOpsMax {
		return state.Batch{}, status.Invalid("a batch of %d ops, at most %d are allowed", len(b.Ops), batchOpsMax)
	}
	return b, l.checkSession(&b, q.Pass)
}

// checkSession refuses a batch that is not of the session in whose name it comes.
func (l *Store) checkSession(b *state.Batch, pass []byte) (r *seqpb.Refusal) {
	if err := l.group.Read(func(st *state.State) {
		ses, g := st.Meta.Sessions[b.Session], &st.Meta.Genesis
		switch {
		case ses == nil && g.Key == "": // the state machine says what is wrong
		case ses == nil:
			r = status.Refusal(seqpb.RefusalCode_REFUSAL_SESSION_EXPIRED, "session %d has ended", b.Session)
		case !g.Shows(pass, b.Session, ses.Node):
			r = status.Invalid("a batch for session %d without its session token", b.Session)
		case b.Seq > ses.LastBatch && b.Seq-ses.LastBatch > batchesMissedMax:
			r = status.Invalid("batch %d of session %d, whose last one was %d: so many cannot be missing", b.Seq, b.Session, ses.LastBatch)
		}
	}); err != nil {
		return status.Refusal(seqpb.RefusalCode_REFUSAL_NOT_READY, "%v", err)
	}
	return r
}

// acted notes that an incarnation has done something.
func (t *term) acted(id terms.SessionID, inc terms.Incarnation) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if have, known := t.adopted[id]; known && inc > have {
		t.adopted[id] = inc
	}
}

// ackBeforeCommit is the bug of that name: it answers what the batch would do,
// and proposes it without waiting.
func (l *Store) ackBeforeCommit(b state.Batch) (*seqpb.ExecuteReply, error) {
	var rep state.Reply
	err := l.group.Read(func(st *state.State) {
		guess := state.New(state.NewMapKeys())
		guess.Meta, guess.Bugs = st.Meta.Clone(), st.Bugs
		for i := range b.Ops {
			k := b.Ops[i].Key
			if r, known := st.Keys.Get(k); known {
				guess.Keys.Put(k, r)
				guess.Keys.PutGaps(k, st.Keys.Gaps(k))
			}
		}
		rep = guess.Apply(st.Applied+1, b)
	})
	if err != nil {
		return nil, err
	}
	go func() { _, _ = l.group.Propose(l.ctx, b) }()
	return &seqpb.ExecuteReply{Outcome: codec.EncodeReply(nil, rep)}, nil
}
