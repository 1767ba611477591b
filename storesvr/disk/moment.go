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

// moment is the state as it was at one moment: the file, and the changes that were in memory.
// It is read later, while changes go on, and holds nothing up. It must be closed.
type moment struct {
	path string
	tx   *files.Tx
	gens []*generation
	// readers has this one among those of the file.
	readers *sync.WaitGroup
}

// now is this moment. With a head, which is then that of this very moment, its changes are flushed soon.
func (s *Store) now(head *head) (m moment, err error) {
	s.dbMu.RLock()
	defer s.dbMu.RUnlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil {
		return m, s.err
	}
	if head != nil || len(s.active.records) > 0 {
		s.freeze(head)
	}
	// A generation leaves memory only with mu held, after it is in the file: whatever is
	// not in gens is in tx, and tx has nothing newer.
	m.path, m.gens = s.path, slices.Clone(s.frozen)
	if m.tx, err = s.begin(); err == nil {
		m.readers = s.readers
		m.readers.Add(1)
	}
	return m, files.BoltError(s.path, "read", err)
}

// Close ends it; later calls do nothing.
func (m *moment) Close() {
	if m.tx != nil {
		// A read transaction: its rollback cannot fail.
		_ = m.tx.Rollback()
		m.tx = nil
		m.readers.Done()
	}
}

// cursor goes over the records of a moment, in the order of their keys.
type cursor struct {
	path    string
	changes *changes
	blocks  *files.Chain
	// records are what is left of the file's last block that was read.
	records, buffer []KeyRecord
}

// from goes to the first record at or after a key.
func (m *moment) from(first terms.Key) (*cursor, error) {
	c := &cursor{path: m.path, changes: changesFrom(m.gens, first), blocks: files.ReadChain(m.tx)}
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

// fill reads the next block, if there is one and nothing is left of the last.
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

// next answers the next record; false: there are no more.
func (c *cursor) next() (kr KeyRecord, more bool, err error) {
	for {
		if err := c.fill(); err != nil {
			return kr, false, corruptRecords(c.path, err)
		}
		change, changed := c.changes.peek()
		inFile := len(c.records) > 0
		if !changed && !inFile {
			return kr, false, nil
		}
		if inFile && (!changed || c.records[0].Key.Compare(change.key) <= 0) {
			kr, c.records = c.records[0], c.records[1:]
		} else {
			kr, inFile = KeyRecord{Key: change.key}, false
		}
		if !changed || kr.Key != change.key {
			return kr, true, nil
		}
		c.changes.pop(kr.Key)
		if change.on(&kr, inFile) {
			return kr, true, nil
		}
	}
}

func corruptRecords(path string, err error) error {
	return &files.CorruptError{Path: path, What: "records", Err: err}
}

// View is the state as it was after one entry. It must be closed.
type View struct {
	moment
	applied uint64
	meta    state.Meta
}

// Snapshot is the state now, after an entry.
func (s *Store) Snapshot(index uint64, meta *state.Meta) (*View, error) {
	m, err := s.now(headOf(index, meta))
	return &View{moment: m, applied: index, meta: meta.Clone()}, err
}

// Head is the entry after which the view is, and the meta state then.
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

// Filter says which records a page is to have.
type Filter struct {
	// Within, if set, is the range that they are of; it is walked over alone.
	Within *sets.Range
	// Sections that the Set has, and those of interest; nil Of: all.
	Sections uint32
	Of       map[terms.Section]bool
	// Match, if set, must want the record too.
	Match func(terms.Section, state.Record) bool
}

// Wants tells whether the record is of interest.
func (f *Filter) Wants(k terms.Key, r state.Record) bool {
	return (f.Within == nil || f.Within.Contains(k.Space, k.Position())) && (f.Of == nil || f.Of[k.Section(f.Sections)]) &&
		(f.Match == nil || f.Match(k.Section(f.Sections), r))
}

// first is where a page that goes on after a key looks first.
func (f *Filter) first(after terms.Key) terms.Key {
	if f.Within != nil {
		if lo := (terms.Key{Space: f.Within.Space, Hi: uint64(f.Within.Lo)}); after.Compare(lo) < 0 {
			return lo
		}
	}
	return after
}

// beyond: neither the key nor any after it is of interest.
func (f *Filter) beyond(k terms.Key) bool {
	return f.Within != nil && (k.Space > f.Within.Space || k.Space == f.Within.Space && k.Position() > f.Within.Last)
}

// Cut is a page of the records that a filter wants, in key order after a key, as all of them were
// at the moment it was made. It is read once, or closed.
type Cut struct {
	moment
	store  *Store
	filter Filter
	after  terms.Key
	limit  int
}

// Cut takes a page of at most limit records after a key (the zero Key for the
// beginning). Between two applied entries it is the state after the first of them.
func (s *Store) Cut(f Filter, after terms.Key, limit int) *Cut {
	m, err := s.now(nil)
	s.must(err)
	return &Cut{moment: m, store: s, filter: f, after: after, limit: limit}
}

// pageStepsMax bounds how many keys one page walks over.
const pageStepsMax = 64 << 10

// Read answers the records and where to go on; done says that there are no more.
// A page may have few records, or none, before the end.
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

// Digest is of a page's records and ledgers. Those of pages add up to that of the whole, and
// are the same on every replica after the same entry: a replica that answers another one has
// lost something, or kept it wrongly.
func Digest(page []KeyRecord) (sum uint64) {
	for i := range page {
		sum += codec.HashRecord(page[i].Key, page[i].Record, page[i].Gaps)
	}
	return sum
}
