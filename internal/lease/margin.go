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

// RaftTimeoutMax returns the longest Raft election timeout that suits a lease of ttl. Leases cannot
// be renewed during an election, so an election must take only a small part of one. Safety does not
// depend on it: a leader renews a lease only after it has confirmed its leadership.
func RaftTimeoutMax(ttl time.Duration) time.Duration { return 2 * Margin(ttl) }
