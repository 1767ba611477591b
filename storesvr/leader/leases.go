package leader

import (
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/lease"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// All nodes must agree on how long leases are, so that is replicated; what a node's file
// says only founds a Set. After a change, sessions come again one by one to be told the new
// length, and until all have, leaders count with the longest lease that may still be out.

// heartbeatOf a lease: so often is it renewed.
func heartbeatOf(ttl time.Duration) time.Duration { return ttl / 5 }

// measure has the book count with the longest lease that may be out. It needs t.mu.
func (t *term) measure(m *state.Meta) {
	t.book.SetLength(m.LeaseMax, lease.Margin(m.LeaseMax))
	t.pulses.overdue = overdueBeats * heartbeatOf(m.LeaseMax)
}

// settleLease has sessions come again that were welcomed with another length than the
// present one, and says so in the log when none is left.
func (t *term) settleLease() error {
	var again []*stream
	var now time.Duration
	settled := true
	t.mu.Lock()
	err := t.l.group.Read(func(st *state.State) {
		m := &st.Meta
		now = m.Lease
		for _, s := range t.streams {
			if s.ttl != m.Lease {
				again = append(again, s)
			}
		}
		for id := range m.Sessions {
			// Its first heartbeat proves that it goes by that length.
			s := t.streams[id]
			settled = settled && s != nil && s.ttl == m.Lease && s.beaten
		}
		// Closing ended sessions whose leases may still be out: whoever reopens waits for the longest.
		settled = settled && m.LeaseMax != m.Lease && m.Closed == ""
	})
	t.mu.Unlock()
	for _, s := range again {
		s.finish(comeAgain("the lease duration has changed: reconnect"))
	}
	if err != nil || !settled {
		return err
	}
	if _, err := t.l.group.Propose(t.ctx, state.SettleLease{TTL: now}); err != nil {
		return err
	}
	t.log.Info("all leases now have the new duration", zap.Duration("ttl", now))
	return nil
}

// overdueBeats: a session that was not heard of for so many heartbeat intervals
// is silent. One heartbeat is lost or late then, not merely under way; and most
// of its lease (five intervals) is still to come, for which it would keep from
// being served what it is given if it is dead.
const overdueBeats = 2

// pulses is when a leader last heard of each session. Unlike the book of leases,
// which says when a session has certainly stopped, it says whether one is likely
// to be there. No other node knows it, so it goes into plans, never into the log.
// It is pure, and not safe for concurrent use.
type pulses struct {
	overdue time.Duration
	last    map[terms.SessionID]time.Duration
	// doubted is when another process of a session's node was last heard of.
	doubted map[terms.SessionID]time.Duration
}

func newPulses(heartbeat time.Duration) *pulses {
	return &pulses{overdue: overdueBeats * heartbeat, last: map[terms.SessionID]time.Duration{}, doubted: map[terms.SessionID]time.Duration{}}
}

func (p *pulses) heard(id terms.SessionID, at time.Duration) {
	p.last[id] = max(p.last[id], at)
}

// doubt notes that another process said Hello in the name of the session's node:
// the session's own is dead, most likely, and its machine has lost its arena. If
// it is not, its next heartbeat says so.
func (p *pulses) doubt(id terms.SessionID, at time.Duration) { p.doubted[id] = at }

func (p *pulses) forget(id terms.SessionID) {
	delete(p.last, id)
	delete(p.doubted, id)
}

// again is for a leader that was held up: what it has not read yet is no silence.
func (p *pulses) again(now time.Duration) {
	for id := range p.last {
		p.last[id] = now
	}
	clear(p.doubted)
}

func (p *pulses) silent(id terms.SessionID, now time.Duration) bool {
	doubted, other := p.doubted[id]
	return other && p.last[id] <= doubted || now >= p.silentAt(id)
}

// silentAt is when the session is silent if nothing more is heard of it.
func (p *pulses) silentAt(id terms.SessionID) time.Duration { return p.last[id] + p.overdue }
