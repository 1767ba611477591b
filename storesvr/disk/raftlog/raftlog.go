package raftlog

import (
	"encoding/binary"
	"encoding/json"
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
	"github.com/seqsvr/seqsvr/storesvr/disk/files"
)

// Log stores the Raft log, term and vote in raft.db.
//
// Raft is unsafe if a node silently loses an entry or its vote. So each entry has a checksum, and
// each transaction also writes a summary of which entries exist. Open verifies all entries against
// that summary.
type Log struct {
	path string
	db   *raftboltdb.BoltStore
	once sync.Once
	err  error

	// writing is held during each write transaction.
	writing sync.Mutex
	// broken is the error of the first failed write. Nothing is written after it.
	broken error
	// appendedAt is the time of the last StoreLogs.
	appendedAt time.Time
	// staged holds values of the stable store that the next append or Set includes.
	staged map[string][]byte

	mu   sync.RWMutex
	head logHead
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

// Open opens the raft.db file in dir. It creates a missing file only if the create parameter is
// true.
func Open(dir string, create bool) (*Log, error) {
	r := &Log{path: filepath.Join(dir, files.RaftFile), staged: map[string][]byte{}}
	var err error
	r.head, r.sums, err = ReadLog(r.path, nil)
	if begun := errors.Is(err, errNoHead) || errors.Is(err, os.ErrNotExist); err != nil && !(begun && create) {
		return nil, err
	}
	made := err != nil
	if r.db, err = openStore(r.path, false); err != nil {
		return nil, err
	}
	if made {
		err = r.write(logHead{Stable: map[string][]byte{}}, nil, nil)
	} else {
		err = r.eraseDeleted()
	}
	if err == nil {
		err = files.SyncDir(dir)
	}
	if err != nil {
		return nil, errors.Join(err, r.Close())
	}
	r.committed.Store(r.head.Committed)
	return r, nil
}

func openStore(path string, readOnly bool) (db *raftboltdb.BoltStore, err error) {
	o := files.BoltOptions()
	if readOnly {
		o.ReadOnly, o.InitialMmapSize = true, 0
	}
	err = files.Guard(path, "open", func() (err error) {
		db, err = raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: o, MsgpackUseNewTimeFormat: true})
		return err
	})
	durable.Own(path)
	return db, files.BoltError(path, "open", err)
}

func (r *Log) transact(tx func() error) error {
	if r.broken == nil {
		r.broken = files.BoltError(r.path, "write", files.Guard(r.path, "write", tx))
	}
	return r.broken
}

// write stores entries and the updated log summary in one transaction. It then updates the
// in-memory summary and runs the optional callback, both under the same lock.
func (r *Log) write(h logHead, entries []*raft.Log, publish func()) error {
	h.Committed = r.committed.Load()
	text, err := json.Marshal(h)
	if err != nil {
		return err
	}
	head, _ := withChecksum(raft.Log{Index: headIndex, Type: raft.LogNoop, Data: text})
	if err := r.transact(func() error { return r.db.StoreLogs(append(entries, head)) }); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.head = h; publish != nil {
		publish()
	}
	return nil
}

// takeStaged returns the summary with the staged values. A deletion must not use it: a compaction runs
// beside a vote, and would store the vote's term without its candidate.
func (r *Log) takeStaged() logHead {
	h := r.head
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
	r.mu.RUnlock()
	found, err := readEntry(r.db, r.path, index, l)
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

// StoreLogs writes the entries and the known commit index in one synced transaction.
func (r *Log) StoreLogs(logs []*raft.Log) error {
	r.writing.Lock()
	defer r.writing.Unlock()
	r.appendedAt = time.Now()
	sums := make(map[uint64]uint64, len(logs))
	h, stored := r.takeStaged(), make([]*raft.Log, len(logs), len(logs)+1)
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
// the same transaction.
func (r *Log) StageUint64(k []byte, v uint64) error {
	r.writing.Lock()
	defer r.writing.Unlock()
	r.staged[string(k)] = binary.BigEndian.AppendUint64(nil, v)
	return r.broken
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

// Close closes the file.
func (r *Log) Close() error {
	r.once.Do(func() {
		r.writing.Lock()
		defer r.writing.Unlock()
		r.err = files.BoltError(r.path, "close", r.db.Close())
	})
	return r.err
}
