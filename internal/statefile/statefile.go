// Package statefile holds what a store and the simulator both need to know about the backend on
// state.db, and what is not part of the public API of storesvr/disk.
package statefile

import (
	"context"
	"iter"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// Backend has the methods that only a backend on a disk has; see disk.Store. A store finds them by
// type assertion, so a wrapper that lacks one would silently disable them all. Add any further
// optional method here, because the simulator's wrapper forwards this interface.
//
// Meta is always *state.Meta, which a package in this folder may not import.
type Backend[Meta any] interface {
	ReadAhead(iter.Seq[terms.Key])
	LiveBytes() int
	Checkpoint(ctx context.Context, index uint64, meta Meta) error
	Dirty() int
	Flushes() (n uint64, took time.Duration)
}

// Tuning lets a small simulated store run the code of a large one. Production uses the zero value,
// which selects the defaults.
type Tuning struct {
	// ReadAheadBytes is the least file size at which the store reads ahead.
	ReadAheadBytes int64
	// CheckpointWrites is the number of writes that starts a checkpoint.
	CheckpointWrites int
	// Counts is nil if nothing is counted. Several stores may share it.
	Counts *Counts
}

// Counts records the work that stores have completed.
type Counts struct {
	// ReadAhead counts the records that reading ahead found in the file, rather than in memory.
	ReadAhead atomic.Int64
	// Checkpoints counts the checkpoints that added changes to the journal and began no flush.
	Checkpoints atomic.Int64
	Flushes     atomic.Int64
}

// Hook holds a store's Tuning. Embedding it makes a type Tunable without adding to its public API.
type Hook struct{ value Tuning }

func (h *Hook) tuning() *Tuning { return &h.value }

// Tunable is a type that embeds a Hook.
type Tunable interface{ tuning() *Tuning }

// TuningOf returns a store's Tuning. It may be changed only before the store is first used.
func TuningOf(store Tunable) *Tuning { return store.tuning() }
