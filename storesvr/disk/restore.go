package disk

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"go.etcd.io/bbolt"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

const (
	restoreSuffix = ".restore"
	// restoreBatch is about how many keys a restore writes in one transaction.
	restoreBatch = 32 << 10
)

// Restore replaces the state with a snapshot. It calls Stage and then swaps the files.
func (s *Store) Restore(r io.Reader, check func(applied uint64, meta *state.Meta) error) (snapshots.Summary, error) {
	sum, swap, err := s.Stage(r, check)
	if err != nil {
		return sum, err
	}
	return sum, swap()
}

// Stage builds, verifies and syncs a new state file from a snapshot. The old state stays in use
// until the caller calls the returned function. The optional callback can reject the snapshot by
// its header, before any record is read.
func (s *Store) Stage(r io.Reader, check func(applied uint64, meta *state.Meta) error) (sum snapshots.Summary, swap func() error, err error) {
	tmp := s.path + restoreSuffix
	if err := os.Remove(tmp); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return sum, nil, &format.IOError{Path: tmp, Op: "remove", Err: err}
	}
	if sum, err = buildState(tmp, r, check); err != nil {
		// If this removal fails, the next restore removes the partial file.
		_ = os.Remove(tmp)
		return sum, nil, err
	}
	return sum, func() error { return s.swap(tmp) }, nil
}

func (s *Store) swap(tmp string) error {
	s.dbMu.Lock()
	defer s.dbMu.Unlock()
	s.last.invalidate(false)
	if err := os.Rename(tmp, s.path); err != nil {
		return &format.IOError{Path: s.path, Op: "rename", Err: err}
	}
	// The file has already been replaced, so any error from here on is fatal. Continuing would mix
	// old and new state.
	err := format.SyncDir(filepath.Dir(s.path))
	var db *bbolt.DB
	var free *format.FreePages
	if err == nil {
		db, free, err = openState(s.path)
	}
	if err != nil {
		s.fail(err)
		return err
	}
	old, readers := s.db, s.readers
	s.db, s.readers = db, &sync.WaitGroup{}
	s.free.Store(free)
	s.writer = writer{}
	size := int64(len(free.Bits)) * 64 * int64(db.Info().PageSize)
	s.fileBytes.Store(size)
	s.mu.Lock()
	s.active, s.frozen, s.runs, s.flushing = newTable(0), nil, nil, nil
	s.unsaved, s.waiting, s.flushes, s.progress, s.liveBytes = 0, 0, 0, 0, int(size)
	s.signal()
	s.mu.Unlock()
	// Close the old file in the background, once its readers are done. Waiting here could deadlock,
	// because a reader may be waiting for this goroutine.
	s.wg.Go(func() {
		readers.Wait()
		if err := old.Close(); err != nil {
			s.fail(&format.IOError{Path: s.path, Op: "close the replaced file", Err: err})
		}
	})
	return nil
}

func buildState(path string, r io.Reader, check func(uint64, *state.Meta) error) (sum snapshots.Summary, err error) {
	o := stateOptions()
	o.NoSync = true // the file is synced once, at the end
	db, err := format.OpenBolt(path, o)
	if err != nil {
		return sum, err
	}
	b := &builder{path: path, db: db}
	if err = initState(db); err == nil {
		sum, err = b.load(r, check)
	}
	if err == nil {
		err = db.Sync()
	}
	if cerr := db.Close(); err == nil {
		err = cerr
	}
	if _, inSnapshot := errors.AsType[*format.SnapshotError](err); err != nil && !inSnapshot {
		err = format.BoltError(path, "restore", err)
	}
	return sum, err
}

type builder struct {
	path string
	db   *bbolt.DB
	keys packer
}

func (b *builder) load(r io.Reader, check func(uint64, *state.Meta) error) (sum snapshots.Summary, err error) {
	source, err := snapshots.NewSource(r)
	if err != nil {
		return sum, err
	}
	applied, meta := source.Head()
	if check != nil {
		if err := check(applied, meta); err != nil {
			return sum, &format.SnapshotError{What: "it is not for this node", Err: err}
		}
	}
	if err := source.Each(b.add); err != nil {
		return sum, err
	}
	if err := b.commit(); err != nil {
		return sum, err
	}
	return source.Summary(), format.BoltError(b.path, "restore", b.db.Update(func(tx *bbolt.Tx) error {
		head := format.EncodeStoredHead(applied, meta)
		return errors.Join(requestLogsOf(meta).write(tx), parcels(meta.Parcels).write(tx), putMeta(tx, format.KeyState, head))
	}))
}

func (b *builder) add(k terms.Key, r state.Record, gaps []state.Gap) error {
	if n := len(b.keys.items); n > 0 {
		if last := blockOf(b.keys.items[n-1].key); last.space != k.Space || n >= restoreBatch && last != blockOf(k) {
			if err := b.commit(); err != nil {
				return err
			}
		}
	}
	b.keys.add(&KeyRecord{Key: k, Record: r, Gaps: gaps})
	return nil
}

func (b *builder) commit() error {
	if len(b.keys.items) == 0 {
		return nil
	}
	return format.BoltError(b.path, "restore", b.db.Update(func(tx *bbolt.Tx) error {
		w := format.ChangeChain(format.NewTx(tx, nil))
		if err := b.keys.pack(blockOf(b.keys.items[0].key), func(id blockID, block []byte) error { return w.Put(id.key(), block) }); err != nil {
			return err
		}
		return w.Settle()
	}))
}
