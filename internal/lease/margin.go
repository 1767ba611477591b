package lease

import "time"

const (
	// DefaultTTL is the default lease length.
	DefaultTTL = 2 * time.Second
	// TTLMin is the shortest allowed lease. Timers are too imprecise for the heartbeat interval of
	// a shorter one.
	TTLMin = 100 * time.Millisecond
)

// Margin returns the safety margin by which an AllocSvr shortens its lease to allow for clock
// drift.
func Margin(ttl time.Duration) time.Duration { return ttl / 10 }

// RaftTimeoutMax returns the longest Raft election timeout that is safe with a lease of ttl.
//
// A deposed leader may keep renewing leases for one election timeout. Those leases must end before
// the new leader reassigns keys. A lease lasts ttl − margin and the new leader waits ttl +
// margin, which leaves two margins for the timeout.
func RaftTimeoutMax(ttl time.Duration) time.Duration { return 2 * Margin(ttl) }
