// Package memory finds how much memory a node may use, and turns that budget into limits.
package memory

import (
	"cmp"
	"os"
	"runtime/debug"
	"time"
)

const (
	// DefaultMB is the budget for anonymous memory of a store that shares its process with others, as
	// in seqsvr dev. It is also the least default on a small machine.
	DefaultMB = 400
	// MinMB is the smallest memory budget. With less, flushes would be too small to be efficient.
	MinMB = 200
	// MaxMB is the largest budget.
	MaxMB = 16 << 10

	// fixedMB covers the runtime, Raft's buffers, the newest changes and one bbolt transaction.
	fixedMB = 160
	// keysPercent is the share of the rest for unflushed keys. Request IDs get the remainder.
	keysPercent = 35
	// keyBytes is the memory of one unflushed key: 30 bytes, half as much again while runs are merged,
	// and doubled to allow for garbage collection.
	keyBytes = 90
	// idBytes is the memory of one request ID and its share of the index, doubled likewise.
	idBytes = 104

	// GeneratedKept is how long generated request IDs are kept if there is room. No call lasts as long
	// by default.
	GeneratedKept = time.Minute
	// generatedUsual is enough of them for that time at 35,000 allocations a second.
	generatedUsual = 2 << 20
	// generatedSlack is room for those that arrive before the capacity is next computed.
	generatedSlack = 1 << 14
)

// variableBytes returns the part of a budget that is not fixed. If mb is 0, DefaultMB applies.
func variableBytes(mb int) int { return (cmp.Or(mb, DefaultMB) - fixedMB) << 20 }

// DirtyKeys returns how many changed keys may wait for a flush under a budget of mb megabytes.
func DirtyKeys(mb int) int { return variableBytes(mb) * keysPercent / 100 / keyBytes }

// RequestIDs returns how many of the applications' request IDs a store may keep under a budget of mb
// megabytes. It leaves room for the generated ones.
func RequestIDs(mb int) int {
	all := variableBytes(mb) * (100 - keysPercent) / 100 / idBytes
	return all - min(all/5, generatedUsual)
}

// GeneratedIDs returns how many generated request IDs a Set may keep, beside a capacity for the
// applications' IDs of which used are taken. They get the room that RequestIDs leaves, and what is
// free. They exceed generatedUsual only for the young ones, which are younger than GeneratedKept.
func GeneratedIDs(capacity, used, young uint64) uint64 {
	room := min(capacity/4, generatedUsual) + capacity - min(used, capacity)
	return min(room, max(generatedUsual, young+generatedSlack))
}

// LimitRuntime makes the garbage collector work harder near the budget, unless
// GOMEMLIMIT is set. It is for a process that runs nothing but one store.
func LimitRuntime(mb int) {
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(int64(cmp.Or(mb, DefaultMB)) << 20)
	}
}
