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
// A deposed leader can still acknowledge heartbeats for up to one election timeout, because Raft's
// leadership check may count old follower replies. A lease renewed that way lasts ttl − margin.
// The new leader waits ttl + margin before it reassigns keys. The election timeout must fit in the
// difference, which is two margins.
func RaftTimeoutMax(ttl time.Duration) time.Duration { return 2 * Margin(ttl) }
