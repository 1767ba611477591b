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

func heartbeatOf(ttl time.Duration) time.Duration { return ttl / 5 }

// updateLeaseLength sets the session timeouts from the longest lease that any AllocSvr may still
// hold. The caller must hold t.mu.
func (t *term) updateLeaseLength(m *state.Meta) {
	t.book.SetLength(m.LeaseMax, lease.Margin(m.LeaseMax))
	t.liveness.overdue = overdueBeats * heartbeatOf(m.LeaseMax)
}

// settleLease completes a change of the lease duration. It makes sessions that still use the old
// duration reconnect, and commits a SettleLease command once all use the new one.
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
			// An AllocSvr learns the lease duration when it connects, and confirms it with its
			// first heartbeat.
			s := t.streams[id]
			settled = settled && s != nil && s.ttl == m.Lease && s.gotHeartbeat
		}
		// While the Set is closed, AllocSvrs may still hold leases of the old duration.
		// Remember that duration, because reopening the Set must wait for those leases to expire.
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

// overdueBeats is how many heartbeats a session may miss before the leader stops assigning sections
// to it. This happens well before the lease expires, because sections assigned to a dead session
// are unavailable until then.
const overdueBeats = 2

// liveness estimates whether each session is still running, from the time of its last heartbeat.
// Unlike lease expiry, the estimate may be wrong, so it only influences section placement and is
// never written to the Raft log. It is not safe for concurrent use.
type liveness struct {
	overdue   time.Duration
	last      map[terms.SessionID]time.Duration
	suspected map[terms.SessionID]time.Duration
}

func newLiveness(heartbeat time.Duration) *liveness {
	return &liveness{overdue: overdueBeats * heartbeat, last: map[terms.SessionID]time.Duration{}, suspected: map[terms.SessionID]time.Duration{}}
}

func (p *liveness) heard(id terms.SessionID, at time.Duration) {
	p.last[id] = max(p.last[id], at)
}

// suspect marks a session as probably dead until its next heartbeat. It is called when another
// process connects under the same node name, which usually means that the machine rebooted.
func (p *liveness) suspect(id terms.SessionID, at time.Duration) { p.suspected[id] = at }

func (p *liveness) forget(id terms.SessionID) {
	delete(p.last, id)
	delete(p.suspected, id)
}

// reset treats every session as if it had just sent a heartbeat. The leader calls it after a stall,
// because heartbeats may be waiting unread.
func (p *liveness) reset(now time.Duration) {
	for id := range p.last {
		p.last[id] = now
	}
	clear(p.suspected)
}

func (p *liveness) silent(id terms.SessionID, now time.Duration) bool {
	suspected, other := p.suspected[id]
	return (other && p.last[id] <= suspected) || now >= p.silentAt(id)
}

// silentAt returns when the session's heartbeats become overdue, unless another one arrives first.
func (p *liveness) silentAt(id terms.SessionID) time.Duration { return p.last[id] + p.overdue }
