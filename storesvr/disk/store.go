package disk

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/bbolt"

	"github.com/seqsvr/seqsvr/internal/memory"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Options configures a Store. Zero fields get their defaults.
type Options struct {
	// FlushKeys is the minimum threshold, in changed keys, for starting a flush. The actual
	// threshold is randomized, up to twice this value. By default it grows with the file, up to a
	// quarter of HardKeys.
	FlushKeys int
	// HardKeys is the number of unflushed keys at which Commit blocks until the flush catches up.
	HardKeys int
	// Spread keeps replicas from flushing at the same time. It returns a number r in [0, 1), random
	// by default. The next flush starts when FlushKeys*(1+r) keys have changed.
	Spread func() float64
	// Failed is called once, from any goroutine, when the disk has failed.
	Failed func(error)

	// The remaining options let a small simulated store run the code of a large one.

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

var defaultHardKeys = memory.DirtyKeys(memory.DefaultMB)

// Store implements state.Keys on state.db. Only the apply goroutine may call Put, PutGaps, Delete,
// Commit, Snapshot and Restore. Any goroutine may call Get, Gaps and Cut. On an I/O error or
// corruption, lookups and Commit panic with a *CorruptError or *IOError, because continuing to
// apply would make the replicas diverge.
type Store struct {
	overlay
	path string

	// dbMu guards db. A restore holds it for writing while it swaps the file.
	dbMu sync.RWMutex
	db   *bbolt.DB
	// readers counts the open read transactions, which must end before the database is closed.
	readers *sync.WaitGroup
	// free lists db's free pages after the last flush.
	free   atomic.Pointer[format.FreePages]
	last   lastBlock
	writer writer
	// fileBytes is the size of the file's pages as of the last transaction.
	fileBytes atomic.Int64
	// batch is the buffer of ReadAhead.
	batch lookupBatch
	// The file can grow to this size before bbolt has to remap it.
	mapped int64

	open  context.Context
	close context.CancelFunc
	wg    sync.WaitGroup
	once  sync.Once

	flushesEnded atomic.Uint64
	flushNanos   atomic.Int64
}

var _ state.Keys = (*Store)(nil)

// Create creates an empty state.db in dir, or finishes initializing an existing one.
func Create(dir string) error {
	path := filepath.Join(dir, format.StateFile)
	db, err := format.OpenBolt(path, stateOptions())
	if err != nil {
		return err
	}
	err = format.BoltError(path, "create", initState(db))
	if cerr := db.Close(); err == nil {
		err = format.BoltError(path, "close", cerr)
	}
	if err != nil {
		return err
	}
	return format.SyncDir(dir)
}

// stateOptions makes bbolt store its freelist, so that opening need not scan every page. The extra
// cost per write is acceptable, because transactions are large.
func stateOptions() *bbolt.Options {
	o := format.BoltOptions()
	o.NoFreelistSync = false
	return o
}

func initState(db *bbolt.DB) error {
	return db.Update(func(tx *bbolt.Tx) error {
		m, err := tx.CreateBucketIfNotExists(format.BucketMeta)
		if err != nil || m.Get(format.KeyFormat) != nil {
			return err
		}
		b, err := tx.CreateBucket(format.BucketRecords)
		if err == nil {
			err = format.StartChain(b)
		}
		if err != nil {
			return err
		}
		return errors.Join(putHead(tx, nil), new(journalSum).replace(tx))
	})
}

func putMeta(tx *bbolt.Tx, key, value []byte) error {
	return tx.Bucket(format.BucketMeta).Put(key, format.Seal(key, slices.Clip(value)))
}

// putHead writes the applied index and the metadata.
func putHead(tx *bbolt.Tx, head []byte) error {
	return errors.Join(
		putMeta(tx, format.KeyFormat, binary.LittleEndian.AppendUint32(nil, format.StateFormat)),
		putMeta(tx, format.KeyState, head))
}

// Open opens dir's state.db, which must exist.
func Open(dir string, o Options) (*Store, error) {
	if o.Spread == nil {
		o.Spread = rand.Float64
	}
	if o.HardKeys <= 0 {
		o.HardKeys = max(defaultHardKeys, 2*o.FlushKeys)
	}
	path := filepath.Join(dir, format.StateFile)
	if err := checkStateFile(path); err != nil {
		return nil, err
	}
	db, free, err := openState(path)
	if err != nil {
		return nil, err
	}
	s := &Store{
		overlay: overlay{opts: o, spread: o.Spread(), active: newTable(0), progressed: make(chan struct{}), wake: make(chan struct{}, 1)},
		path:    path,
		db:      db,
		readers: &sync.WaitGroup{},
		mapped:  format.BoltMmapBytes,
	}
	err = format.Guard(path, "read", func() error {
		return db.View(func(tx *bbolt.Tx) error { return s.loadJournal(format.NewTx(tx, free)) })
	})
	if err != nil {
		_ = db.Close()
		return nil, format.BoltError(path, "read", err)
	}
	s.open, s.close = context.WithCancel(context.Background())
	s.free.Store(free)
	s.wg.Go(s.write)
	return s, nil
}

// loadJournal reads the unflushed changes. An interrupted flush starts again when it is due.
func (s *Store) loadJournal(tx *format.Tx) error {
	j, err := readJournal(s.path, tx)
	if err != nil {
		return err
	}
	s.writer.journal, s.runs, s.waiting = j.sum, j.runs, j.changes
	s.fileBytes.Store(tx.Size())
	s.liveBytes = usedBytes(tx, j.sum)
	return nil
}

// openState opens a state file that has already been verified.
func openState(path string) (db *bbolt.DB, free *format.FreePages, err error) {
	if db, err = format.OpenBolt(path, stateOptions()); err != nil {
		return nil, nil, err
	}
	if free, err = format.LastFreePages(path, db); err != nil {
		_ = db.Close()
		return nil, nil, err
	}
	return db, free, nil
}

// checkStateFile verifies the whole file up front. Finding a bad page pointer only on first use
// would be too late, because a flush might already have overwritten live pages.
func checkStateFile(path string) error {
	var last format.Link
	number := -1
	var bad, tooNew error
	err := format.ReadPages(path, func(bucket string, key, value []byte) (err error) {
		switch bucket {
		case string(format.BucketMeta):
			value, err = format.Unseal(key, value)
			if err == nil && bytes.Equal(key, format.KeyFormat) && len(value) == 4 {
				number = int(binary.LittleEndian.Uint32(value))
			}
			if err == nil && bytes.Equal(key, format.KeyState) {
				_, _, decoding := format.DecodeHead(value)
				tooNew = format.NewerError(path, decoding)
			}
		case string(format.BucketRecords):
			before := last
			if last, err = format.OpenLink(key, value); err == nil && !bytes.Equal(key, format.ChainStart) {
				err = before.Follows(key)
			}
		case string(bucketJournal), string(bucketRequests), string(bucketParcels): // other functions verify these buckets
		default:
			err = format.ErrChain
		}
		if err != nil && bad == nil { // keep reading: the file may be in an unsupported format rather than corrupt
			bad = &format.CorruptError{Path: path, What: fmt.Sprintf("an entry of %q", bucket), Err: err}
		}
		return nil
	})
	switch {
	case err != nil:
		return err
	case number >= 0 && number != format.StateFormat && number != formatWithoutJournal:
		return format.WrongFormat(path, number, format.StateFormat)
	case tooNew != nil: // It may also have entries that this binary does not know.
		return tooNew
	case bad != nil:
		return bad
	case number < 0:
		return &format.CorruptError{Path: path, What: "its format is missing"}
	case last.Key == nil || last.Follows(nil) != nil:
		return &format.CorruptError{Path: path, What: "the end of its records", Err: format.ErrChain}
	}
	return nil
}

// undecodable returns the error for a value that has the right checksum, but cannot be decoded.
func undecodable(path, what string, decoding error) error {
	if err := format.NewerError(path, decoding); err != nil {
		return err
	}
	return &format.CorruptError{Path: path, What: what, Err: decoding}
}

func readHead(path string, tx *format.Tx) (uint64, *state.Meta, error) {
	sealed := tx.Bucket(format.BucketMeta).Get(format.KeyState)
	v, err := format.Unseal(format.KeyState, sealed)
	if err == nil {
		err = tx.Check(tx.Page(sealed))
	}
	if err != nil {
		return 0, nil, &format.CorruptError{Path: path, What: "meta state", Err: err}
	}
	if len(v) == 0 {
		return 0, nil, nil
	}
	applied, m, err := format.DecodeHead(v)
	if err != nil {
		return 0, nil, undecodable(path, "meta state", err)
	}
	if m.Parcels, err = readParcels(path, tx); err != nil {
		return 0, nil, err
	}
	return applied, m, readRequests(path, tx, m)
}

// Load returns the applied index and the meta state in the file. The index is 0 if no entry has
// been flushed.
func (s *Store) Load() (applied uint64, meta *state.Meta, err error) {
	s.dbMu.RLock()
	defer s.dbMu.RUnlock()
	s.last.Lock()
	defer s.last.Unlock()
	err = s.read(func(tx *format.Tx) error {
		applied, meta, err = readHead(s.path, tx)
		return err
	})
	return applied, meta, err
}

// Commit records that all Raft entries up to index have been applied. It starts a checkpoint or a
// flush if one is due, and blocks while too many changes are unflushed.
func (s *Store) Commit(index uint64, meta *state.Meta) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.await(context.Background(), func() bool { return !s.mustWait() }); err != nil {
		panic(err)
	}
	s.schedule(index, meta)
}

