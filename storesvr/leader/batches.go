package leader

import (
	"fmt"
	"slices"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
	"github.com/seqsvr/seqsvr/storesvr/state/parcel"
)

const (
	// batchOpsMax limits the number of operations in one batch, and also in one Raft log entry.
	batchOpsMax = 4096
	// batchesMissedMax limits how many batch numbers an AllocSvr may skip. Batch numbers must
	// increase, so one huge number would make all later batches of the session look outdated.
	batchesMissedMax = 1 << 32
)

// StartExecute commits an AllocSvr's batch. It retains q.Batch, and commits batches in the order of
// the calls. done is called exactly once, possibly before StartExecute returns, and must not block.
// An error means that the outcome is unknown, unless the error's code states otherwise.
//
// An outcome is sent only after the batch is durable on a quorum and applied, so every later leader
// knows its numbers. A refusal means that the batch was not applied. If leadership is lost in
// between, done gets an error, and the next leader may or may not have the batch.
func (l *Leader) StartExecute(q *seqpb.ExecuteRequest, done func(*seqpb.ExecuteReply, error)) {
	refuse := func(r *seqpb.Refusal) {
		l.counts.refused(r)
		done(&seqpb.ExecuteReply{Refusal: r}, nil)
	}
	t := l.acting()
	if t == nil {
		refuse(l.Refusal())
		return
	}
	b, r := l.checkBatch(q)
	if r != nil {
		refuse(r)
		return
	}
	t.acted(b.Session, b.Incarnation)
	if q.Waiting > 0 {
		l.throttle.NoteCallers()
	}
	data := q.Batch
	if slices.ContainsFunc(b.Ops, func(op state.Op) bool { return op.Kind == state.OpRelease }) {
		t.fillNext(&b)
		data = codec.EncodeCommand(nil, b)
	}
	if l.cfg.Bugs.AckBeforeCommit {
		done(l.ackBeforeCommit(b))
		return
	}
	admitted := notify.Take(l.executes)
	if !admitted {
		refuse(status.Refusal(seqpb.RefusalCode_REFUSAL_BUSY, "%d batches are under way, which is the limit", executesMax))
		return
	}
	l.combiner.Add(waitingBatch{Data: data, Ops: weightOf(&b), Callers: min(int(q.Waiting), len(b.Ops)), Done: func(rep state.Reply, err error) {
		<-l.executes
		r := l.RefusalOf(err)
		switch {
		case r != nil:
			refuse(r)
		case err != nil:
			done(nil, err)
		default:
			done(l.executed(rep), nil)
		}
	}})
}

// weightOf returns how much of a log entry a batch takes, in operations.
func weightOf(b *state.Batch) int {
	weight := 0
	for i := range b.Ops {
		weight += parcel.Weight(len(b.Ops[i].Packed))
	}
	return weight
}

func (l *Leader) executed(rep state.Reply) *seqpb.ExecuteReply {
	l.counts.executed(&rep)
	out := &seqpb.ExecuteReply{Outcome: codec.EncodeReply(nil, rep), CallersWaiting: l.throttle.Busy()}
	setOpen := rep.Refusal == state.OK && rep.Detail == "" // A closed Set gives its reason there.
	if setOpen {
		out.Growth = l.group.Growth().Total
	}
	return out
}

// commitRound commits batches as one log entry, and returns their replies once it is applied. Any
// reply that cannot be matched to its batch makes the outcome of all unknown.
func (l *Leader) commitRound(batches []waitingBatch, proposed func()) ([]state.Reply, error) {
	round, err := l.newRound()
	if err != nil {
		return nil, err
	}
	encoded, size := make([][]byte, len(batches)), 64
	for i, b := range batches {
		encoded[i] = b.Data
		size += len(b.Data)
	}
	rep, err := l.group.ProposeInOrder(l.ctx, codec.EncodeRound(make([]byte, 0, size), round, encoded), proposed)
	if err == nil && len(rep.Batches) != len(batches) {
		err = &raftnode.UnknownOutcomeError{Err: fmt.Errorf("the round was refused: %v", rep.Refusal)}
	}
	return rep.Batches, err
}

// checkBatch keeps out of the log what the replicas could not decode or must not accept from this
// caller. It does not check ownership, which may change before the batch is applied: the state
// machine's fence does.
func (l *Leader) checkBatch(q *seqpb.ExecuteRequest) (state.Batch, *seqpb.Refusal) {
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
	if l.group.ClusterVersion() < uint32(q.Batch[0]) {
		// In a round, it would make the other batches fail too.
		return state.Batch{}, status.Invalid("a batch of cluster version %d, which is not enabled", q.Batch[0])
	}
	if len(b.Ops) > batchOpsMax {
		return state.Batch{}, status.Invalid("a batch of %d ops, at most %d are allowed", len(b.Ops), batchOpsMax)
	}
	return b, l.checkSession(&b, q.Pass)
}

// checkSession rejects a batch whose session has ended, whose session token is wrong, or whose
// number is implausibly high.
func (l *Leader) checkSession(b *state.Batch, pass []byte) (r *seqpb.Refusal) {
	err := l.group.Read(func(st *state.State) {
		ses, g := st.Meta.Sessions[b.Session], &st.Meta.Genesis
		switch {
		case ses == nil && g.Key == "":
		case ses == nil:
			r = status.Refusal(seqpb.RefusalCode_REFUSAL_SESSION_EXPIRED, "session %d has ended", b.Session)
		case !g.Shows(pass, b.Session, ses.Node):
			r = status.Invalid("a batch for session %d without its session token", b.Session)
		case b.Seq > ses.LastBatch && b.Seq-ses.LastBatch > batchesMissedMax:
			r = status.Invalid("batch %d of session %d follows batch %d: the batch number is too far ahead", b.Seq, b.Session, ses.LastBatch)
		}
	})
	if err != nil {
		return status.Refusal(seqpb.RefusalCode_REFUSAL_NOT_READY, "%v", err)
	}
	return r
}

// acted notes that a session has sent a batch in the given incarnation, and so may have served
// requests. An arena saved in an earlier incarnation must not resume the session after that.
func (t *term) acted(id terms.SessionID, inc terms.Incarnation) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if have, known := t.adopted[id]; known && inc > have {
		t.adopted[id] = inc
	}
}

// ackBeforeCommit implements the injected bug AckBeforeCommit. It replies with the batch's
// predicted outcome, and proposes the batch without waiting for the commit.
func (l *Leader) ackBeforeCommit(b state.Batch) (*seqpb.ExecuteReply, error) {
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
