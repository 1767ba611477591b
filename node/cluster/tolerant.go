package cluster

import (
	"cmp"
	"time"
)

// This file chooses the timeouts of test clusters. A busy machine can stall a process for
// several hundred milliseconds. With production's timeouts, that causes an election or ends a lease
// in a test that expects neither.

const (
	// LeaseTTL is the shortest lease that allows RaftTimeout.
	LeaseTTL = 5 * time.Second
	// RaftTimeout is the election timeout of a Set with several stores.
	RaftTimeout = time.Second
	// A single store cannot lose the leadership, so its timeout only delays the first election.
	singleStoreRaftTimeout = 100 * time.Millisecond
)

// TolerantTimeouts replaces a zero lease or election timeout with one that tolerates stalls. A failover test
// opts out by giving a shorter lease, and then gets production's election timeout too.
func TolerantTimeouts(leaseTTL, raftTimeout time.Duration, stores int) (time.Duration, time.Duration) {
	leaseTTL = cmp.Or(leaseTTL, LeaseTTL)
	switch {
	case raftTimeout != 0 || leaseTTL < LeaseTTL:
		return leaseTTL, raftTimeout
	case stores == 1:
		return leaseTTL, singleStoreRaftTimeout
	default:
		return leaseTTL, RaftTimeout
	}
}
