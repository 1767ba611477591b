package requestid

import (
	"cmp"
	"errors"
	"slices"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/allocsvr/arena/region"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// page is one of the arena's pages of records, of one section and space.
type page struct {
	s            *section
	mem          *arena.Page
	space        terms.SpaceID // of its records; 0: of any
	ord          int
	base, serial uint64
	salt         uint64
	newest       uint64 // Unix ms
	next         int    // entry to use next
	reserved     int    // entries given out and not committed yet
}

// fits reports whether a record of this moment can be told from the page's base.
func (p *page) fits(now uint64) bool { return now <= p.base || now-p.base <= deltaMax }

// newPage begins a page, after those are given back that are too old for any space.
func (s *section) newPage(space terms.SpaceID, now uint64) (*page, error) {
	s.expire(now)
	mem, err := s.t.page(s, space)
	if err != nil {
		return nil, err
	}
	p := &page{s: s, mem: mem, space: space, base: now, newest: now, serial: s.t.nextSerial()}
	p.salt = writeHead(mem.Words, s.no, p.base, p.serial, space)
	s.add(p)
	return p, nil
}

// page gets a page for a locked section: a new one, or the oldest of any section
// that can be had. A space with a bound of its own takes its own oldest when it has
// come to it. If all of those are in use this moment it takes another, and gives
// more back the next time.
func (t *Window) page(s *section, space terms.SpaceID) (*arena.Page, error) {
	var got *arena.Page
	for over := t.over(space); over > 0; over-- {
		mem := t.stealOldest(s, space)
		if mem == nil {
			break
		}
		if got != nil {
			t.records.Give(mem)
			continue
		}
		got = mem
	}
	if got != nil {
		return got, nil
	}
	var full error
	if t.room() > 0 {
		mem, err := t.records.Take(s.no)
		var fe *region.FullError
		if err == nil || !errors.As(err, &fe) {
			return mem, err
		}
		full = err
	}
	if mem := t.stealOldest(s); mem != nil {
		return mem, nil
	}
	if full == nil {
		full = &region.FullError{
			Path: "deduplication cache", Need: int64(t.capacity()+1) * arena.PageWords * 8, Limit: int64(t.capacity()) * arena.PageWords * 8,
		}
	}
	return nil, full
}

// over is by how many pages a space, with one more, would exceed its own bound.
func (t *Window) over(space terms.SpaceID) int {
	most, ok := t.limits.Load().pagesMax[space]
	if !ok {
		return 0
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.pages[space] + 1 - most
}

// stealOldest drops the oldest page that can be had, of one space or of all, for the use of
// a locked section; nil if there is none.
func (t *Window) stealOldest(to *section, of ...terms.SpaceID) *arena.Page {
	for {
		mem := t.dropOldest(to, of...)
		if mem == nil {
			return nil
		}
		if mem = t.records.Move(mem, to.no); mem != nil {
			return mem
		}
	}
}

// dropOldest looks at all sections, once for each page of records. One that is locked by
// somebody else is passed over: waiting for it could be waiting for each other.
func (t *Window) dropOldest(locked *section, of ...terms.SpaceID) *arena.Page {
	t.sectionsMu.RLock()
	sections := t.sections
	t.sectionsMu.RUnlock()
	unlock := func(s *section) {
		if s != locked {
			s.mu.Unlock()
		}
	}
	var oldest *page // its section stays locked
	for _, s := range sections {
		if s != locked {
			if !s.mu.TryLock() {
				continue
			}
			if t.records.Life(s.no) != s.life {
				s.load() // its pages are gone already; no longer counted
			}
		}
		p := s.oldest(of...)
		if p == nil || oldest != nil && byAge(oldest, p) < 0 {
			unlock(s)
			continue
		}
		if oldest != nil {
			unlock(oldest.s)
		}
		oldest = p
	}
	if oldest == nil {
		return nil
	}
	defer unlock(oldest.s)
	t.noteEvicted(oldest)
	live := oldest.s.index.live
	mem := oldest.s.drop(oldest)
	t.forgotten.Add(uint64(live - oldest.s.index.live))
	return mem
}

// oldest is the oldest page that is not written to this moment, of one space or of all.
func (s *section) oldest(of ...terms.SpaceID) *page {
	var oldest *page
	for _, p := range s.pages {
		if p.reserved > 0 || len(of) > 0 && p.space != of[0] {
			continue
		}
		if oldest == nil || byAge(p, oldest) < 0 {
			oldest = p
		}
		if p.next == pageEntries {
			break // all later pages have newer records
		}
	}
	return oldest
}

// byAge orders pages by their newest records: a page that fills slowly may have been
// created long ago and still hold recent ones.
func byAge(a, b *page) int {
	return cmp.Or(cmp.Compare(a.newest, b.newest), cmp.Compare(a.serial, b.serial))
}

// filled moves a page that has just become full behind all others.
func (s *section) filled(p *page) {
	for i, q := range slices.Backward(s.pages) {
		if q == p {
			s.pages = append(slices.Delete(s.pages, i, i+1), p)
			return
		}
	}
}

// drop forgets a page of records, after Since no longer promises them.
func (s *section) drop(p *page) *arena.Page {
	switch since := p.newest + 1; {
	case p.space == 0:
		s.since = max(s.since, since)
	case since > s.since:
		s.cut[p.space] = max(s.cut[p.space], since)
	}
	// What is noted is for all spaces. In an import, what is noted already is later
	// than what the import will allow.
	if since := s.sinceForAll(); !s.importing || s.t.records.Since(s.no) < since {
		s.t.records.NoteSince(s.no, since)
	}
	for i := range pageEntries {
		w := entryAt(p.mem.Words, i)
		if w[1].Load() != 0 {
			s.index.remove(w[0].Load(), placeOf(p.ord, i), s.digestA)
		}
	}
	// The page is near the front of what may be a long list.
	copy(s.pages[1:], s.pages[:slices.Index(s.pages, p)])
	s.pages[0], s.pages = nil, s.pages[1:]
	s.ords[p.ord], s.freeOrds = nil, append(s.freeOrds, p.ord)
	if s.writing[p.space] == p {
		delete(s.writing, p.space)
	}
	s.t.unlist(p)
	return p.mem
}

// list counts a page in, and unlist out.
func (t *Window) list(p *page) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.live++
	t.pages[p.space]++
	t.serial = max(t.serial, p.serial)
}

func (t *Window) unlist(p *page) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.live--
	t.pages[p.space]--
}

func (t *Window) nextSerial() uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.serial++
	return t.serial
}
