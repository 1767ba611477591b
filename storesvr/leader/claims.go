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
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// A restarted AllocSvr may need longer than a lease to verify its arena, and to open the store in its
// process. Meanwhile it repeats a claim, which postpones the session's expiry like a heartbeat. A claim
// grants nothing: no lease, no incarnation and no section. A later expiry is always safe, so claims
// concern only availability, and need no leadership check.
//
// The session's sections are not served meanwhile. Each claim therefore states an allowance, which
// consecutive restarts share. Once it is spent, the session is left to expire.

// steadyAfter is how long an AllocSvr must run after a restart to regain its whole allowance.
const steadyAfter = time.Minute

// restarts describes a session's recent claims.
type restarts struct {
	// postponed is how much they have postponed its expiry in total, and last is when the latest came.
	postponed, last time.Duration
	spent           bool
}

// answerClaim sends the only message of a stream that began with a claim.
func (l *Leader) answerClaim(ctx context.Context, t *term, s seqpb.Store_SessionServer, h received) error {
	again, err := t.claim(h.msg.Hello, h.at)
	if errors.Is(err, errUnknownSession) {
		// The AllocSvr may now discard its arena, so first see whether that proves the stores stale.
		if _, err = t.resume(ctx, h.msg.Hello); err == nil || errors.As(err, new(notResumed)) {
			err = refused(seqpb.RefusalCode_REFUSAL_SESSION_EXPIRED, "session %d has ended", h.msg.Hello.ResumeSession)
		}
	}
	if err != nil {
		return l.refuse(s, err)
	}
	return s.Send(&seqpb.SessionDown{ClaimAgainMs: millis(again)})
}

var errUnknownSession = errors.New("the session is unknown")

// claim postpones the expiry of the session that h names, and returns when to claim it again.
func (t *term) claim(h *seqpb.Hello, at time.Duration) (again time.Duration, err error) {
	id, allowance := terms.SessionID(h.ResumeSession), time.Duration(h.ClaimMs)*time.Millisecond
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := status.CheckVersion("AllocSvr "+h.Node, h.MaxVersion, max(t.minVersion, t.l.group.ClusterVersion())); err != nil {
		return 0, refused(seqpb.RefusalCode_REFUSAL_WRONG_VERSION, "%v", err)
	}
	var ses lease.Session
	if err := t.l.group.Read(func(st *state.State) {
		if s := st.Meta.Sessions[id]; s != nil && s.Node == h.Node && st.Meta.Genesis.Shows(h.Pass, id, h.Node) {
			ses = lease.Session{ID: id, Incarnation: s.Incarnation}
		}
		t.updateLeaseLength(&st.Meta)
		again = heartbeatOf(st.Meta.Lease)
	}); err != nil {
		return 0, err
	}
	if ses.ID == 0 {
		return 0, errUnknownSession
	}
	// If the arena's incarnation is ahead, the stores are stale instead, which the handshake will show.
	if err := t.checkHeartbeat(h, t.beats[id]); err != nil && terms.Incarnation(h.ResumeIncarnation) <= ses.Incarnation {
		return 0, err
	}
	if t.doomed[ses] {
		return 0, refused(seqpb.RefusalCode_REFUSAL_SESSION_EXPIRED, "the lease of session %d has run out", id)
	}
	r, known := t.restarts[id]
	if !known {
		t.log.Info("waiting for a restarted AllocSvr", zap.String("node", h.Node), zap.Duration("at_most", allowance))
	}
	if !r.spent && r.postponed >= allowance {
		t.log.Warn("an AllocSvr has spent too long restarting, and loses its sections", zap.String("node", h.Node), zap.Duration("waited", r.postponed))
		r.spent = true
	}
	if r.spent {
		t.restarts[id] = r
		return 0, refused(seqpb.RefusalCode_REFUSAL_SESSION_EXPIRED, "%s", tooManyRestarts)
	}
	before := t.book.Deadline(id)
	t.book.Heard(id, ses.Incarnation, at)
	t.restarts[id] = restarts{postponed: r.postponed + t.book.Deadline(id) - before, last: at}
	return again, nil
}

const tooManyRestarts = "the node has spent too long restarting"

// restartedTooOften reports whether a session's allowance is spent. A new process must not resume it
// then, or a node that fails right after each start would keep its sections for ever.
func (t *term) restartedTooOften(id terms.SessionID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.restarts[id].spent
}

// noteRunning is called for each heartbeat. The caller must hold t.mu.
func (t *term) noteRunning(id terms.SessionID, at time.Duration) {
	if r, ok := t.restarts[id]; ok && at-r.last >= steadyAfter {
		delete(t.restarts, id)
	}
}

// ExpectRestart gives a session its whole allowance, so that planned restarts never add up to a loss.
func (l *Leader) ExpectRestart(id terms.SessionID) {
	if t := l.acting(); t != nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.restarts, id)
	}
}
