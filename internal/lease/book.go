package lease

import (
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// Session identifies an AllocSvr's session. Incarnation increases each time the process restarts.
type Session struct {
	ID          terms.SessionID
	Incarnation terms.Incarnation
}

// Book is the leader's in-memory table of leases, valid for one term of leadership. It is not safe
// for concurrent use.
type Book struct {
	// Bugs disables safety rules. Only tests may set it.
	Bugs Bugs

	ttl, margin time.Duration
	led         time.Duration
	deadlines   map[terms.SessionID]deadline
}

type deadline struct {
	incarnation terms.Incarnation
	// A session's lease deadline can move earlier only when its AllocSvr restarts.
	at time.Duration
}

// NewBook returns a Book for leases of length ttl. Call Lead before any other method.
func NewBook(ttl, margin time.Duration) *Book {
	return &Book{ttl: ttl, margin: margin, deadlines: map[terms.SessionID]deadline{}}
}

// SetLength sets the length of future leases. Existing deadlines are unchanged.
func (b *Book) SetLength(ttl, margin time.Duration) { b.ttl, b.margin = ttl, margin }

// Lead starts a term of leadership, discarding the deadlines of earlier terms.
func (b *Book) Lead(now time.Duration) {
	b.led = now
	clear(b.deadlines)
}

// Heard renews a session's lease when the leader receives a registration, resume request or
// heartbeat. It returns false if the message is from before the sender's latest restart. The leader
// must not acknowledge such a message.
func (b *Book) Heard(id terms.SessionID, incarnation terms.Incarnation, now time.Duration) bool {
	d, ok := b.deadlines[id]
	if ok && incarnation < d.incarnation {
		return false
	}
	b.deadlines[id] = deadline{incarnation: incarnation, at: max(d.at, b.initialDeadline(), now+b.ttl)}
	return true
}

// Forget drops a session that has ended.
func (b *Book) Forget(id terms.SessionID) { delete(b.deadlines, id) }

// Deadline is when the lease of a session runs out.
func (b *Book) Deadline(id terms.SessionID) time.Duration {
	if d, ok := b.deadlines[id]; ok {
		return d.at
	}
	return b.initialDeadline()
}

// initialDeadline is the deadline of sessions that this leader has not heard from. Any lease
// granted by an earlier leader has expired by then.
func (b *Book) initialDeadline() time.Duration {
	if b.Bugs.SkipLeaderWait {
		return b.led
	}
	return b.led + b.ttl + b.margin
}

// Expired returns the sessions whose leases have expired. The caller must pass all live sessions.
// Expired also starts the lease of any session that is new to the Book, so a new leader must call
// it right after Lead.
func (b *Book) Expired(now time.Duration, live []Session) []Session {
	var out []Session
	for _, s := range live {
		if d, ok := b.deadlines[s.ID]; !ok || d.incarnation < s.Incarnation {
			b.track(s, now)
		}
		if now >= b.deadlines[s.ID].at {
			out = append(out, s)
		}
	}
	return out
}

func (b *Book) track(s Session, now time.Duration) {
	if b.Bugs.SkipLeaderWait {
		b.deadlines[s.ID] = deadline{incarnation: s.Incarnation, at: max(b.deadlines[s.ID].at, b.led)}
		return
	}
	b.Heard(s.ID, s.Incarnation, now)
}

// Next returns the earliest deadline among the live sessions, or false if there are none.
func (b *Book) Next(live []Session) (time.Duration, bool) {
	var next time.Duration
	for i, s := range live {
		if at := b.Deadline(s.ID); i == 0 || at < next {
			next = at
		}
	}
	return next, len(live) > 0
}
