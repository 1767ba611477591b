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
	// MinMB is the smallest memory budget. With less, flushes would be too small to be efficient.
	MinMB = 200
	// MaxMB is the largest budget. It limits the size of a flush and of the log replayed on
	// restart.
	MaxMB = 16 << 10

	// fixedMB covers the runtime, Raft's buffers and one bbolt transaction.
	fixedMB = 160
	// keyBytes is the memory used by one unflushed key: its map slot, sorted copy and journal
	// entry, doubled to allow for garbage collection.
	keyBytes = 560
	// IDsPerKey is how many stored request IDs fit in the memory that one unflushed key uses.
	IDsPerKey = 5
)

// DirtyKeys returns how many changed keys may wait for a flush under a budget of mb megabytes. If
// mb is 0, DefaultMB applies.
func DirtyKeys(mb int) int { return (cmp.Or(mb, DefaultMB) - fixedMB) << 20 / keyBytes }

// RequestIDs returns how many request IDs a Set may keep for deduplication, given its limit on
// unflushed keys. The IDs get half as much memory as those keys.
func RequestIDs(dirtyKeys int) int { return cmp.Or(dirtyKeys, DirtyKeys(0)) / 2 * IDsPerKey }

// generatedMax is enough generated request IDs for a minute at 35,000 allocations a second.
const generatedMax = 2 << 20

// GeneratedIDs returns how many generated request IDs a Set may keep, beside a capacity for the
// applications' IDs of which used are taken. They get a quarter more, and what is free.
func GeneratedIDs(capacity, used uint64) uint64 {
	return min(generatedMax, capacity/4+capacity-min(used, capacity))
}

// LimitRuntime makes the garbage collector work harder near the budget, unless
// GOMEMLIMIT is set. It is for a process that runs nothing but one store.
func LimitRuntime(mb int) {
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(int64(cmp.Or(mb, DefaultMB)) << 20)
	}
}
