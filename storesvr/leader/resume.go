package leader

import (
	"context"
	"fmt"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// notResumed is an error that tells the caller to create a new session. Its text explains why the
// old session cannot continue, and is empty if there was none.
type notResumed string

func (e notResumed) Error() string { return string(e) }

func notResumedf(format string, args ...any) error { return notResumed(fmt.Sprintf(format, args...)) }

// resume continues the session that the AllocSvr names in its Hello message. It returns a
// notResumed error if the AllocSvr should get a new session instead. Any other error rejects the
// connection, for example because the AllocSvr's or the stores' data is stale.
func (t *term) resume(ctx context.Context, h *seqpb.Hello) (rep state.Reply, err error) {
	if h.ResumeSession == 0 {
		return rep, notResumed("")
	}
	if err := t.closeIfRolledBack(ctx, h); err != nil {
		return rep, err
	}
	id, from := terms.SessionID(h.ResumeSession), terms.Incarnation(h.ResumeIncarnation)
	var ses *state.SessionState
	var closed string
	var shows bool
	if err := t.l.group.Read(func(st *state.State) {
		shows, closed = st.Meta.Genesis.Shows(h.Pass, id, h.Node), st.Meta.Closed
		if s := st.Meta.Sessions[id]; s != nil {
			c := *s
			ses = &c
		}
	}); err != nil {
		return rep, err
	}
	why := "it has ended"
	if closed != "" {
		why = closedText(closed)
	}
	switch {
	case !shows:
		// Check the session token first. Otherwise, a forged request could make the checks below
		// report data loss, which closes the Set.
		return rep, notResumedf("node %q did not present the token of session %d", h.Node, id)
	case ses != nil && ses.Node != h.Node:
		return rep, notResumedf("session %d belongs to node %q", id, ses.Node)
	case ses != nil && from <= ses.Incarnation:
		if err := t.checkHeartbeat(h, t.lastBeat(id)); err != nil {
			return rep, err
		}
		if h.Started && t.restartedTooOften(id) {
			return rep, notResumed(tooManyRestarts)
		}
		if !t.mayResume(ses, from) {
			return rep, notResumedf("session %d is at incarnation %d, not %d", id, ses.Incarnation, from)
		}
		from = ses.Incarnation
	case h.BatchAcked == 0 && ses == nil:
		return rep, notResumedf("session %d is not known: %s", id, why)
	case h.BatchAcked == 0:
		return rep, notResumedf("session %d is at incarnation %d, not %d", id, ses.Incarnation, from)
	}
	return t.proposeResume(ctx, h, from, why)
}

// proposeResume commits a request to resume a session. It does so even for an unknown session,
// because that lets the state machine detect that the stores have lost data.
func (t *term) proposeResume(ctx context.Context, h *seqpb.Hello, from terms.Incarnation, why string) (state.Reply, error) {
	id := terms.SessionID(h.ResumeSession)
	rep, err := t.l.group.Propose(ctx, state.Resume{
		Session: id, From: from, Acked: terms.BatchSeq(h.BatchAcked), Sent: terms.BatchSeq(h.BatchSent),
		Addr: h.Addr, RedisAddr: h.RedisAddr, HTTPAddr: h.HttpAddr, Version: h.Version,
	})
	switch {
	case err != nil:
	case rep.Refusal == state.RefusedOldStore:
		err = t.closed(rep.Detail)
	case rep.Refusal == state.RefusedOldArena:
		err = staleArena(fmt.Sprintf("session %d has had batch %d applied, and its arena knows of %d only", id, rep.Session.LastBatch, h.BatchSent))
	case rep.Refusal != state.OK:
		err = notResumedf("session %d is not resumed: %s, or it was resumed meanwhile", id, why)
	}
	return rep, err
}

func (t *term) closed(reason string) error {
	t.log.Error("the set is closed", zap.String("reason", reason))
	t.l.cfg.Events.Note(state.Event{Kind: "set closed", Detail: reason, Failed: true})
	return refused(seqpb.RefusalCode_REFUSAL_SESSION_EXPIRED, "%s", closedText(reason))
}

// closedText explains why a Set is closed and what the operator should do.
func closedText(reason string) string {
	return "the Set is closed: " + status.DescribeClosed(reason) + "; " + status.KindOfClosed(reason).Remedy()
}

func staleArena(what string) error {
	return refused(seqpb.RefusalCode_REFUSAL_OLD_ARENA, "%s: it was replaced by a stale copy", what)
}

// checkHeartbeat refuses an arena that does not know of the last heartbeat that this leader received.
func (t *term) checkHeartbeat(h *seqpb.Hello, last uint64) error {
	if h.Heartbeat != 0 && h.Heartbeat < last && !t.l.cfg.Bugs.TrustOldArena {
		return staleArena(fmt.Sprintf("session %d has sent heartbeat %d, and its arena knows of %d only", h.ResumeSession, last, h.Heartbeat))
	}
	return nil
}

func (t *term) lastBeat(id terms.SessionID) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.beats[id]
}

// mayResume reports whether a restarted AllocSvr's saved state is recent enough to resume its
// session. The state is stale if a later run of that AllocSvr has sent a batch to any leader, or a
// heartbeat to this one.
func (t *term) mayResume(ses *state.SessionState, from terms.Incarnation) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	oldest := max(ses.Acted, 1)
	if acted, known := t.adopted[ses.ID]; known {
		oldest = acted
	}
	ok := oldest <= from && from <= ses.Incarnation
	if ok {
		t.adopted[ses.ID] = from
	}
	return ok
}
