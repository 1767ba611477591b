package leader

import (
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/lease"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// All nodes must agree on the lease duration, so it is replicated; a node's configured value
// applies only at bootstrap. After a change, each session reconnects to learn the new duration.
// Until all have done so, leaders assume the longest lease that may still be outstanding.

// heartbeatOf returns the interval at which a lease of the given duration is renewed.
func heartbeatOf(ttl time.Duration) time.Duration { return ttl / 5 }

// updateLeaseLength makes the lease book and the liveness tracker use the longest lease that may be
// outstanding. The caller must hold t.mu.
func (t *term) updateLeaseLength(m *state.Meta) {
	t.book.SetLength(m.LeaseMax, lease.Margin(m.LeaseMax))
	t.liveness.overdue = overdueBeats * heartbeatOf(m.LeaseMax)
}

// settleLease makes sessions reconnect if they were welcomed with an outdated lease duration. Once
// all sessions use the new duration, it commits a SettleLease command.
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
			// A session's first heartbeat proves that it uses the duration from its Welcome.
			s := t.streams[id]
			settled = settled && s != nil && s.ttl == m.Lease && s.gotHeartbeat
		}
		// Closing the Set ends sessions whose leases may still be valid, so keep LeaseMax for
		// ReopenSet to wait out.
		settled = settled && m.LeaseMax != m.Lease && m.Closed == ""
	})
	t.mu.Unlock()
	for _, s := range again {
		s.finish(reconnectRequest("the lease duration has changed: reconnect"))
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

// overdueBeats is the number of heartbeat intervals without contact after which a session counts as
// silent. By then a heartbeat is lost or late, not merely in flight. Most of the lease (five
// intervals) still remains, and if the session is dead, any section assigned to it would go
// unserved for that long.
const overdueBeats = 2

// liveness records when the leader last heard from each session. The lease book determines when a
// session has certainly stopped; liveness only estimates whether it is still running. This data is
// local to the leader, so it influences placement but is never written to the Raft log. It is not
// safe for concurrent use.
type liveness struct {
	overdue time.Duration
	last    map[terms.SessionID]time.Duration
	// doubted records when another process last sent a Hello with the same node name as the
	// session.
	doubted map[terms.SessionID]time.Duration
}

func newLiveness(heartbeat time.Duration) *liveness {
	return &liveness{overdue: overdueBeats * heartbeat, last: map[terms.SessionID]time.Duration{}, doubted: map[terms.SessionID]time.Duration{}}
}

func (p *liveness) heard(id terms.SessionID, at time.Duration) {
	p.last[id] = max(p.last[id], at)
}

// doubt records that another process sent a Hello with the session's node name. Most likely the
// session's process is dead and its machine has lost the arena. If the process is alive, its next
// heartbeat clears the doubt.
func (p *liveness) doubt(id terms.SessionID, at time.Duration) { p.doubted[id] = at }

func (p *liveness) forget(id terms.SessionID) {
	delete(p.last, id)
	delete(p.doubted, id)
}

// reset treats every session as just heard from. The leader calls it after a stall, because
// heartbeats may be waiting unread.
func (p *liveness) reset(now time.Duration) {
	for id := range p.last {
		p.last[id] = now
	}
	clear(p.doubted)
}

func (p *liveness) silent(id terms.SessionID, now time.Duration) bool {
	doubted, other := p.doubted[id]
	return other && p.last[id] <= doubted || now >= p.silentAt(id)
}

// silentAt returns the time at which the session becomes silent unless another heartbeat arrives.
func (p *liveness) silentAt(id terms.SessionID) time.Duration { return p.last[id] + p.overdue }
