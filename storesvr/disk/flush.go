package disk

import (
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
)

// Limits on the number of blocks per flush transaction. Large transactions use much memory and
// stall Raft log writes. The higher limit applies when the flush is urgent.
const (
	throttledBlocks = 256
	urgentBlocks    = 4096
	// keysPerBlock is the average number of changed keys per block that a transaction may write.
	keysPerBlock = 32
	// bbolt rewrites its whole list of free pages on every commit. To spread that cost, a
	// transaction may write more blocks when the list is long: one per freePerBlock free pages.
	freePerBlock  = 32
	maxFlushPause = 20 * time.Millisecond
)

// A flush merges the journal's changes into the file's blocks, one transaction at a time. The last
// one removes them from the journal, so a crash cannot leave a flush half done.
type flush struct {
	s     *Store
	runs  []*run
	next  *changes
	began time.Time
	// requests is how many of overlay.flushes this flush answers.
	requests int
	// fileBytes is the size of the file's live data at the end of the flush.
	fileBytes int

	keys    packer
	changed []keyedChange
}

// newFlush prepares a flush of runs, which must include all of s.runs.
func (s *Store) newFlush(runs []*run) *flush {
	return &flush{s: s, runs: runs, next: changesFrom(runs, terms.Key{}), began: time.Now(), requests: s.writer.due}
}

// adopt makes a flush the running one.
func (s *Store) adopt(f *flush) {
	s.writer.flush, s.writer.due = f, 0
	s.mu.Lock()
	defer s.mu.Unlock()
	s.runs, s.flushing = nil, f.runs
}

// isCalm reports whether nothing waits, or is about to wait, for the running flush.
func (s *Store) isCalm() bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.awaited == 0 && s.backlog() < 0.5
}

func (s *Store) blocksPerStep() int {
	if !s.isCalm() {
		return urgentBlocks
	}
	return min(urgentBlocks, max(throttledBlocks, s.db.Stats().FreePageN/freePerBlock))
}

// step runs one transaction, and returns how long to leave the disk to the Raft log.
func (f *flush) step() (pause time.Duration, err error) {
	began := time.Now()
	if err := f.transact(f.s.blocksPerStep()); err != nil {
		return 0, err
	}
	if !f.next.more() || !f.s.isCalm() {
		return 0, nil
	}
	return min(2*time.Since(began), maxFlushPause), nil
}

func (f *flush) transact(blocks int) error {
	if err := f.s.update(func(tx *format.Tx) error { return f.write(tx, blocks, f.s.runs) }); err != nil {
		return err
	}
	f.noteProgress()
	return nil
}

// write rewrites up to the given number of blocks. After the last one, it leaves only the runs that
// are newer than this flush in the journal.
func (f *flush) write(tx *format.Tx, blocks int, newer []*run) error {
	if err := f.merge(tx, blocks); err != nil || f.next.more() {
		return err
	}
	f.fileBytes = usedBytes(tx, f.s.writer.journal)
	return f.s.writer.journal.replace(tx.Tx, newer...)
}

// noteProgress follows each committed transaction, and ends the flush after the last.
func (f *flush) noteProgress() {
	s := f.s
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.signal()
	if f.next.more() {
		s.progress = float64(f.next.passed) / float64(countOf(f.runs))
		return
	}
	s.writer.flush, s.flushing, s.progress, s.liveBytes = nil, nil, 0, f.fileBytes
	s.flushes -= f.requests
	s.flushesEnded.Add(1)
	s.flushNanos.Add(int64(time.Since(f.began)))
	if counts := s.opts.Counts; counts != nil {
		counts.Flushes.Add(1)
	}
}

// usedBytes estimates the size of a file without its free pages and its journal.
func usedBytes(tx *format.Tx, journal journalSum) int {
	return int(tx.Size()) - tx.DB().Stats().FreeAlloc - int(journal.chunks)*runChunkBytes
}

func (f *flush) merge(tx *format.Tx, blocks int) error {
	// Read through a separate transaction, because a bbolt cursor cannot move backward across a
	// page emptied in the same transaction.
	before, err := f.s.begin()
	if err != nil {
		return err
	}
	defer func() { _ = before.Rollback() }()
	if f.s.readsFromDisk() {
		before.ReadAhead(f.nextBlocks(blocks), true, nil)
	}
	r, w := format.ReadChain(before), format.ChangeChain(tx)
	// Never visit a block of keys twice in one transaction, because the second read would miss the
	// uncommitted changes.
	for keys := blocks * keysPerBlock; blocks > 0 && keys > 0 && f.next.more(); blocks, keys = blocks-1, keys-len(f.changed) {
		first := f.next.key
		if err := f.mergeBlock(r, w, blockOf(first), keys); err != nil {
			return f.s.corrupt(first, err)
		}
	}
	return w.Settle()
}

// nextBlocks returns the keys of the changes that a transaction of the given size may reach.
func (f *flush) nextBlocks(blocks int) (keys []format.Seek) {
	const changesPerBlock = 8
	ahead := changesFrom(f.runs, f.next.key)
	for ; ahead.more() && len(keys) < blocks*changesPerBlock; ahead.advance() {
		keys = append(keys, seekOf(ahead.key))
	}
	return keys
}

// mergeBlock applies pending changes, up to the given limit, to one block of keys.
func (f *flush) mergeBlock(r *format.Chain, w *format.ChainWriter, id blockID, limit int) error {
	if err := r.SeekFloor(id.key()); err != nil {
		return err
	}
	old := openBlock(&r.At, id.space)
	if old.more() {
		id = old.group
	}
	if err := r.Next(); err != nil {
		return err
	}
	following := openBlock(&r.At, id.space)
	for f.changed = f.changed[:0]; len(f.changed) < limit && f.next.more(); f.next.advance() {
		k := f.next.key
		if k.Space != id.space || (following.more() && blockOf(k).no >= following.group.no) {
			break
		}
		f.changed = append(f.changed, f.next.current())
	}
	if err := f.keys.merge(old, f.changed); err != nil {
		return err
	}
	return f.keys.pack(id, func(id blockID, block []byte) error { return w.Put(id.key(), block) })
}
