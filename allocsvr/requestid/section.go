package requestid

import (
	"cmp"
	"fmt"
	"slices"
	"sync"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// section indexes the request IDs that the arena stores for one section. The index must be rebuilt
// whenever the arena's generation number for the section changes.
type section struct {
	t  *Window
	no terms.Section

	mu         sync.Mutex
	generation uint64
	// The cache holds every response from this time onward (Unix ms). Zero means not set yet.
	since     uint64
	importing bool
	begun     bool    // set by the first request after the section is loaded
	pages     []*page // sorted from the oldest page to the newest
	ords      []*page // indexed by page number; nil for unused numbers
	freeOrds  []int
	// The page that receives new records, for each key space.
	writing map[terms.SpaceID]*page
	// sinceBySpace maps a key space to a time. None of the space's requests since that time has
	// been evicted from the cache.
	sinceBySpace map[terms.SpaceID]uint64
	index        index
	pending      map[Digest]*pending
}

type reserved struct {
	p     *page
	entry int
}

func (r reserved) write(d Digest, first terms.Seq, n uint32, at uint64) {
	delta := uint64(0)
	if at > r.p.base { // if the clock went backward, use the page's base time
		delta = min(at-r.p.base, deltaMax)
	}
	writeEntry(entryAt(r.p.mem.Words, r.entry), d, first, uint32(delta), n, r.p.salt)
}

// sinceFor returns the time from which the cache can replay every response of the given key space.
func (s *section) sinceFor(space terms.SpaceID, now uint64) uint64 {
	since, window := max(s.since, s.sinceBySpace[space]), s.t.window(space)
	if now < window {
		return since
	}
	return max(since, now-window)
}

// sinceForAll returns the time from which the cache is complete for all key spaces.
func (s *section) sinceForAll() uint64 {
	since := s.since
	for _, cut := range s.sinceBySpace {
		since = max(since, cut)
	}
	return since
}

func (s *section) entry(at location) Entry {
	ord, i := at.split()
	p := s.ords[ord]
	e, _, _ := readEntry(entryAt(p.mem.Words, i), p.base, p.salt)
	e.Space = p.space
	return e
}

func (s *section) digestA(at location) uint64 {
	ord, i := at.split()
	return entryAt(s.ords[ord].mem.Words, i)[0].Load()
}

func (s *section) find(d Digest) (location, bool) {
	return s.index.find(d.A, func(at location) bool {
		ord, i := at.split()
		w := entryAt(s.ords[ord].mem.Words, i)
		return w[0].Load() == d.A && w[1].Load()&lowBits48 == d.B
	})
}

func (s *section) forget(at location, d Digest) {
	s.index.remove(d.A, at, s.digestA)
	ord, i := at.split()
	entryAt(s.ords[ord].mem.Words, i)[1].Store(0)
}

// refresh rebuilds the index if the arena has discarded the section's records. It also sets the
// cache's start time, if that is unset.
func (s *section) refresh(now uint64) {
	if s.t.records.Life(s.no) != s.generation {
		s.load()
	}
	if s.since == 0 && now != 0 {
		s.since = now
		s.t.records.NoteSince(s.no, now)
	}
}

func (s *section) load() {
	for _, p := range s.pages {
		s.t.unlist(p)
	}
	s.pages, s.ords, s.freeOrds, s.index = nil, nil, nil, index{}
	s.begun, s.importing = false, false
	s.writing, s.sinceBySpace = make(map[terms.SpaceID]*page), make(map[terms.SpaceID]uint64)
	s.pending = make(map[Digest]*pending)
	var found []*arena.Page
	found, s.generation = s.t.records.Pages(s.no)
	s.since = s.t.records.Since(s.no)
	if err := s.read(found); err != nil {
		s.t.log.Warn("deduplication cache discarded", zap.Uint32("section", uint32(s.no)), zap.Error(err))
		for _, p := range s.pages {
			s.t.unlist(p)
		}
		s.pages, s.ords, s.freeOrds, s.index, s.since = nil, nil, nil, index{}, 0
		clear(s.writing)
		s.t.records.NoteSince(s.no, 0)
		for _, p := range found {
			s.t.records.Give(p)
		}
	}
}

func (s *section) read(found []*arena.Page) error {
	var pages []*page
	for i, mem := range found {
		base, serial, salt, space, used, ok := readHead(mem.Words, s.no)
		if !ok {
			return fmt.Errorf("page %d: the head does not match its checksum", i)
		}
		if !used {
			s.t.records.Give(mem)
			continue
		}
		pages = append(pages, &page{s: s, mem: mem, space: space, base: base, serial: serial, salt: salt, newest: base})
	}
	slices.SortFunc(pages, func(a, b *page) int { return cmp.Compare(a.serial, b.serial) })
	s.index.resize(len(pages)*pageEntries, s.digestA)
	for n, p := range pages {
		s.add(p)
		for i := range pageEntries {
			e, used, ok := readEntry(entryAt(p.mem.Words, i), p.base, p.salt)
			if !ok {
				return fmt.Errorf("page %d, record %d: it does not match its checksum", n, i)
			}
			if !used {
				continue
			}
			if _, twice := s.find(e.Digest); twice {
				return fmt.Errorf("page %d, record %d: duplicate request %x", n, i, e.Digest)
			}
			p.next = i + 1
			p.newest = max(p.newest, e.At)
			s.index.put(e.A, locationOf(p.ord, i), s.digestA)
		}
	}
	slices.SortFunc(s.pages, byAge)
	return nil
}

func (s *section) add(p *page) {
	if n := len(s.freeOrds); n > 0 {
		p.ord, s.freeOrds = s.freeOrds[n-1], s.freeOrds[:n-1]
	} else {
		p.ord = len(s.ords)
		s.ords = append(s.ords, nil)
	}
	s.ords[p.ord] = p
	s.pages = append(s.pages, p)
	s.writing[p.space] = p
	s.t.list(p)
}

// reserve sets aside a slot for a new record. The caller must hold the arena's Guard.
func (s *section) reserve(life uint64, space terms.SpaceID, now uint64) (reserved, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.generation != life || s.t.records.Life(s.no) != life {
		return reserved{}, ErrMoved
	}
	return s.reserveLocked(space, now)
}

func (s *section) reserveLocked(space terms.SpaceID, now uint64) (reserved, error) {
	p := s.writing[space]
	if p == nil || p.next == pageEntries || !p.fits(now) || s.importing && now < p.base {
		var err error
		if p, err = s.newPage(space, now); err != nil {
			return reserved{}, err
		}
	}
	r := reserved{p, p.next}
	if p.next++; p.next == pageEntries {
		s.moveToEnd(p)
	}
	p.reserved++
	p.newest = max(p.newest, now)
	return r, nil
}

// unreserve gives back a record slot that was set aside but not written. Only the page's last slot
// can be reused.
func (s *section) unreserve(life uint64, r reserved) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.generation == life {
		r.p.reserved--
		if r.entry == r.p.next-1 {
			r.p.next--
		}
	}
}

