package arena

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// Section is the persisted state of a section; epoch 0: never opened.
func (a *Arena) Section(s terms.Section) (epoch terms.Epoch, closed bool) {
	defer a.guard.Enter().Exit()
	sec, err := a.mem.Load().section(s)
	if err != nil {
		return 0, false
	}
	return sec.state()
}

// OpenSection makes a section's keys servable under an epoch higher than all
// before; else it is refused. Keys of an earlier epoch are forgotten.
func (a *Arena) OpenSection(s terms.Section, epoch terms.Epoch) error {
	defer a.guard.Enter().Exit()
	m := a.mem.Load()
	sec, err := m.section(s)
	if err != nil {
		return err
	}
	if epoch > valueMask {
		return fmt.Errorf("section %d: epoch %d is beyond %d", s, epoch, uint64(valueMask))
	}
	sec.mu.Lock()
	defer sec.mu.Unlock()
	stored, _ := sec.state()
	if epoch <= stored {
		if !a.opts.Bugs.KeepSectionOpenable {
			return fmt.Errorf("section %d cannot open at epoch %d: it was already open at %d; wait for StoreSvr to reassign it", s, epoch, stored)
		}
		m.list(sec).each(m, func(_ terms.Key, c Cell) bool { c.unclose(); return true })
	} else {
		m.forget(sec)
	}
	sec.set(epoch, false)
	return nil
}

// unclose exists for Bugs.KeepSectionOpenable only.
func (c Cell) unclose() {
	defer c.lock().Unlock()
	if w := c.w[0].Load(); w&flagBit != 0 {
		c.w[0].Store(seal(w&valueMask, false, c.salt))
	}
}

// section finds one by its number; m is nil while the arena has no content.
func (m *memory) section(s terms.Section) (*section, error) {
	if m == nil {
		return nil, ErrNotReady
	}
	if int(s) >= len(m.sections) {
		return nil, fmt.Errorf("section %d: the arena has %d", s, len(m.sections))
	}
	return m.sections[s], nil
}

// CloseSection is one-way within an epoch: after it returned no key can be added.
// The keys are closed one by one: Each and Cell.Close.
func (a *Arena) CloseSection(s terms.Section) {
	defer a.guard.Enter().Exit()
	sec, err := a.mem.Load().section(s)
	if err != nil {
		return
	}
	sec.mu.Lock()
	defer sec.mu.Unlock()
	if epoch, _ := sec.state(); epoch != 0 {
		sec.set(epoch, true)
	}
}

// Each calls f with the keys of a section until it returns false, also with keys
// of which nothing is known (Load gives max 0), in the same order in every run. f
// runs under the guard and without a lock: it may call any method, but not wait for
// the guard. It may miss keys added, and see keys freed, since Each began.
func (a *Arena) Each(s terms.Section, f func(k terms.Key, c Cell) bool) {
	defer a.guard.Enter().Exit()
	m := a.mem.Load()
	sec, err := m.section(s)
	if err != nil {
		return
	}
	// Pages are listed under the lock and read without it: the guard keeps a page
	// that is freed meanwhile from being used for anything else.
	sec.mu.Lock()
	l := m.list(sec)
	sec.mu.Unlock()
	l.each(m, f)
}

// SectionKeys is how many keys a section has.
func (a *Arena) SectionKeys(s terms.Section) int64 {
	sec, err := a.mem.Load().section(s)
	if err != nil {
		return 0
	}
	return sec.keys.Load()
}

// slotList is where a section's keys are, in an order that does not change from run to run.
type slotList struct {
	uids  []listedPage
	names []listedNames
}

type listedPage struct {
	id  pageID
	mem *page
}

// listedNames are some of a table's; table and slot are their place.
type listedNames struct {
	space       terms.SpaceID
	table, slot int
	mem         *page
}

// list may be called only with the section locked.
func (m *memory) list(s *section) slotList {
	var l slotList
	for id, meta := range s.pages {
		l.uids = append(l.uids, listedPage{id, meta.mem})
	}
	slices.SortFunc(l.uids, func(a, b listedPage) int {
		return cmp.Or(cmp.Compare(a.id.space, b.id.space), cmp.Compare(a.id.block, b.id.block))
	})
	for at, t := range m.tables(s) {
		for i := range t.slots {
			if p := t.slots[i].Load(); p != nil {
				l.names = append(l.names, listedNames{at.space, at.table, i, p})
			}
		}
	}
	return l
}

// tableAt is where a table of names is.
type tableAt struct {
	space terms.SpaceID
	table int
}

// tables are those of a section's names, space after space.
func (m *memory) tables(s *section) iter.Seq2[tableAt, *nameTable] {
	return func(yield func(tableAt, *nameTable) bool) {
		for _, sp := range *m.spaces.Load() {
			if sp == nil {
				continue
			}
			for i, t := range sp.names[s.no].all() {
				if t != nil && !yield(tableAt{sp.ID, i}, t) {
					return
				}
			}
		}
	}
}

func (l slotList) each(m *memory, f func(terms.Key, Cell) bool) {
	for _, p := range l.uids {
		if !eachUID(m, p.id, p.mem, f) {
			return
		}
	}
	for _, n := range l.names {
		if !eachName(m, n.space, n.mem, f) {
			return
		}
	}
}