// Checkpoint saves everything up to index in the file, so that a restart replays nothing, and waits
// for it. It is much quicker than Flush.
func (s *Store) Checkpoint(ctx context.Context, index uint64, meta *state.Meta) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil {
		return s.err
	}
	s.freeze(headOf(index, meta))
	return s.await(ctx, func() bool { return len(s.savable()) == 0 })
}

// Flush merges everything up to index into the file's blocks, and waits for it.
func (s *Store) Flush(ctx context.Context, index uint64, meta *state.Meta) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil {
		return s.err
	}
	s.freezeForFlush(index, meta)
	s.awaited++
	defer func() { s.awaited-- }()
	return s.await(ctx, func() bool { return s.flushes == 0 })
}

// await waits until done returns true, or the store fails. The caller holds s.mu, and so does done.
func (s *Store) await(ctx context.Context, done func() bool) error {
	for s.err == nil && !done() {
		if ctx.Err() != nil {
			return fmt.Errorf("flush %s: %w", s.path, ctx.Err())
		}
		moved := s.progressed
		s.mu.Unlock()
		select {
		case <-moved:
		case <-ctx.Done():
		}
		s.mu.Lock()
	}
	return s.err
}

// Close stops the writer and closes the file. The changes since the last checkpoint are dropped, and
// are recovered from the Raft log at the next start.
func (s *Store) Close() error {
	var err error
	s.once.Do(func() {
		s.close()
		s.wg.Wait()
		s.mu.Lock()
		if s.err == nil {
			s.err = &format.IOError{Path: s.path, Op: "use", Err: errClosed}
		}
		s.signal()
		s.mu.Unlock()
		s.dbMu.RLock()
		readers := s.readers
		s.dbMu.RUnlock()
		readers.Wait()
		s.dbMu.Lock()
		defer s.dbMu.Unlock()
		s.last.invalidate(true)
		err = format.BoltError(s.path, "close", s.db.Close())
	})
	return err
}

// Flushes returns the number of completed flushes and their total duration.
func (s *Store) Flushes() (n uint64, took time.Duration) {
	return s.flushesEnded.Load(), time.Duration(s.flushNanos.Load())
}

// fail records the first failure and wakes all waiting goroutines.
func (s *Store) fail(err error) {
	s.mu.Lock()
	first := s.err == nil
	if first {
		s.err = err
		s.signal()
	}
	s.mu.Unlock()
	if first && s.opts.Failed != nil {
		s.opts.Failed(err)
	}
}

func (s *Store) must(err error) {
	if err != nil {
		s.fail(err)
		panic(err)
	}
}
