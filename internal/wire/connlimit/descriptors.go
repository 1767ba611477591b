package connlimit

import "sync"

// The reserve is a quarter of the descriptor limit, within these bounds. It covers the store's
// files, backups, and Raft's and other outgoing connections.
const reserveMin, reserveMax = 64, 2048

// capacityMin keeps a node reachable under a limit that leaves nothing beyond the reserve.
const capacityMin = 16

// Capacity returns how many descriptors the connections of all ports may use together, and the
// process's descriptor limit from which that follows.
func Capacity() (capacity, limit int) {
	limit = descriptorLimit()
	return max(limit-min(max(limit/4, reserveMin), reserveMax), capacityMin), limit
}

// process counts the connections of all Crowds, because the descriptor limit is the process's.
var process = usage{evictable: map[*Crowd]int{}}

// The lock of a usage is taken after a Crowd's, never before.
type usage struct {
	mu          sync.Mutex
	descriptors int
	// evictable has no entry for a Crowd without evictable connections, so that it forgets closed
	// ports.
	evictable map[*Crowd]int
}

// update records a change of c's connections. The caller holds c.mu.
func (u *usage) update(c *Crowd, descriptors int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.descriptors += descriptors
	if n := len(c.guests) - c.kept; n > 0 {
		u.evictable[c] = n
	} else {
		delete(u.evictable, c)
	}
}

// mustShrink returns the Crowd with the most evictable connections if the capacity is exceeded, and
// otherwise nil.
func (u *usage) mustShrink(capacity int) (fullest *Crowd) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.descriptors <= capacity {
		return nil
	}
	for c, n := range u.evictable {
		if n > u.evictable[fullest] {
			fullest = c
		}
	}
	return fullest
}
