package lease

import "time"

const (
	// DefaultTTL is the default lease length.
	DefaultTTL = 2 * time.Second
	// TTLMin is the shortest lease whose heartbeat interval timers can still meet.
	TTLMin = 100 * time.Millisecond
)

// Margin returns how much earlier a lease ends for its holder than for the leader.
func Margin(ttl time.Duration) time.Duration { return ttl / 10 }

// RaftTimeoutMax returns the longest election timeout that is safe with a lease of ttl.
//
// A leader verifies its leadership after receiving a heartbeat, but Raft also counts follower
// replies that were already in flight. Such a reply is at most one election timeout old, because a
// leader steps down when a majority is silent for that long. The follower may have helped elect
// another leader since. The acknowledged lease then lasts until TTL − margin after the heartbeat
// was sent, while the new leader reassigns nothing before TTL + margin after its election. The
// reply may therefore be up to two margins old.
func RaftTimeoutMax(ttl time.Duration) time.Duration { return 2 * Margin(ttl) }
