package lease

import "time"

const (
	// DefaultTTL is the default lease length.
	DefaultTTL = 2 * time.Second
	// TTLMin is the shortest allowed lease. Timers are too imprecise for the heartbeat interval of
	// a shorter one.
	TTLMin = 100 * time.Millisecond
)

// Margin returns how much earlier a lease ends for its holder than for the leader.
func Margin(ttl time.Duration) time.Duration { return ttl / 10 }

// RaftTimeoutMax returns the longest election timeout that is safe with a lease of ttl.
//
// The leader verifies its leadership before it acknowledges a heartbeat, but Raft may count
// follower replies that were already in flight. Such a reply can be up to one election timeout old,
// so a new leader may have been elected that long before the heartbeat arrived. The old leader's
// lease ends ttl − margin after the heartbeat, and the new leader waits ttl + margin after its
// election before it reassigns sections. That leaves two margins of slack, which the election
// timeout must not exceed.
func RaftTimeoutMax(ttl time.Duration) time.Duration { return 2 * Margin(ttl) }
