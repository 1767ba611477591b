package disk

import (
	"slices"
	"sync"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// readView is a point-in-time view of the state: a read transaction on the file, and the changes
// that were in memory. Reading it does not block writes. It must be closed.
type readView struct {
	path string
	tx   *format.Tx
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
	return m, format.BoltError(s.path, "read", err)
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
	return format.Guard(v.path, "read", func() error { return v.each(terms.Key{}, f) })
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

const (
	// pageStepsMax limits how many keys a scan examines before it returns a page of results. Skipping
	// skippedPerStep keys of other sections costs as much as examining one.
	pageStepsMax   = 64 << 10
	skippedPerStep = 4
	// A page with largePage records probably fills up, so it gets all its memory at once.
	largePage = 1024
)

// Read returns the records and the key after which the next page starts. done reports that the scan
// is complete. A page may be short or empty even if done is false.
func (c *Cut) Read() (page []KeyRecord, next terms.Key, done bool) {
	defer c.Close()
	c.store.must(format.BoltError(c.path, "read", format.Guard(c.path, "read", func() (err error) {
		page, next, done, err = c.read()
		return err
	})))
	return page, next, done
}

func (c *Cut) read() (page []KeyRecord, next terms.Key, done bool, err error) {
	next = c.after
	keys, err := c.from(c.filter.first(c.after))
	if err != nil {
		return nil, next, false, err
	}
	listed := make([]bool, c.filter.Sections)
	for sec := range listed {
		listed[sec] = c.filter.Of[terms.Section(sec)]
	}
	for steps, skipped := 0, 0; steps+skipped/skippedPerStep < pageStepsMax; {
		more, err := keys.nextKey()
		switch {
		case !more || c.filter.beyond(keys.key):
			return page, next, err == nil, err
		case keys.key == c.after && c.after != terms.Key{}:
			continue
		case c.filter.Of != nil && !listed[keys.key.Section(c.filter.Sections)]:
			skipped++
			next = keys.key
			continue
		}
		kr, exists, err := keys.record()
		if err != nil {
			return page, next, false, err
		}
		if !exists {
			continue // Replicas flush a deletion at different times, and must cut the same pages.
		}
		if c.filter.Wants(kr.Key, kr.Record) {
			if len(page) == c.limit {
				break
			}
			if len(page) == largePage {
				page = slices.Grow(page, min(c.limit, pageStepsMax)-largePage)
			}
			page = append(page, kr)
		}
		steps++
		next = kr.Key
	}
	return page, next, false, nil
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