func (s *section) commit(life uint64, r reserved, d Digest, pending *pending) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.generation != life {
		return
	}
	r.p.reserved--
	s.index.put(d.A, locationOf(r.p.ord, r.entry), s.digestA)
	if s.pending[d] == pending {
		delete(s.pending, d)
	}
}

func (s *section) abandon(d Digest, pending *pending) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pending[d] == pending {
		delete(s.pending, d)
	}
}

// resumed runs after a process restart. It indexes no record, because the first heartbeat would wait for that.
// Each section is indexed on first use or by Trim.
func (t *Window) resumed(sections uint32) {
	t.count = sections
	t.section(terms.Section(sections - 1)) // This creates them all, so that Trim finds them.
}

// commitIntent stores the record of a request that a crash interrupted.
func (t *Window) commitIntent(in arena.Intent) error {
	s := t.section(in.Key.Section(t.count))
	s.mu.Lock()
	defer s.mu.Unlock()
	d := Digest{in.Data[0], in.Data[1] & lowBits48}
	at, afterGap := in.Data[2]&^(1<<63), in.Data[2]>>63 != 0
	s.refresh(0)
	return s.insert(Entry{Digest: d, First: in.First, Count: uint32(in.N), At: at, AfterGap: afterGap, Space: in.Key.Space})
}

// insert stores a record, unless the section has one for the request. The caller must hold s.mu.
func (s *section) insert(e Entry) error {
	if _, ok := s.find(e.Digest); ok {
		return nil
	}
	r, err := s.reserveLocked(e.Space, e.At)
	if err != nil {
		return err
	}
	r.write(e.Digest, e.First, e.countWord(), e.At)
	r.p.reserved--
	s.index.put(e.A, locationOf(r.p.ord, r.entry), s.digestA)
	return nil
}
