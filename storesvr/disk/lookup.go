package disk

import (
	"bytes"
	"math"
	"sync"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// lastBlock caches the most recently read block of keys, because adjacent keys are often looked up
// together. Readers hold its mutex while they read the file. Between two commits, the writer locks
// the mutex to wait for those readers.
type lastBlock struct {
	sync.Mutex
	known bool
	// The block is the one for the groups from id to through. floor is its key in the file.
	id      blockID
	through uint64
	floor   []byte
	// block is a copy, so it stays valid after the read transaction ends.
	block     []byte
	start, at blockReader
	key       terms.Key
	// The transaction and its record reader stay open between lookups, because opening a
	// transaction costs as much as a lookup.
	tx      *format.Tx
	records *format.Chain
	// closeAfterRead makes each lookup close its read transaction. Otherwise, the idle transaction
	// would block a flush that has to grow the file's memory mapping.
	closeAfterRead bool
	pressure       diskPressure
}

// invalidate drops the cached block and transaction, so that the next lookup reads the latest
// commit.
func (l *lastBlock) invalidate(closes bool) {
	l.Lock()
	defer l.Unlock()
	l.known, l.closeAfterRead = false, closes
	l.end()
}

func (l *lastBlock) end() {
	if l.tx != nil {
		_ = l.tx.Rollback()
		l.tx, l.records = nil, nil
	}
}

func (l *lastBlock) covers(id blockID) bool {
	return l.known && id.space == l.id.space && id.no >= l.id.no && id.no <= l.through
}

// load reads the block that holds a group, or would hold it.
func (l *lastBlock) load(tx *format.Tx, id blockID) error {
	if l.records == nil {
		l.records = format.ReadChain(tx)
	}
	l.known = false
	if err := l.records.SeekFloor(id.key()); err != nil {
		return err
	}
	again := bytes.Equal(l.floor, l.records.At.Key)
	l.id, l.through, l.floor = id, id.no, append(l.floor[:0], l.records.At.Key...)
	l.start = openBlock(&l.records.At, id.space)
	l.block = append(l.block[:0], l.start.rest...)
	l.start.rest = l.block
	// The same block twice in a row suggests lookups in key order, as in an import. Only then is it
	// worth reading the next block, to learn where this one ends.
	if again {
		if err := l.records.Next(); err != nil {
			return err
		}
		l.through = math.MaxUint64
		if following := openBlock(&l.records.At, id.space); following.more() {
			l.through = following.group.no - 1
		}
	}
	l.known, l.at = true, l.start
	return nil
}

// find returns the stored value of a key that the block covers, or nil.
func (l *lastBlock) find(k terms.Key) ([]byte, error) {
	if k.Compare(l.key) < 0 {
		l.at = l.start
	}
	l.key = k
	return l.at.find(k)
}

// read calls f in a read transaction. The caller must hold both s.dbMu and the mutex of s.last.
func (s *Store) read(f func(*format.Tx) error) error {
	l := &s.last
	err := format.Guard(s.path, "read", func() (err error) {
		if l.tx == nil {
			if l.tx, err = s.begin(); err != nil {
				return err
			}
		}
		return f(l.tx)
	})
	if err != nil || l.closeAfterRead {
		l.end()
	}
	return format.BoltError(s.path, "read", err)
}

// begin opens a read transaction. The caller must hold s.dbMu, and either s.mu or s.last. This
// keeps a flush from committing twice during the call, which would overwrite the header being read.
func (s *Store) begin() (*format.Tx, error) {
	free := s.free.Load()
	tx, err := s.db.Begin(false)
	if err != nil {
		return nil, err
	}
	switch {
	case tx.ID() < free.Tx: // bbolt falls back to the older header if the newer one is damaged
		err = format.ErrHeader(s.path)
	case tx.ID() > free.Tx: // the cached list of free pages predates the latest commit
		free, err = format.ReadFreePages(s.path, tx)
	}
	if err != nil {
		_ = tx.Rollback()
		return nil, err
	}
	return format.NewTx(tx, free), nil
}

func (s *Store) lookup(k terms.Key) (kr KeyRecord, known bool) {
	s.dbMu.RLock()
	defer s.dbMu.RUnlock()
	l := &s.last
	l.Lock()
	defer l.Unlock()
	if id := blockOf(k); !l.covers(id) {
		s.must(s.read(func(tx *format.Tx) error { return s.corrupt(k, l.load(tx, id)) }))
	}
	kept, err := l.find(k)
	if kept != nil {
		kr.Record, kr.Gaps, err = codec.DecodeRecord(kept)
	}
	s.must(s.corrupt(k, err))
	return kr, kept != nil
}

func (s *Store) corrupt(k terms.Key, err error) error {
	if err == nil {
		return nil
	}
	return &format.CorruptError{Path: s.path, What: "record of key " + k.String(), Err: err}
}

// Get returns a key's record and whether it exists.
func (s *Store) Get(k terms.Key) (state.Record, bool) {
	if w := s.written(k); w.kind != recordUnchanged {
		return w.record, w.kind == present
	}
	kr, known := s.lookup(k)
	return kr.Record, known
}

// Gaps returns a key's recorded gaps. The caller must not modify the slice.
func (s *Store) Gaps(k terms.Key) []state.Gap {
	if gaps, ok := s.writtenGaps(k); ok {
		return gaps
	}
	kr, _ := s.lookup(k)
	return kr.Gaps
}
