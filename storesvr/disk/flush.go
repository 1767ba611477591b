package disk

import (
	"errors"
	"slices"
	"time"

	"go.etcd.io/bbolt"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk/files"
)

var errClosed = errors.New("the store is closed")

func (s *Store) flusher() {
	for {
		select {
		case <-s.open.Done():
			return
		case <-s.wake:
		}
		for s.flush() && s.open.Err() == nil {
		}
	}
}

// flush writes the changes that are ready to the file, and reports whether there were any.
func (s *Store) flush() bool {
	// Hold dbMu for the whole flush. Otherwise a restore could swap the file midway, and this flush
	// would write outdated changes to the new file.
	s.dbMu.RLock()
	defer s.dbMu.RUnlock()
	s.mu.Lock()
	gens := slices.Clone(s.flushable())
	failed := s.err != nil
	s.flushing = len(gens)
	s.mu.Unlock()
	if len(gens) == 0 || failed {
		return false
	}
	began := time.Now()
	f := newFlush(s, gens)
	for !f.done {
		if s.open.Err() != nil {
			return false // the remaining changes are recovered at the next start
		}
		if err := f.step(); err != nil {
			s.fail(err)
			return false
		}
	}
	s.flushes.Add(1)
	s.flushNanos.Add(int64(time.Since(began)))
	s.mu.Lock()
	defer s.mu.Unlock()
	s.frozen, s.flushing, s.progress = slices.Clone(s.frozen[len(gens):]), 0, 0
	s.signal()
	return true
}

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

// A flush merges unflushed changes into the file's blocks, one transaction at a time.
type flush struct {
	s     *Store
	next  *changes
	total int
	// head is the Raft index and metadata to save. The flush's first transaction writes and clears
	// it.
	head *head
	done bool

	keys    packer
	changed []keyedChange
}

func newFlush(s *Store, gens []*generation) *flush {
	next := changesFrom(gens, terms.Key{})
	return &flush{s: s, next: next, total: max(next.remaining(), 1), head: gens[len(gens)-1].head}
}

func (f *flush) step() error {
	s, began := f.s, time.Now()
	s.mu.RLock()
	calm := s.awaited == 0 && s.backlog() < 0.5
	s.mu.RUnlock()
	blocks := urgentBlocks
	if calm {
		blocks = min(blocks, max(throttledBlocks, s.db.Stats().FreePageN/freePerBlock))
	}
	if err := s.update(func(tx *files.Tx) error { return f.write(tx, blocks) }); err != nil {
		return err
	}
	// Lock s.last and s.mu to wait for readers that are still opening a transaction. The next
	// commit would overwrite the file header that they are reading.
	s.last.invalidate(false)
	s.mu.Lock()
	s.progress = 1 - float64(f.next.remaining())/float64(f.total)
	s.signal()
	s.mu.Unlock()
	if calm && !f.done {
		notify.Pause(s.open, min(2*time.Since(began), maxFlushPause))
	}
	return nil
}

// write performs one transaction of the flush. The first transaction saves all remaining changes in
// a journal, so that a crash cannot leave the flush half done. The last one clears the journal.
func (f *flush) write(tx *files.Tx, blocks int) error {
	if err := f.merge(tx, blocks); err != nil {
		return err
	}
	head := f.head
	f.head, f.done = nil, f.next.remaining() == 0
	switch {
	case head != nil && head.requests == nil:
		return putHead(tx.Tx, head.encoded, &changes{slices.Clone(f.next.lists)})
	case head != nil:
		return errors.Join(head.requests.write(tx.Tx), putHead(tx.Tx, head.encoded, &changes{slices.Clone(f.next.lists)}))
	case f.done:
		return writeJournal(tx.Tx, f.next)
	}
	return nil
}

func (f *flush) merge(tx *files.Tx, blocks int) error {
	// Read through a separate transaction, because a bbolt cursor cannot move backward across a
	// page emptied in the same transaction.
	before, err := f.s.begin()
	if err != nil {
		return err
	}
	defer func() { _ = before.Rollback() }()
	r, w := files.ReadChain(before), files.ChangeChain(tx)
	// Never visit a block of keys twice in one transaction, because the second read would miss the
	// uncommitted changes.
	for keys := blocks * keysPerBlock; blocks > 0 && keys > 0; blocks, keys = blocks-1, keys-len(f.changed) {
		first, more := f.next.peek()
		if !more {
			break
		}
		if err := f.mergeBlock(r, w, blockOf(first.key), keys); err != nil {
			return f.s.corrupt(first.key, err)
		}
	}
	return w.Settle()
}

// mergeBlock applies pending changes, up to the given limit, to one block of keys.
func (f *flush) mergeBlock(r *files.Chain, w *files.ChainWriter, id blockID, limit int) error {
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
	for f.changed = f.changed[:0]; len(f.changed) < limit; {
		c, more := f.next.peek()
		if !more || c.key.Space != id.space || following.more() && blockOf(c.key).no >= following.group.no {
			break
		}
		f.changed = append(f.changed, c)
		f.next.pop(c.key)
	}
	if err := f.keys.merge(old, f.changed); err != nil {
		return err
	}
	return f.keys.pack(id, func(id blockID, block []byte) error { return putBlock(w, id, block) })
}

// update runs one synced write transaction. The caller holds dbMu for reading.
func (s *Store) update(write func(*files.Tx) error) error {
	return files.BoltError(s.path, "flush", files.Guard(s.path, "flush", func() error {
		err := s.db.Update(func(tx *bbolt.Tx) error {
			free := s.free.Load()
			if tx.ID() != free.Tx+1 {
				return files.ErrHeader(s.path)
			}
			if tx.Size() > s.mapped/2 { // bbolt may have to remap the growing file, which waits for open read transactions
				s.last.invalidate(true)
			}
			return write(files.NewTx(tx, free))
		})
		var free *files.FreePages
		if err == nil {
			free, err = files.LastFreePages(s.path, s.db)
		}
		if err == nil {
			s.free.Store(free)
		}
		return err
	}))
}
