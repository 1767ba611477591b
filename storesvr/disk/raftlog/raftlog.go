package raftlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	durable "github.com/seqsvr/seqsvr/internal/files"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/disk/wal"
)

// Log stores the Raft log, term and vote in raft.db. After EnableWAL, it first writes them to raft.wal.
//
// Raft is unsafe if a node silently loses an entry or its vote. So each entry has a checksum, and
// each write also includes a summary of which entries exist. Open verifies all entries against
// that summary.
//
// The locks are taken in the order writing, storing, mu.
type Log struct {
	path string
	db   *raftboltdb.BoltStore
	once sync.Once
	err  error
	// openWAL is a field so that tests can make it fail.
	openWAL func(string, wal.Cursor) (*wal.File, error)
	// broken is the error of the first failed write to either file. Nothing is written after it.
	broken *notify.Failure

	// writing is held during each change of the log. It guards the fields of this group.
	writing sync.Mutex
	// wal is nil until EnableWAL. record is the buffer for its next record.
	wal    *wal.File
	record []byte
	// appendedAt is the time of the last StoreLogs.
	appendedAt time.Time
	// staged holds values of the stable store that the next append or Set includes.
	staged map[string][]byte

	// storing is held during each write transaction of raft.db.
	storing sync.Mutex
	// draining is set while a drain runs in the background, and drains waits for it. drainErr is its result.
	draining atomic.Bool
	drains   sync.WaitGroup
	drainErr error

	mu sync.RWMutex
	// head is that of the last write. It changes only while writing is held too, as does sums.
	head logHead
	// unerased is the range of deleted entries that may still be in raft.db.
	unerased indexRange
	// raft.wal ends at appended, and raft.db has its records before drained. undrained holds the
	// entries in between by index, with their checksums.
	appended, drained wal.Cursor
	undrained         map[uint64]*raft.Log
	// sums holds each entry's expected checksum in memory. This detects a corrupt file that returns
	// an old version of an entry, whose stored checksum is still valid.
	sums map[uint64]uint64
	// recent is a ring buffer that caches the newest entries by index, because most reads are for
	// entries that were just written.
	recent    [512]raft.Log
	committed atomic.Uint64
}

const (
	// To save memory, an entry larger than largeEntryBytes stays in the cache only until
	// recentLarge more entries have been written.
	largeEntryBytes = 16 << 10
	recentLarge     = 8
)

var (
	_ raft.LogStore    = (*Log)(nil)
	_ raft.StableStore = (*Log)(nil)
)

// Open opens the log in dir, and moves the records of raft.wal to raft.db. It creates a missing
// raft.db only if the create parameter is true.
func Open(dir string, create bool) (*Log, error) { return open(dir, create, wal.Open) }

func open(dir string, create bool, openWAL func(string, wal.Cursor) (*wal.File, error)) (*Log, error) {
	path, found := filepath.Join(dir, format.RaftFile), newContents()
	err := found.read(path, nil)
	if begun := errors.Is(err, errNoHead) || errors.Is(err, os.ErrNotExist); err != nil && !(begun && create) {
		return nil, err
	}
	made := err != nil
	r := &Log{
		path: path, openWAL: openWAL, broken: notify.NewFailure(), staged: map[string][]byte{},
		head: found.head, unerased: found.head.Deleted, undrained: found.undrained, sums: found.sums,
	}
	if r.db, err = openStore(r.path, false); err != nil {
		return nil, err
	}
	switch {
	case made:
		err = r.write(logHead{Stable: map[string][]byte{}}, nil, nil)
	case found.resume != wal.Cursor{}:
		err = r.resumeWAL(found.resume)
	}
	// This must follow the drain, because a killed process may have left the deletion's record unsynced.
	if err == nil {
		err = r.eraseDeleted()
	}
	if err == nil {
		err = format.SyncDir(dir)
	}
	if err != nil {
		return nil, errors.Join(err, r.Close())
	}
	r.committed.Store(r.head.Committed)
	return r, nil
}

func openStore(path string, readOnly bool) (db *raftboltdb.BoltStore, err error) {
	o := format.BoltOptions()
	if readOnly {
		o.ReadOnly, o.InitialMmapSize = true, 0
	}
	err = format.Guard(path, "open", func() (err error) {
		db, err = raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: o, MsgpackUseNewTimeFormat: true})
		return err
	})
	durable.Own(path)
	return db, format.BoltError(path, "open", err)
}

// takeStaged returns the summary with the staged values. A deletion must not use it: a compaction runs
// beside a vote, and would store the vote's term without its candidate.
func (r *Log) takeStaged() logHead {
	h := r.head
	h.Deleted = r.awaitingErasure()
	if len(r.staged) > 0 {
		h.Stable = maps.Clone(h.Stable)
		maps.Copy(h.Stable, r.staged)
		clear(r.staged)
	}
	return h
}

// FirstIndex is 0 if the log is empty.
func (r *Log) FirstIndex() (uint64, error) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.head.First, nil
}

// LastIndex is 0 if the log is empty.
func (r *Log) LastIndex() (uint64, error) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.head.Last, nil
}

