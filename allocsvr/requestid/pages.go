package requestid

import (
	"cmp"
	"errors"
	"slices"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/allocsvr/arena/region"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// page is an arena page that holds records of one section and space.
type page struct {
	s            *section
	mem          *arena.Page
	space        terms.SpaceID
	ord          int
	base, serial uint64
	salt         uint64
	newest       uint64 // time of the newest record, in Unix ms
	next         int
	reserved     int // entries that are reserved but not yet committed
}

// fits reports whether the time now can be encoded as an offset from the page's base time.
func (p *page) fits(now uint64) bool { return now <= p.base || now-p.base <= deltaMax }

// newPage frees the section's expired pages and then adds an empty page.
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

// Returns a memory page for s, which must be locked. A full cache evicts and reuses its oldest
// page. A key space at its own limit reuses its own oldest page. Pages that are being written
// cannot be evicted, so a space may briefly exceed its limit.
func (t *Window) page(s *section, space terms.SpaceID) (*arena.Page, error) {
	var got *arena.Page
	for over := t.excessPages(space); over > 0; over-- {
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
	if t.sparePages() > 0 {
		mem, err := t.records.Take(s.no)
		if _, isFull := errors.AsType[*region.FullError](err); !isFull {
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

// excessPages returns how many pages a key space must evict before it can add one.
func (t *Window) excessPages(space terms.SpaceID) int {
	most, ok := t.limits.Load().pagesMax[space]
	if !ok {
		return 0
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.pages[space] + 1 - most
}

// stealOldest evicts the oldest page and gives it to another section, which must be locked. The
// search can be limited to one key space. It returns nil if no page can be evicted.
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

// dropOldest evicts the oldest page of the cache, or of the given key space. To avoid deadlock, it
// skips sections that another goroutine has locked.
func (t *Window) dropOldest(locked *section, of ...terms.SpaceID) *arena.Page {
	t.sectionsMu.RLock()
	sections := t.sections
	t.sectionsMu.RUnlock()
	unlock := func(s *section) {
		if s != locked {
			s.mu.Unlock()
		}
	}
	var oldest *page // The search keeps this page's section locked.
	for _, s := range sections {
		if s != locked {
			if !s.mu.TryLock() {
				continue
			}
			s.refresh(0)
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

// oldest returns the section's oldest page that has no write in progress, optionally of one space.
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
			break // All later pages hold newer records, so none can be the oldest.
		}
	}
	return oldest
}

// byAge orders pages by the time of their newest record. Creation time would not do, because a page
// that fills slowly can be old and still hold recent records.
func byAge(a, b *page) int {
	return cmp.Or(cmp.Compare(a.newest, b.newest), cmp.Compare(a.serial, b.serial))
}

func (s *section) moveToEnd(p *page) {
	for i, q := range slices.Backward(s.pages) {
		if q == p {
			s.pages = append(slices.Delete(s.pages, i, i+1), p)
			return
		}
	}
}

// drop removes a page from the section. It first records that requests up to the page's newest
// record may be missing from the cache.
func (s *section) drop(p *page) *arena.Page {
	if since := p.newest + 1; since > s.since {
		s.sinceBySpace[p.space] = max(s.sinceBySpace[p.space], since)
	}
	// Save the cache's start time for use after a restart. An unfinished import must not save an
	// earlier time, because the cache does not hold all the older records yet.
	if since := s.sinceForAll(); !s.importing || s.t.records.Since(s.no) < since {
		s.t.records.NoteSince(s.no, since)
	}
	for i := range pageEntries {
		w := entryAt(p.mem.Words, i)
		if w[1].Load() != 0 {
			s.index.remove(w[0].Load(), locationOf(p.ord, i), s.digestA)
		}
	}
	// Remove p by moving the elements before it, which are few, rather than those after it.
	copy(s.pages[1:], s.pages[:slices.Index(s.pages, p)])
	s.pages[0], s.pages = nil, s.pages[1:]
	s.ords[p.ord], s.freeOrds = nil, append(s.freeOrds, p.ord)
	if s.writing[p.space] == p {
		delete(s.writing, p.space)
	}
	s.t.unlist(p)
	return p.mem
}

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
