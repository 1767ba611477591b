package lease

import (
	"math"
	"sync/atomic"
	"time"
)

// sentMax limits how many unacknowledged heartbeats are tracked. The oldest is dropped first,
// because its acknowledgment would come too late to extend the lease.
const sentMax = 64

// Holder is the AllocSvr's side of one lease. Valid is safe for concurrent use; the other methods
// must be called from one goroutine.
type Holder struct {
	// Bugs disables safety rules. Only tests may set it, before they use the Holder.
	Bugs Bugs

	ttl, margin time.Duration
	// The lease deadline is stored in nanoseconds. Only Revoke and SetLength can lower it.
	until atomic.Int64
	// sent holds the unacknowledged heartbeats in ascending order.
	sent []sending
	last uint64
}

type sending struct {
	number uint64
	at     time.Duration
}

// NewHolder makes a lease that is not valid yet.
func NewHolder(ttl, margin time.Duration) *Holder {
	h := &Holder{ttl: ttl, margin: margin, sent: make([]sending, 0, sentMax)}
	h.until.Store(math.MinInt64)
	return h
}

// SetLength changes the lease length. It also shortens the current lease if necessary, because the
// leader may apply the new length as soon as the next heartbeat.
func (h *Holder) SetLength(now, ttl, margin time.Duration) {
	h.ttl, h.margin = ttl, margin
	h.until.Store(min(h.until.Load(), int64(now+ttl-margin)))
}

// Sent records a heartbeat, and must be called before the heartbeat is sent. Heartbeat numbers must
// keep increasing, even after a reconnect. Sent ignores a reused number, so that a late
// acknowledgment of the earlier heartbeat cannot extend the lease too far.
func (h *Holder) Sent(number uint64, now time.Duration) {
	if number <= h.last {
		return
	}
	h.last = number
	if len(h.sent) == sentMax {
		h.sent = append(h.sent[:0], h.sent[1:]...)
	}
	h.sent = append(h.sent, sending{number, now})
}

// Acked renews the lease when a heartbeat is acknowledged, and returns the deadline. The lease
// counts from when that heartbeat was sent. Unknown heartbeat numbers are ignored.
func (h *Holder) Acked(number uint64) time.Duration {
	for i, s := range h.sent {
		if s.number == number {
			h.until.Store(max(h.until.Load(), int64(s.at+h.ttl-h.margin)))
			h.sent = append(h.sent[:0], h.sent[i+1:]...)
			break
		}
	}
	return h.Deadline()
}

// Valid reports whether the session may serve at now.
func (h *Holder) Valid(now time.Duration) bool {
	return int64(now) < h.until.Load() || h.Bugs.IgnoreLease
}

// Deadline returns when the lease ends, or a time far in the past if there is no lease.
func (h *Holder) Deadline() time.Duration { return time.Duration(h.until.Load()) }

// Revoke ends the lease at once. Acknowledgments of earlier heartbeats are then ignored.
func (h *Holder) Revoke() {
	h.until.Store(math.MinInt64)
	h.sent = h.sent[:0]
}
