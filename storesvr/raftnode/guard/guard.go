package guard

import (
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// Log wraps Raft's log store to handle read and write errors. Raft reacts to most of them by
// panicking in one of its own goroutines, which would crash the process. Log instead reports the
// error through Fail and, where Raft would panic, ends the calling goroutine. The node then shuts
// Raft down.
type Log struct {
	raft.LogStore
	Fail func(error)
	// Running is set once Raft has started. Before that, I/O errors are simply returned.
	// Afterwards, an error that would make Raft panic terminates the calling goroutine instead.
	Running atomic.Bool
	// broken is the error of the first failed write. All later writes are rejected, because the
	// kernel may have dropped data that they would depend on.
	broken atomic.Pointer[error]
	// Writing tracks how long the current StoreLogs call has been running.
	Writing writeTimer
	// Applied returns the last applied index. Entries up to it are known to be committed.
	Applied func() uint64
	// Watermark persists the commit index, or is nil if the log store does not support that. Commit
	// returns Raft's current commit index.
	Watermark Watermark
	Commit    func() uint64
	// deleting serializes deletions, because log compaction and snapshot installation run in
	// different goroutines.
	deleting sync.Mutex
}

func halt(running *atomic.Bool, fail func(error), err error) {
	fail(err)
	if running.Load() {
		runtime.Goexit()
	}
}

// Watermark is implemented by Raft logs that persist the commit index. After a crash, that index
// protects committed entries from truncation until they are applied again.
type Watermark interface {
	// NoteCommitted records that all entries up to index are committed. The index is persisted with
	// the next entries.
	NoteCommitted(index uint64)
	Committed() uint64
}

func (g *Log) committed() uint64 {
	if g.Watermark == nil {
		return g.Applied()
	}
	return max(g.Applied(), g.Watermark.Committed())
}

func (g *Log) GetLog(index uint64, l *raft.Log) error {
	err := g.LogStore.GetLog(index, l)
	if err != nil && !errors.Is(err, raft.ErrLogNotFound) {
		halt(&g.Running, g.Fail, err)
	}
	return err
}

func (g *Log) StoreLog(l *raft.Log) error { return g.StoreLogs([]*raft.Log{l}) }

func (g *Log) StoreLogs(logs []*raft.Log) error {
	defer g.Writing.begin()()
	if g.Watermark != nil {
		g.Watermark.NoteCommitted(g.Commit())
	}
	return g.change(func() error { return g.LogStore.StoreLogs(logs) })
}

func (g *Log) change(write func() error) error {
	if first := g.broken.Load(); first != nil {
		return *first
	}
	err := write()
	if err != nil {
		g.broken.Store(&err)
		g.Fail(err)
	}
	return err
}

// DeleteRange deletes old entries (compaction), or entries that conflict with a new leader's log.
// It refuses to delete conflicting entries that are committed, because such a conflict means that a
// majority has lost its data.
//
// Compaction keeps the last entry of the range. Raft may need that entry to find where its log
// matches the leader's.
func (g *Log) DeleteRange(from, to uint64) error {
	g.deleting.Lock()
	defer g.deleting.Unlock()
	last, err := g.LogStore.LastIndex()
	first, ferr := g.LogStore.FirstIndex()
	if err := errors.Join(err, ferr); err != nil {
		return g.change(func() error { return err })
	}
	if committed := g.committed(); to >= last && from > first && from <= committed {
		err := &LostQuorumError{From: from, Committed: committed}
		halt(&g.Running, g.Fail, err)
		return err
	}
	if from <= first && to < last {
		to--
	}
	// The entries may already be gone, because installing a snapshot can empty the log.
	if last == 0 || to < first {
		return nil
	}
	return g.change(func() error { return g.LogStore.DeleteRange(from, to) })
}

// LostQuorumError reports that the leader is trying to overwrite committed entries.
type LostQuorumError struct{ From, Committed uint64 }

func (e *LostQuorumError) Error() string {
	return fmt.Sprintf("the leader has other entries from %d on, but those up to %d were committed: "+
		"a majority of the StoreSvrs has lost its data; stop them all and keep this node's directory, it has the newer state", e.From, e.Committed)
}

// Stable wraps the store for Raft's vote and term, and handles write errors as Log does.
type Stable struct {
	raft.StableStore
	Fail    func(error)
	Running atomic.Bool
}

func (g *Stable) Set(k, v []byte) error {
	err := g.StableStore.Set(k, v)
	if err != nil {
		halt(&g.Running, g.Fail, err)
	}
	return err
}

func (g *Stable) SetUint64(k []byte, v uint64) error {
	err := g.StableStore.SetUint64(k, v)
	if err != nil {
		halt(&g.Running, g.Fail, err)
	}
	return err
}