// GetLog reads an entry and verifies it.
func (r *Log) GetLog(index uint64, l *raft.Log) error {
	r.mu.RLock()
	cached := r.recent[index%uint64(len(r.recent))]
	r.mu.RUnlock()
	if cached.Index == index && index != 0 {
		*l = cached
		return nil
	}
	err := r.get(index, l)
	if err != nil {
		// A concurrent write can cause a spurious error, so retry while holding the write lock.
		r.writing.Lock()
		defer r.writing.Unlock()
		err = r.get(index, l)
	}
	return err
}

func (r *Log) get(index uint64, l *raft.Log) error {
	r.mu.RLock()
	sum, known := r.sums[index]
	deleted, undrained := r.unerased.has(index), r.undrained[index]
	r.mu.RUnlock()
	if deleted {
		return raft.ErrLogNotFound
	}
	found, err := readFrom(undrained, r.db, r.path, index, l)
	switch {
	case !known && errors.Is(err, errMissing):
		return raft.ErrLogNotFound
	case err == nil && (!known || found != sum):
		return corruptLog(r.path, index, errors.New("the file returned a stale version of the entry"))
	}
	return err
}

// StoreLog stores a single entry.
func (r *Log) StoreLog(l *raft.Log) error { return r.StoreLogs([]*raft.Log{l}) }

// StoreLogs writes the entries and the known commit index in one atomic, synced write.
func (r *Log) StoreLogs(logs []*raft.Log) error {
	r.writing.Lock()
	defer r.writing.Unlock()
	r.appendedAt = time.Now()
	// An erasure that is still due would take a new entry in its range along.
	if gone := r.awaitingErasure(); slices.ContainsFunc(logs, func(l *raft.Log) bool { return gone.has(l.Index) }) {
		if err := r.eraseDeleted(); err != nil {
			return err
		}
	}
	sums := make(map[uint64]uint64, len(logs))
	h, stored := r.takeStaged(), make([]*raft.Log, len(logs))
	for i, l := range logs {
		if old, replaced := r.sums[l.Index]; replaced {
			h.remove(old)
		}
		stored[i], sums[l.Index] = withChecksum(*l)
		h.add(l.Index, sums[l.Index])
	}
	return r.write(h, stored, func() {
		maps.Copy(r.sums, sums)
		for _, l := range logs {
			r.recent[l.Index%uint64(len(r.recent))] = *l
			if old := &r.recent[(l.Index-recentLarge)%uint64(len(r.recent))]; len(old.Data) > largeEntryBytes {
				*old = raft.Log{}
			}
		}
	})
}

// NoteCommitted records that all entries up to index are committed. The index is persisted only
// with the next write, so after a crash Committed may return an earlier one.
func (r *Log) NoteCommitted(index uint64) {
	for {
		known := r.committed.Load()
		if index <= known || r.committed.CompareAndSwap(known, index) {
			return
		}
	}
}

// Committed returns the highest index known to be committed, including one persisted before a
// restart.
func (r *Log) Committed() uint64 { return r.committed.Load() }

// errNotFound has the exact text that Raft matches to detect a value that was never stored.
var errNotFound = errors.New("not found")

// Set stores a value in Raft's stable store.
func (r *Log) Set(k, v []byte) error {
	r.writing.Lock()
	defer r.writing.Unlock()
	r.staged[string(k)] = slices.Clone(v)
	return r.write(r.takeStaged(), nil, nil)
}

// StageUint64 is like SetUint64, but the number takes effect only with the next append or Set, in
// the same write.
func (r *Log) StageUint64(k []byte, v uint64) error {
	r.writing.Lock()
	defer r.writing.Unlock()
	r.staged[string(k)] = binary.BigEndian.AppendUint64(nil, v)
	return r.broken.Err()
}

// Get returns a value from Raft's stable store.
func (r *Log) Get(k []byte) ([]byte, error) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	v, ok := r.head.Stable[string(k)]
	if !ok {
		return nil, errNotFound
	}
	return slices.Clone(v), nil
}

// SetUint64 stores a number in Raft's stable store.
func (r *Log) SetUint64(k []byte, v uint64) error {
	return r.Set(k, binary.BigEndian.AppendUint64(nil, v))
}

// GetUint64 returns a number from Raft's stable store.
func (r *Log) GetUint64(k []byte) (uint64, error) {
	v, err := r.Get(k)
	if err != nil {
		return 0, err
	}
	if len(v) != 8 {
		return 0, fmt.Errorf("the value of %q is not a number", k)
	}
	return binary.BigEndian.Uint64(v), nil
}

// Close closes the files. Undrained records stay in raft.wal, so every start takes the path that a
// crash needs.
func (r *Log) Close() error {
	r.once.Do(func() {
		r.writing.Lock()
		defer r.writing.Unlock()
		r.drains.Wait()
		r.err = errors.Join(r.drainErr, format.BoltError(r.path, "close", r.db.Close()))
		if r.wal != nil {
			r.err = errors.Join(r.err, r.wal.Close())
		}
	})
	return r.err
}
