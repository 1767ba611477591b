package disk

import (
	"errors"
	"slices"
	"time"

	"go.etcd.io/bbolt"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
)

var errClosed = errors.New("the store is closed")

// writer is the state of the one goroutine that writes state.db. A restore resets it, under dbMu.
type writer struct {
	// journal is the checksum of the journal in the file.
	journal journalSum
	// due counts the requests for a flush whose checkpoints are written.
	due   int
	flush *flush
}

// write runs checkpoints and the steps of a flush in turn, so that a long flush does not lengthen the
// replay.
func (s *Store) write() {
	for {
		worked, pause, err := s.writeOnce()
		if err != nil {
			s.fail(err)
			return
		}
		if worked && notify.Pause(s.open, pause) {
			continue
		}
		select {
		case <-s.open.Done():
			return // the remaining changes are recovered at the next start
		case <-s.wake:
		}
	}
}

// writeOnce writes a checkpoint and one transaction of a flush, as far as either is due. It returns
// how long to pause before the next.
func (s *Store) writeOnce() (worked bool, pause time.Duration, err error) {
	// Hold dbMu, or a restore could swap the file and receive outdated changes.
	s.dbMu.RLock()
	defer s.dbMu.RUnlock()
	s.mu.RLock()
	tables, failure := s.savable(), s.err
	s.mu.RUnlock()
	if failure != nil || s.open.Err() != nil {
		return false, 0, nil
	}
	if len(tables) > 0 {
		if err := s.checkpoint(tables); err != nil {
			return false, 0, err
		}
	}
	if s.writer.flush == nil && s.writer.due > 0 { // it was requested while another was running
		s.adopt(s.newFlush(s.runs))
	}
	if s.writer.flush == nil {
		return len(tables) > 0, 0, nil
	}
	pause, err = s.writer.flush.step()
	return true, pause, err
}

// checkpoint appends the oldest frozen tables to the journal, in one transaction with the applied
// index, the metadata, the request IDs and the parcels.
func (s *Store) checkpoint(tables []*table) error {
	var sorted []*run
	for _, t := range tables {
		sorted = append(sorted, t.inOrder())
		if t.head != nil {
			s.writer.due += t.head.flushes
		}
	}
	added, head := mergeRuns(sorted), tables[len(tables)-1].head
	// A flush that is due begins in the same transaction, which spares a small one the journal.
	var f *flush
	if s.writer.due > 0 && s.writer.flush == nil {
		f = s.newFlush(append(slices.Clip(s.runs), added))
	}
	err := s.update(func(tx *format.Tx) error {
		if err := errors.Join(head.requests.write(tx.Tx), head.parcels.write(tx.Tx), putHead(tx.Tx, head.encoded)); err != nil {
			return err
		}
		if f != nil {
			if err := f.write(tx, s.blocksPerStep(), nil); err != nil || !f.next.more() {
				return err
			}
		}
		return s.writer.journal.append(tx.Tx, added)
	})
	if err != nil {
		return err
	}
	runs := s.runs // only this goroutine changes it
	if f != nil {
		s.adopt(f)
		runs = nil
	} else if added.count > 0 {
		runs = withRun(runs, added)
		if counts := s.opts.Counts; counts != nil {
			counts.Checkpoints.Add(1)
		}
	}
	s.mu.Lock()
	s.frozen, s.runs = slices.Clone(s.frozen[len(tables):]), runs
	s.signal()
	s.mu.Unlock()
	if f != nil {
		f.noteProgress()
	}
	return nil
}

// update runs one synced write transaction. The caller holds dbMu for reading.
func (s *Store) update(write func(*format.Tx) error) error {
	err := format.BoltError(s.path, "flush", format.Guard(s.path, "flush", func() error {
		err := s.db.Update(func(tx *bbolt.Tx) error {
			free := s.free.Load()
			if tx.ID() != free.Tx+1 {
				return format.ErrHeader(s.path)
			}
			s.fileBytes.Store(tx.Size())
			if tx.Size() > s.mapped/2 { // bbolt may have to remap the growing file, which waits for open read transactions
				s.last.invalidate(true)
			}
			return write(format.NewTx(tx, free))
		})
		var free *format.FreePages
		if err == nil {
			free, err = format.LastFreePages(s.path, s.db)
		}
		if err == nil {
			s.free.Store(free)
		}
		return err
	}))
	if err != nil {
		return err
	}
	// Lock s.last and s.mu to wait for readers that are still opening a transaction. The next
	// commit would overwrite the file header that they are reading.
	s.last.invalidate(false)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.signal()
	return nil
}
