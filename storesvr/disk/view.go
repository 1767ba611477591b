package disk

import (
	"bytes"
	"slices"
	"sync"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/disk/files"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// readView is a point-in-time view of the state: a read transaction on the file, and the changes
// that were in memory. Reading it does not block writes. It must be closed.
type readView struct {
	path string
	tx   *files.Tx
	// runs and then tables hold the unflushed changes, oldest first.
	runs    []*run
	tables  []*table
	readers *sync.WaitGroup
}

// openView returns a point-in-time view of the state. A non-nil argument also schedules a checkpoint.
func (s *Store) openView(head *head) (m readView, err error) {
	s.dbMu.RLock()
	defer s.dbMu.RUnlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil {
		return m, s.err
	}
	if head != nil || s.active.len() > 0 {
		s.freeze(head)
	}
	// Holding s.mu keeps the file and the in-memory changes consistent, because the writer needs
	// that lock to drop changes that it has written.
	m.path, m.runs, m.tables = s.path, slices.Concat(s.flushing, s.runs), s.frozen
	if m.tx, err = s.begin(); err == nil {
		m.readers = s.readers
		m.readers.Add(1)
	}
	return m, files.BoltError(s.path, "read", err)
}

// Close releases the view. It is idempotent.
func (m *readView) Close() {
	if m.tx != nil {
		// Rolling back a read transaction cannot fail.
		_ = m.tx.Rollback()
		m.tx = nil
		m.readers.Done()
	}
}

// cursor iterates over the records of a readView in key order.
type cursor struct {
	path            string
	changes         *changes
	blocks          *files.Chain
	records, buffer []KeyRecord
}

// from returns a cursor positioned at the first record at or after the given key.
func (m *readView) from(first terms.Key) (*cursor, error) {
	runs := slices.Clip(m.runs)
	for _, t := range m.tables {
		runs = append(runs, t.inOrder())
	}
	c := &cursor{path: m.path, changes: changesFrom(runs, first), blocks: files.ReadChain(m.tx)}
	err := c.blocks.SeekFloor(blockOf(first).key())
	if err == nil && bytes.Equal(c.blocks.At.Key, files.ChainStart) {
		err = c.blocks.Next()
	}
	if err == nil {
		err = c.fill()
	}
	if err != nil {
		return nil, corruptRecords(m.path, err)
	}
	for len(c.records) > 0 && c.records[0].Key.Compare(first) < 0 {
		c.records = c.records[1:]
	}
	return c, nil
}

func (c *cursor) fill() (err error) {
	at := &c.blocks.At
	if len(c.records) > 0 || at.Key == nil {
		return nil
	}
	if c.buffer, err = readBlockID(at.Key).records(c.buffer[:0], at.Value); err != nil {
		return err
	}
	c.records = c.buffer
	return c.blocks.Next()
}

func (c *cursor) next() (kr KeyRecord, more bool, err error) {
	for {
		if err := c.fill(); err != nil {
			return kr, false, corruptRecords(c.path, err)
		}
		changed, inFile := c.changes.more(), len(c.records) > 0
		if !changed && !inFile {
			return kr, false, nil
		}
		if inFile && (!changed || c.records[0].Key.Compare(c.changes.key) <= 0) {
			kr, c.records = c.records[0], c.records[1:]
		} else {
			kr, inFile = KeyRecord{Key: c.changes.key}, false
		}
		if !changed || kr.Key != c.changes.key {
			return kr, true, nil
		}
		change := c.changes.encoded.mustDecode()
		c.changes.advance()
		if change.applyTo(&kr, inFile) {
			return kr, true, nil
		}
	}
}

func corruptRecords(path string, err error) error {
	return &files.CorruptError{Path: path, What: "records", Err: err}
}

// View is a point-in-time view of the state after one Raft entry. It must be closed.
type View struct {
	readView
	applied uint64
	meta    state.Meta
}

// Snapshot returns a view of the current state, which must be the state after the entry at index.
func (s *Store) Snapshot(index uint64, meta *state.Meta) (*View, error) {
	m, err := s.openView(headOf(index, meta))
	return &View{readView: m, applied: index, meta: meta.Clone()}, err
}

// Head returns the view's applied index and meta state.
func (v *View) Head() (uint64, *state.Meta) { return v.applied, &v.meta }

// Each visits all keys in order.
func (v *View) Each(f func(terms.Key, state.Record, []state.Gap) error) error {
	var ferr error
	err := files.Guard(v.path, "read", func() error {
		c, err := v.from(terms.Key{})
		for err == nil && ferr == nil {
			var kr KeyRecord
			var more bool
			if kr, more, err = c.next(); !more {
				break
			}
			ferr = f(kr.Key, kr.Record, kr.Gaps)
		}
		return err
	})
	if ferr != nil {
		return ferr
	}
	return err
}

// Filter selects which records a scan returns.
type Filter struct {
	// Within, if set, restricts the scan to one key range.
	Within *sets.Range
	// Sections is the Set's total number of sections. The next field, if not nil, restricts the
	// scan to the sections that it lists.
	Sections uint32
	Of       map[terms.Section]bool
	// Match, if set, is a further condition that a record must meet.
	Match func(terms.Section, state.Record) bool
}

// Wants reports whether the filter selects the record.
func (f *Filter) Wants(k terms.Key, r state.Record) bool {
	return (f.Within == nil || f.Within.Contains(k.Space, k.Position())) && (f.Of == nil || f.Of[k.Section(f.Sections)]) &&
		(f.Match == nil || f.Match(k.Section(f.Sections), r))
}

func (f *Filter) first(after terms.Key) terms.Key {
	if f.Within != nil {
		if lo := (terms.Key{Space: f.Within.Space, Hi: uint64(f.Within.Lo)}); after.Compare(lo) < 0 {
			return lo
		}
	}
	return after
}

func (f *Filter) beyond(k terms.Key) bool {
	return f.Within != nil && (k.Space > f.Within.Space || k.Space == f.Within.Space && k.Position() > f.Within.Last)
}

// Cut is one page of a key scan. It shows the state as it was when the Cut was created. The caller
// must call either Read (once) or Close.
type Cut struct {
	readView
	store  *Store
	filter Filter
	after  terms.Key
	limit  int
}

// Cut returns a page of records that follow the given key; the zero Key starts at the beginning.
// The page shows the state at the time of the call, even if it is read later.
func (s *Store) Cut(f Filter, after terms.Key, limit int) *Cut {
	m, err := s.openView(nil)
	s.must(err)
	return &Cut{readView: m, store: s, filter: f, after: after, limit: limit}
}

// pageStepsMax limits how many keys a scan examines before it returns a page of results.
const pageStepsMax = 64 << 10

// Read returns the records and the key after which the next page starts. done reports that the scan
// is complete. A page may be short or empty even if done is false.
func (c *Cut) Read() (page []KeyRecord, next terms.Key, done bool) {
	defer c.Close()
	next = c.after
	c.store.must(files.BoltError(c.path, "read", files.Guard(c.path, "read", func() error {
		records, err := c.from(c.filter.first(c.after))
		for steps := 0; err == nil && steps < pageStepsMax; steps++ {
			kr, more, err := records.next()
			if err != nil {
				return err
			}
			if done = !more || c.filter.beyond(kr.Key); done {
				return nil
			}
			if kr.Key == c.after && c.after != (terms.Key{}) {
				continue
			}
			if c.filter.Wants(kr.Key, kr.Record) {
				if len(page) == c.limit {
					return nil
				}
				page = append(page, kr)
			}
			next = kr.Key
		}
		return err
	})))
	return page, next, done
}

// Digest returns a checksum of a page of records, for comparing replicas. The checksums of all
// pages add up to that of the whole state. Healthy replicas have the same total after the same log
// entry.
func Digest(page []KeyRecord) (sum uint64) {
	for i := range page {
		sum += codec.HashRecord(page[i].Key, page[i].Record, page[i].Gaps)
	}
	return sum
}
