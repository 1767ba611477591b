package raftlog

import (
	"maps"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/storesvr/disk/format"
)

// Compaction deletes the oldest entries after a snapshot. Appends share the disk with its transactions,
// and wait for them if they go directly to raft.db. So it works in small batches, and pauses between
// them while entries are being appended.
const (
	// compactEntries is the size of a batch.
	compactEntries = 256
	// A pause lasts compactPauseFactor times as long as the batch did, and at most compactPauseMax.
	compactPauseFactor = 4
	compactPauseMax    = 50 * time.Millisecond
	// Compaction does not pause if nothing was appended for idleAfter. A shutdown, or a truncation
	// that waits for the compaction, stops the appends and so also the pauses.
	idleAfter = 100 * time.Millisecond
)

// DeleteRange deletes the entries in [from, to]. It returns a *format.CommittedError instead of
// truncating a suffix that contains committed entries. Deleting the whole log is allowed, because a
// snapshot replaces it.
func (r *Log) DeleteRange(from, to uint64) error {
	c := compaction{log: r, gone: indexRange{from, to}}
	for {
		deleted, err := c.deleteBatch()
		if err != nil {
			return err
		}
		if !deleted {
			break
		}
		<-time.After(c.pause)
	}
	if err := r.markRange(from, to); err != nil {
		return err
	}
	return r.eraseDeleted()
}

// compaction is the progress of one DeleteRange.
type compaction struct {
	log  *Log
	gone indexRange
	// last is the log's last index at the previous batch, or 0 before the first one.
	last uint64
	// pause is how long to wait before the next batch.
	pause time.Duration
}

// deleteBatch deletes the next batch. It returns false if the rest must be deleted at once: it is
// less than a batch, or it is not a contiguous prefix that leaves some entries in the log.
func (c *compaction) deleteBatch() (deleted bool, err error) {
	start := time.Now()
	marked, appendedAt, err := c.markBatch()
	if err != nil || !marked {
		return false, err
	}
	if err := c.log.eraseDeleted(); err != nil {
		return false, err
	}
	c.pause = 0
	if start.Sub(appendedAt) < idleAfter {
		c.pause = min(compactPauseFactor*time.Since(start), compactPauseMax)
	}
	return true, nil
}

// markBatch marks the next batch as deleted, if there is one. It also returns the time of the last append.
func (c *compaction) markBatch() (marked bool, appendedAt time.Time, err error) {
	r := c.log
	r.writing.Lock()
	defer r.writing.Unlock()
	first, last := r.head.First, r.head.Last
	next := first + compactEntries
	if c.last != 0 && last > c.last {
		// The batch grows by the entries appended since the previous one, so that the log shrinks
		// under any load.
		next += last - c.last
	}
	c.last = last
	if _, stored := r.sums[next]; !stored || c.gone.From > first || c.gone.To >= last || c.gone.To < next {
		return false, r.appendedAt, nil
	}
	return true, r.appendedAt, r.markDeletedBefore(next)
}

func (r *Log) markRange(from, to uint64) error {
	r.writing.Lock()
	defer r.writing.Unlock()
	if h, committed := &r.head, r.Committed(); from > h.First && from <= min(h.Last, committed) && to >= h.Last {
		return &format.CommittedError{Path: r.path, From: from, Committed: committed}
	}
	return r.markDeleted(indexRange{from, min(to, headIndex-1)})
}

// markDeleted durably records that the given entries are deleted, without erasing them yet. This is
// the commit point of the deletion.
func (r *Log) markDeleted(gone indexRange) error {
	h := logHead{Stable: r.head.Stable, Deleted: gone}
	for index, sum := range r.sums {
		if !gone.has(index) {
			h.add(index, sum)
		}
	}
	return r.writeDeletion(h, func() {
		maps.DeleteFunc(r.sums, func(index, _ uint64) bool { return gone.has(index) })
	})
}

// markDeletedBefore is markDeleted for the entries before next, which must be a stored entry. Its cost
// does not depend on the length of the log.
func (r *Log) markDeletedBefore(next uint64) error {
	h := r.head
	gone := indexRange{h.First, next - 1}
	h.First, h.Deleted = next, gone
	for index := gone.From; index <= gone.To; index++ {
		if sum, stored := r.sums[index]; stored {
			h.remove(sum)
		}
	}
	return r.writeDeletion(h, func() {
		for index := gone.From; index <= gone.To; index++ {
			delete(r.sums, index)
		}
	})
}

// writeDeletion writes a head with a new range of deleted entries, and forgets those entries.
func (r *Log) writeDeletion(h logHead, forgetSums func()) error {
	// The head has room for only one range.
	if err := r.eraseDeleted(); err != nil {
		return err
	}
	gone := h.Deleted
	return r.write(h, nil, func() {
		forgetSums()
		r.unerased = gone
		gone.removeFrom(r.undrained)
		for i := range r.recent {
			if gone.has(r.recent[i].Index) {
				r.recent[i] = raft.Log{}
			}
		}
	})
}

// eraseDeleted physically removes the entries that are marked as deleted. It also runs at startup,
// in case a crash interrupted a deletion.
//
// It does not need r.writing, so appends continue meanwhile. Their heads repeat the range until it is
// erased. raft.db therefore never has a deleted entry outside the range of the last head.
func (r *Log) eraseDeleted() error {
	if r.awaitingErasure() == (indexRange{}) {
		return nil // This need not wait for a drain.
	}
	r.storing.Lock()
	defer r.storing.Unlock()
	gone := r.awaitingErasure()
	if gone == (indexRange{}) {
		return nil
	}
	if err := r.transact(func() error { return r.db.DeleteRange(gone.From, gone.To) }); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.unerased = indexRange{}
	return nil
}

func (r *Log) awaitingErasure() indexRange {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.unerased
}
