package requestid

import (
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// capacity returns how many pages the cache may hold now. The default is a third of the arena. Keys give way to the
// cache, because an evicted key costs only a commit, whereas an evicted request ID can cost a second number.
func (t *Window) capacity() int {
	if t.pagesMax > 0 {
		return t.pagesMax
	}
	_, _, limit := t.arena.Usage()
	return int(min(limit/3, indexPagesMax))
}

// sparePages returns the number of pages that the cache may add. It is negative if the cache
// exceeds its capacity.
func (t *Window) sparePages() int {
	capacity := t.capacity()
	t.mu.Lock()
	defer t.mu.Unlock()
	return capacity - t.live
}

// Trim frees cache pages. It frees expired pages at most once a second, and then evicts the oldest
// pages until the cache fits its capacity.
func (t *Window) Trim(now uint64) {
	if second := now / 1000; t.swept.Swap(second) != second {
		t.sectionsMu.RLock()
		sections := t.sections
		t.sectionsMu.RUnlock()
		for _, s := range sections {
			s.sweep(now)
		}
	}
	for excess := -t.sparePages(); excess > 0 && t.evictPage(); {
		excess--
	}
}

func (t *Window) evictPage() bool {
	defer t.arena.Guard().Enter().Exit()
	mem := t.dropOldest(nil)
	if mem != nil {
		t.records.Give(mem)
	}
	return mem != nil
}

func (s *section) sweep(now uint64) {
	defer s.t.arena.Guard().Enter().Exit()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refresh(0)
	s.expire(now)
	if s.index.live < len(s.index.slots)/16 {
		s.index.resize(s.index.live, s.digestA)
	}
}

// expireBatch bounds the pages that one call frees while it holds a section's lock.
const expireBatch = 256

func (s *section) expire(now uint64) {
	for range expireBatch {
		p := s.oldest()
		if p == nil || p.newest+s.t.longest() >= now {
			return
		}
		s.t.records.Give(s.drop(p))
	}
}

func (t *Window) noteEvicted(p *page) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.evictedUpTo[p.space] = max(t.evictedUpTo[p.space], p.newest)
}

// Retention returns how long request IDs are actually kept, and how long they should be kept. The
// two differ only if the cache had to evict IDs early. They then describe the key space whose IDs
// are kept for the shortest time.
func (t *Window) Retention(now uint64) (effective, configured time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	have, want := t.windowMS, t.windowMS
	for space, at := range t.evictedUpTo {
		if age := now - min(at, now); age < t.window(space) && (have == want || age < have) {
			have, want = age, t.window(space)
		}
	}
	return time.Duration(have) * time.Millisecond, time.Duration(want) * time.Millisecond
}

// SectionEntries returns an upper bound on the number of request IDs in a section.
func (t *Window) SectionEntries(no terms.Section) int {
	defer t.arena.Guard().Enter().Exit()
	pages, _ := t.records.Pages(no)
	return len(pages) * pageEntries
}
