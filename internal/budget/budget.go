// Package budget turns a StoreSvr's memory budget into limits.
package budget

import (
	"cmp"
	"os"
	"runtime/debug"
)

const (
	// DefaultMB is the default budget for anonymous memory.
	DefaultMB = 400
	// MinMB is the smallest budget that leaves room for useful flushes.
	MinMB = 200
	// MaxMB bounds the size of one flush, and the log that a restart replays.
	MaxMB = 16 << 10

	// fixedMB covers the runtime, Raft's buffers and one bbolt transaction.
	fixedMB = 160
	// keyBytes covers an unflushed key's map slot, sorted copy and journal
	// entry, doubled for the garbage collector's headroom.
	keyBytes = 560
	// IDsPerKey is how many exact-space request IDs, with their index and garbage collector
	// headroom, use as much memory as one unflushed key.
	IDsPerKey = 5
)

// DirtyKeys is how many changed keys may wait for a flush. A budget of 0 is the default.
func DirtyKeys(mb int) int { return (cmp.Or(mb, DefaultMB) - fixedMB) << 20 / keyBytes }

// RequestIDs returns how many request IDs a Set keeps, given DirtyKeys. The IDs use at most half of
// the memory for unflushed keys, and none is reserved for them in advance.
func RequestIDs(dirtyKeys int) int { return cmp.Or(dirtyKeys, DirtyKeys(0)) / 2 * IDsPerKey }

// LimitRuntime makes the garbage collector work harder near the budget, unless
// GOMEMLIMIT is set. It is for a process that runs nothing but one store.
func LimitRuntime(mb int) {
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(int64(cmp.Or(mb, DefaultMB)) << 20)
	}
}
