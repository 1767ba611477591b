package leader

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// evidencePoll is how often a leader that waits for evidence looks whether the Set has been closed.
const evidencePoll = 50 * time.Millisecond

// awaitEvidence keeps the first leader after a stop of all stores from serving for one lease. Their data may be an old
// copy, and any AllocSvr may hold the proof. A running AllocSvr tries the stores several times in a lease. The
// leader examines each of its Hello messages, and then refuses it.
//
// A Set of one store does not wait, because each restart of that store would become an outage.
//
// It returns false if the term ends first.
func (t *term) awaitEvidence() bool {
	var wait time.Duration
	var open bool
	look := func(st *state.State) {
		if open = st.Closed == ""; len(st.Meta.Stores) > 1 {
			wait = st.Lease
		}
	}
	if t.l.group.Read(look) != nil || !open || wait == 0 {
		return true
	}
	t.log.Info("leading after a stop of all stores, but not serving until the AllocSvrs have checked the data", zap.Duration("for", wait))
	t.hearing.Store(true)
	defer t.hearing.Store(false)
	for began := time.Now(); open && time.Since(began) < wait; _ = t.l.group.Read(look) {
		if !notify.Pause(t.ctx, evidencePoll) {
			return false
		}
	}
	return true
}

// closeIfRolledBack closes the Set, and returns the refusal for the AllocSvr, if its Hello message proves that the
// stores' data is an old copy.
func (t *term) closeIfRolledBack(ctx context.Context, h *seqpb.Hello) error {
	var unknown, closed string
	if err := t.l.group.Read(func(st *state.State) {
		// Without the session token, a forged request could close the Set.
		if h.ResumeSession != 0 && st.Meta.Genesis.Shows(h.Pass, terms.SessionID(h.ResumeSession), h.Node) {
			unknown, closed = unknownToStores(&st.Meta, h), st.Meta.Closed
		}
	}); err != nil || unknown == "" || t.l.cfg.Bugs.TrustOldStore {
		return err
	}
	// A deposed leader does not know what its successor has committed.
	if err := t.confirm(ctx); err != nil {
		return err
	}
	reason := cmp.Or(closed, unknown+": an old copy of their data was put back")
	if _, err := t.l.group.Propose(ctx, state.Close{Reason: reason}); err != nil {
		return err
	}
	return t.closed(reason)
}

// unknownToStores describes a session, an incarnation or an acknowledgment that a node has had, but that the stores
// never gave it, or returns "". The stores commit each before they give it out, so their data must have been rolled
// back. That matters even if the node has issued nothing: other nodes may have, and in an exact space this one would
// repeat their numbers.
func unknownToStores(m *state.Meta, h *seqpb.Hello) string {
	id := terms.SessionID(h.ResumeSession)
	switch ses, known := m.ProgressOf(id); {
	case h.Founding == "": // The session may be from another bootstrap.
	case !known:
		if id > m.NextSession {
			return fmt.Sprintf("node %q had session %d, which the stores do not know", h.Node, id)
		}
	case ses.Node != h.Node:
		return fmt.Sprintf("node %q had session %d, which the stores have given to node %q since", h.Node, id, ses.Node)
	case terms.Incarnation(h.ResumeIncarnation) > ses.Incarnation:
		return fmt.Sprintf("node %q had incarnation %d of session %d, which the stores do not know", h.Node, h.ResumeIncarnation, id)
	case terms.BatchSeq(h.BatchAcked) > ses.LastBatch:
		return fmt.Sprintf("session %d was answered batch %d, which the stores do not know", id, h.BatchAcked)
	}
	return ""
}
