package raftlog

import (
	"maps"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/disk/wal"
)

// drainBytes is how much of raft.wal fills before its records move to raft.db. No timer starts a
// drain, because the write that tests an idle disk would then cost three syncs instead of one.
const drainBytes = 1 << 20

// EnableWAL makes all later writes go through raft.wal, also after a restart. Releases without that
// file would overlook its entries, so it first calls fence, which must make them refuse the directory.
// It can be repeated, but not concurrently with itself or with Close. If it cannot create the file, the log
// goes on without it.
func (r *Log) EnableWAL(fence func() error) error {
	if _, drained := r.cursors(); drained != (wal.Cursor{}) {
		return fence()
	}
	// A write that has failed may still have named the file in raft.db.
	if err := r.broken.Err(); err != nil {
		return err
	}
	// The file is created before the head names it, and replaces a stray one while that is still allowed.
	start, err := wal.Create(walPath(r.path))
	if err != nil {
		return err
	}
	if err := fence(); err != nil {
		return err
	}
	r.writing.Lock()
	defer r.writing.Unlock()
	return r.resumeWAL(start)
}

// resumeWAL opens raft.wal for appending at a cursor, and stores that cursor and all undrained
// entries in raft.db. The caller must hold r.writing, or be the only user of the log.
func (r *Log) resumeWAL(at wal.Cursor) error {
	if err := r.attempt(func() (err error) {
		r.wal, err = r.openWAL(walPath(r.path), at)
		return err
	}); err != nil {
		return err
	}
	r.mu.Lock()
	r.appended = at
	r.mu.Unlock()
	return r.drain()
}

// attempt runs an operation that changes a file, unless an earlier one has failed. A failed write or
// sync is never repeated, because the kernel may have dropped its pages and would then report success.
func (r *Log) attempt(change func() error) error {
	if err := r.broken.Err(); err != nil {
		return err
	}
	err := change()
	if err != nil {
		r.broken.Set(err)
	}
	return err
}

// transact runs a write transaction of raft.db. The caller must hold r.storing.
func (r *Log) transact(tx func() error) error {
	return r.attempt(func() error { return format.BoltError(r.path, "write", format.Guard(r.path, "write", tx)) })
}

// write makes entries and the updated log summary durable in one atomic step. It then updates the
// in-memory summary and runs the optional callback, both under the same lock. The caller must hold
// r.writing.
func (r *Log) write(h logHead, entries []*raft.Log, publish func()) error {
	h.Committed = r.committed.Load()
	if r.wal == nil {
		return r.writeDirectly(h, entries, publish)
	}
	record := append(slices.Clip(entries), h.encode())
	_, drained := r.cursors()
	if !r.wal.Fits(recordBytes(record), drained) {
		return r.writeDirectly(h, entries, publish)
	}

	var end wal.Cursor
	if err := r.attempt(func() (err error) {
		r.record = appendRecord(r.record[:0], record)
		end, err = r.wal.Append(r.record)
		return err
	}); err != nil {
		return err
	}
	r.publish(h, func() {
		r.appended = end
		for _, l := range entries {
			r.undrained[l.Index] = l
		}
	}, publish)

	// The first record after a start is drained at once, so that raft.db then rejects every copy of
	// raft.wal from before that start.
	firstSinceStart := drained.Synced < drained.Next
	if due := firstSinceStart || end.BytesSince(drained) >= drainBytes; due && !r.draining.Swap(true) {
		r.drains.Go(func() {
			// After a failure, no drain starts again. The next write returns the error, and so does Close.
			if r.drainErr = r.drain(); r.drainErr == nil {
				r.draining.Store(false)
			}
		})
	}
	return nil
}

// writeDirectly is write with a transaction of raft.db, which includes the undrained entries.
func (r *Log) writeDirectly(h logHead, entries []*raft.Log, publish func()) error {
	// The lock is held until the head is published, or a drain could store the previous head again.
	r.storing.Lock()
	defer r.storing.Unlock()
	b := r.backlog()
	b.head, b.entries = h, append(b.entries, entries...)
	if err := r.store(b); err != nil {
		return err
	}
	r.publish(h, func() {
		r.drained = b.end
		clear(r.undrained)
	}, publish)
	return nil
}

// publish makes a durable write visible to readers and drains, all at once.
func (r *Log) publish(h logHead, changes ...func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.head = h
	for _, change := range changes {
		if change != nil {
			change()
		}
	}
}

// drain moves the records of raft.wal to raft.db. Writes continue meanwhile.
func (r *Log) drain() error {
	r.storing.Lock()
	defer r.storing.Unlock()
	if appended, drained := r.cursors(); appended == drained {
		return nil
	}
	return r.drainBacklog(r.backlog())
}

// drainBacklog stores a backlog, and frees only what it has stored: later writes may have added more. The caller
// must hold r.storing.
func (r *Log) drainBacklog(b backlog) error {
	if err := r.store(b); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.drained = b.end
	for _, l := range b.entries {
		if r.undrained[l.Index] == l { // A write may have replaced the entry meanwhile.
			delete(r.undrained, l.Index)
		}
	}
	return nil
}

// backlog is what raft.db lacks: the result of all records of raft.wal before end.
type backlog struct {
	entries []*raft.Log
	head    logHead
	end     wal.Cursor
}

func (r *Log) backlog() backlog {
	r.mu.RLock()
	defer r.mu.RUnlock()
	b := backlog{head: r.head, end: r.appended}
	for _, index := range slices.Sorted(maps.Keys(r.undrained)) {
		b.entries = append(b.entries, r.undrained[index])
	}
	return b
}

// store writes a backlog in one transaction. The caller must hold r.storing.
func (r *Log) store(b backlog) error {
	b.head.WAL = b.end
	return r.transact(func() error { return r.db.StoreLogs(append(b.entries, b.head.encode())) })
}

func (r *Log) cursors() (appended, drained wal.Cursor) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.appended, r.drained
}
