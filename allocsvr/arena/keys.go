package arena

import (
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/seqsvr/seqsvr/allocsvr/arena/region"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// Find looks up a key without locking or allocating. The caller must hold the Guard.
func (a *Arena) Find(k terms.Key) (Cell, bool) {
	m := a.mem.Load()
	if m == nil {
		return Cell{}, false
	}
	return m.find(k)
}

// Seek looks up a key and prefetches its counter into the CPU cache. Unlike Arena.Find, it may
// return true for an absent key, with a Cell that issues no numbers. The caller must hold the Guard
// while it uses the Cell.
func (a *Arena) Seek(k terms.Key) (Cell, bool) {
	m := a.mem.Load()
	if m == nil {
		return Cell{}, false
	}
	sp := m.space(k.Space)
	if sp == nil || !sp.inPages(k) {
		return m.find(k)
	}
	w := sp.place(k)
	if w == nil {
		return Cell{}, false
	}
	region.FetchLine(&w[0])
	return m.cell(w, k), true
}

func (m *memory) find(k terms.Key) (Cell, bool) {
	sp := m.space(k.Space)
	if sp == nil {
		return Cell{}, false
	}
	if sp.inPages(k) {
		w := sp.place(k)
		if w == nil || w[0].Load() == 0 {
			return Cell{}, false
		}
		return m.cell(w, k), true
	}
	e := sp.names[k.Section(m.header.sections)].find(k)
	if e == nil {
		return Cell{}, false
	}
	return m.cell(nameCell(e), k), true
}

func (m *memory) space(id terms.SpaceID) *space {
	all := *m.spaces.Load()
	if int(id) >= len(all) {
		return nil
	}
	return all[id]
}

// inPages reports whether k is a uid that shares a page with adjacent uids. All other keys are
// stored in hash tables.
func (sp *space) inPages(k terms.Key) bool { return k.Lo == 0 && sp.Kind == terms.KindUID }

// place returns the memory for a uid's counter, or nil if the uid's page is not allocated.
func (sp *space) place(k terms.Key) *[cellWords]atomic.Uint64 {
	p := sp.pages.find(k.Hi >> terms.BlockShift)
	if p == nil {
		return nil
	}
	return uidCell(p, k.Hi)
}

func (m *memory) cell(w *[cellWords]atomic.Uint64, k terms.Key) Cell {
	return Cell{w: w, salt: saltOf(k), own: m.owner}
}

func uidCell(p *page, uid uint64) *[cellWords]atomic.Uint64 {
	return (*[cellWords]atomic.Uint64)(p[uid%cellsPerPage*cellWords:])
}

// Ensure returns a key's counter, and adds an uninitialized one if the key is absent. It fails if
// the key's section is not open, and returns a *FullError if the arena is full. The caller must
// hold the Guard.
func (a *Arena) Ensure(k terms.Key) (Cell, error) {
	defer a.guard.Enter().Exit()
	m := a.mem.Load()
	if m == nil {
		return Cell{}, ErrNotReady
	}
	sp := m.space(k.Space)
	if sp == nil {
		return Cell{}, fmt.Errorf("%w: space %d is unknown to the arena", terms.ErrBadKey, k.Space)
	}
	s := m.sectionOf(k)
	s.mu.Lock()
	defer s.mu.Unlock()
	if epoch, closed := s.state(); epoch == 0 || closed {
		return Cell{}, errNotOpen(s.no)
	}
	return m.ensure(s, sp, k)
}

func errNotOpen(s terms.Section) error { return fmt.Errorf("section %d is not open in the arena", s) }

func (m *memory) sectionOf(k terms.Key) *section {
	return m.sections[k.Section(m.header.sections)]
}

// ensure finds or adds a key. The caller must hold the section's lock.
func (m *memory) ensure(s *section, sp *space, k terms.Key) (Cell, error) {
	if !sp.Has(k) {
		return Cell{}, fmt.Errorf("%w: %s is not a valid %s in space %q", terms.ErrBadKey, k, sp.Kind, sp.Name)
	}
	if sp.inPages(k) {
		return m.ensureUID(s, k)
	}
	return m.ensureName(s, sp, k)
}

func (m *memory) ensureUID(s *section, k terms.Key) (Cell, error) {
	id := pageID{k.Space, k.Hi >> terms.BlockShift}
	meta := s.pages[id]
	if meta == nil {
		slot, mem, err := m.pool.take(dirEntry{kind: terms.KindUID, space: k.Space, no: id.block})
		if err != nil {
			return Cell{}, err
		}
		meta = m.addPage(s, id, slot, mem)
	}
	c := m.cell(uidCell(meta.mem, k.Hi), k)
	if c.w[0].Load() == 0 {
		c.markUsed()
		meta.used++
		s.keys.Add(1)
	}
	return c, nil
}

func (m *memory) addPage(s *section, id pageID, slot uint32, mem *page) *pageMeta {
	meta := &pageMeta{mem: mem, slot: slot}
	if s.pages == nil {
		s.pages = make(map[pageID]*pageMeta)
	}
	s.pages[id] = meta
	m.indexMu.Lock()
	defer m.indexMu.Unlock()
	m.space(id.space).pages.put(id.block, mem)
	return meta
}

func (m *memory) dropPage(s *section, id pageID, meta *pageMeta) {
	delete(s.pages, id)
	m.indexMu.Lock()
	m.space(id.space).pages.drop(id.block)
	m.indexMu.Unlock()
	m.pool.give(meta.slot)
}

func (m *memory) ensureName(s *section, sp *space, k terms.Key) (Cell, error) {
	set := &sp.names[s.no]
	if e := set.find(k); e != nil {
		return m.cell(nameCell(e), k), nil
	}
	t, table := set.tableForInsert(k.Lo, m.guard, m.pool.give)
	local, err := t.takeEntry(func(i int) (uint32, *page, error) {
		return m.pool.take(dirEntry{kind: nameSlotKind(sp.Kind), space: k.Space, no: nameSlotNumber(s.no, table, i)})
	})
	if err != nil {
		return Cell{}, err
	}
	e := nameEntry(t.slots[local/namesPerSlot].Load(), local%namesPerSlot)
	e[0].Store(k.Hi)
	e[1].Store(k.Lo)
	c := m.cell(nameCell(e), k)
	c.markUsed()
	t.indexPut(k.Lo, local)
	s.keys.Add(1)
	return c, nil
}

// section is the in-process state of one section. It indexes the section's keys, so that closing or
// freeing the section does not scan other sections.
type section struct {
	no   terms.Section
	word *atomic.Uint64 // epoch and closed flag, encoded by seal; 0 if never opened
	// since points to the checksummed timestamp that Records.Since returns.
	since *atomic.Uint64
	keys  atomic.Int64
	// generation is a unique number that changes whenever the section's content is discarded.
	generation atomic.Uint64

	mu    sync.Mutex
	pages map[pageID]*pageMeta
	// unsettled is true while memory of this section's freed keys is waiting to be reclaimed.
	unsettled bool

	records []*Page
}

type pageID struct {
	space terms.SpaceID
	block uint64
}

type pageMeta struct {
	mem  *page
	slot uint32
	used int // number of keys in the page
	// The marks field holds each key's idle-detection state. It is nil before the first eviction
	// scan.
	marks *[cellsPerPage / 2]uint8
}

func sectionSalt(s terms.Section) uint64 { return uint64(s)*mulHi + mulSpace }

func (s *section) state() (epoch terms.Epoch, closed bool) {
	w := s.word.Load()
	value, closed, _ := unseal(w, sectionSalt(s.no))
	if w == 0 {
		return 0, false
	}
	return terms.Epoch(value), closed
}

func (s *section) set(epoch terms.Epoch, closed bool) {
	s.word.Store(seal(uint64(epoch), closed, sectionSalt(s.no)))
}

// pageIndex maps a block of 256 uids to its page. It is an open-addressing hash table, so memory
// use depends only on the blocks in use. Readers take no lock. To allow that, a bucket is never
// reassigned to another block, and growth or compaction builds a new table.
type pageIndex struct {
	table atomic.Pointer[[]pageBucket]
	// The counts below are guarded by memory.indexMu.
	occupied int // unlike live, includes tombstones
	live     int
}

type pageBucket struct {
	block atomic.Uint64 // block number + 1, or 0 if the bucket is empty
	page  atomic.Pointer[page]
}

const pageIndexMin = 64

func hashBlock(block uint64, size int) int {
	return int((block*mulValue)>>32) & (size - 1)
}

func (x *pageIndex) find(block uint64) *page {
	t := x.table.Load()
	if t == nil {
		return nil
	}
	places := *t
	for i := hashBlock(block, len(places)); ; i = (i + 1) & (len(places) - 1) {
		switch places[i].block.Load() {
		case block + 1:
			return places[i].page.Load()
		case 0:
			return nil
		}
	}
}

// put maps a block to its page. The caller must hold memory.indexMu.
func (x *pageIndex) put(block uint64, p *page) {
	t := x.table.Load()
	if t == nil || (x.occupied+1)*2 > len(*t) {
		t = x.rebuild()
	}
	places := *t
	for i := hashBlock(block, len(places)); ; i = (i + 1) & (len(places) - 1) {
		switch places[i].block.Load() {
		case block + 1:
			if places[i].page.Swap(p) == nil {
				x.live++
			}
			return
		case 0:
			places[i].page.Store(p)
			places[i].block.Store(block + 1)
			x.occupied++
			x.live++
			return
		}
	}
}

// drop removes a block's page. The caller must hold memory.indexMu.
func (x *pageIndex) drop(block uint64) {
	places := *x.table.Load()
	for i := hashBlock(block, len(places)); places[i].block.Load() != 0; i = (i + 1) & (len(places) - 1) {
		if places[i].block.Load() == block+1 {
			if places[i].page.Swap(nil) != nil {
				x.live--
			}
			return
		}
	}
}

func (x *pageIndex) rebuild() *[]pageBucket {
	size := pageIndexMin
	for size < (x.live+1)*3 {
		size *= 2
	}
	next := make([]pageBucket, size)
	x.occupied = 0
	if t := x.table.Load(); t != nil {
		for i := range *t {
			from := &(*t)[i]
			p := from.page.Load()
			if p == nil {
				continue
			}
			block := from.block.Load()
			j := hashBlock(block-1, size)
			for next[j].block.Load() != 0 {
				j = (j + 1) & (size - 1)
			}
			next[j].page.Store(p)
			next[j].block.Store(block)
			x.occupied++
		}
	}
	x.table.Store(&next)
	return &next
}

func (x *pageIndex) bytes() int64 {
	if t := x.table.Load(); t != nil {
		return int64(len(*t)) * 16
	}
	return 0
}