func eachUID(m *memory, id pageID, p *page, f func(terms.Key, Cell) bool) bool {
	k := terms.Key{Space: id.space}
	for i := range uint64(cellsPerPage) {
		w := uidCell(p, i)
		if w[0].Load() == 0 {
			continue
		}
		k.Hi = id.block<<terms.BlockShift | i
		if !f(k, m.cell(w, k)) {
			return false
		}
	}
	return true
}

func eachName(m *memory, space terms.SpaceID, p *page, f func(terms.Key, Cell) bool) bool {
	k := terms.Key{Space: space}
	for i := range namesPerSlot {
		e := nameEntry(p, i)
		w := nameCell(e)
		if w[0].Load() == 0 {
			continue
		}
		k.Hi, k.Lo = e[0].Load(), e[1].Load()
		if !f(k, m.cell(w, k)) {
			return false
		}
	}
	return true
}

// FreeSection forgets all keys of a section, after its release was acknowledged or
// its epoch is over. The epoch stays noted.
func (a *Arena) FreeSection(s terms.Section) {
	defer a.settlePages()
	defer a.guard.Enter().Exit()
	m := a.mem.Load()
	sec, err := m.section(s)
	if err != nil {
		return
	}
	sec.mu.Lock()
	defer sec.mu.Unlock()
	m.forget(sec)
}

// forget drops all keys of the section at once. Readers that still hold a cell
// find it closed. It may be called only with the section locked.
func (m *memory) forget(s *section) {
	m.list(s).each(m, func(_ terms.Key, c Cell) bool { c.Close(); return true })
	for id, meta := range s.pages {
		m.dropPage(s, id, meta)
	}
	s.pages = nil
	for _, t := range m.tables(s) {
		for j := range t.slots {
			if t.slots[j].Load() != nil {
				m.pool.give(t.meta[j].slot)
			}
		}
	}
	for _, sp := range *m.spaces.Load() {
		if sp != nil {
			sp.names[s.no].tables.Store(nil)
		}
	}
	s.keys.Store(0)
	for _, p := range s.records {
		m.pool.give(p.slot)
	}
	s.records = nil
	s.since.Store(0)
	s.life.Store(lives.Add(1))
}

// Free forgets one key, after it was closed, every guard entered before that was
// left, and its hand-back was acknowledged. Cells of it found since are closed.
// Its memory serves other keys once the readers that are inside now have left.
func (a *Arena) Free(k terms.Key) {
	defer a.settlePages()
	defer a.guard.Enter().Exit()
	m := a.mem.Load()
	if m == nil {
		return
	}
	sp := m.space(k.Space)
	if sp == nil {
		return
	}
	s := m.sectionOf(k)
	s.mu.Lock()
	defer s.mu.Unlock()
	m.free(s, sp, k)
}

// free may be called only with the section locked.
func (m *memory) free(s *section, sp *space, k terms.Key) {
	if sp.inPages(k) {
		id := pageID{k.Space, k.Hi >> terms.BlockShift}
		meta := s.pages[id]
		if meta == nil {
			return
		}
		c := m.cell(uidCell(meta.mem, k.Hi), k)
		if c.w[0].Load() == 0 {
			return
		}
		c.clear()
		s.keys.Add(-1)
		if meta.used--; meta.used == 0 {
			m.dropPage(s, id, meta)
		}
		return
	}
	tables := sp.names[s.no].all()
	for l := firstTable(); l.index(k.Lo) < len(tables); l = l.next() {
		t := tables[l.index(k.Lo)]
		if t == nil {
			continue
		}
		e, local := t.find(k)
		if e == nil {
			continue
		}
		t.indexDrop(k.Lo, local)
		m.cell(nameCell(e), k).clear()
		e[0].Store(0)
		e[1].Store(0)
		s.keys.Add(-1)
		t.limbo = append(t.limbo, limboName{uint16(local), m.guard.stamp()})
		t.settle(m.guard, m.pool.give)
		if len(t.limbo) > 0 && !s.unsettled {
			s.unsettled = true
			m.unsettledMu.Lock()
			m.unsettled = append(m.unsettled, s)
			m.unsettledMu.Unlock()
		}
		return
	}
}

// settlePages lets freed memory be used again as far as the readers allow. The rest
// follows when memory is next freed or needed.
func (a *Arena) settlePages() {
	if m := a.mem.Load(); m != nil {
		m.pool.settle()
	}
}

// Settle lets what was freed serve other keys, as far as its readers have left. It
// must be called from time to time: nobody else sees to pages that names have left.
func (a *Arena) Settle() {
	if m := a.mem.Load(); m != nil {
		m.settleNames()
		m.pool.settle()
	}
}

// settleNames gives the names' entries back whose grace has passed, and with the
// last entry of a page the page. Without it a page would wait until a name next to
// its last ones is freed or wanted.
func (m *memory) settleNames() {
	m.unsettledMu.Lock()
	todo := m.unsettled
	m.unsettled = nil
	m.unsettledMu.Unlock()
	for _, s := range todo {
		if m.settleNamesOf(s) {
			m.unsettledMu.Lock()
			m.unsettled = append(m.unsettled, s)
			m.unsettledMu.Unlock()
		}
	}
}

// settleNamesOf reports whether some of the section's names have readers still.
func (m *memory) settleNamesOf(s *section) (more bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range m.tables(s) {
		t.settle(m.guard, m.pool.give)
		more = more || len(t.limbo) > 0
	}
	s.unsettled = more
	return more
}
