package arena

import (
	"fmt"
	"iter"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// Section returns a section's stored state. The epoch is 0 if the section was never opened.
func (a *Arena) Section(s terms.Section) (epoch terms.Epoch, closed bool) {
	defer a.guard.Enter().Exit()
	sec, err := a.mem.Load().section(s)
	if err != nil {
		return 0, false
	}
	return sec.state()
}

// OpenSection starts serving a section and discards any keys left from earlier assignments. The
// epoch (ownership number) must be higher than any that the section had before.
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
		m.eachCell(sec, Cell.unclose)
	} else {
		m.forget(sec)
	}
	sec.set(epoch, false)
	return nil
}

// unclose undoes Cell.Close. Only fault injection uses it.
func (c Cell) unclose() {
	defer c.lock().Unlock()
	if w := c.w[0].Load(); w&flagBit != 0 {
		c.w[0].Store(seal(w&valueMask, false, c.salt))
	}
}

func (m *mapping) section(s terms.Section) (*section, error) {
	if m == nil {
		return nil, ErrNotReady
	}
	if int(s) >= len(m.sections) {
		return nil, fmt.Errorf("section %d: the arena has %d", s, len(m.sections))
	}
	return m.sections[s], nil
}

// CloseSection prevents keys from being added to the section until it is assigned again. The caller
// must stop the existing counters with Cell.Close.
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

// Each calls f for every key of a section, including uninitialized keys, in a deterministic order.
// The callback runs as a reader with no lock held, so it must not wait for readers to finish. Keys
// that are added or freed during the iteration may or may not be visited.
func (a *Arena) Each(s terms.Section, f func(k terms.Key, c Cell)) {
	defer a.guard.Enter().Exit()
	// Pages are listed under the lock and read without it. The Guard prevents the reuse of a page
	// that is freed in the meantime.
	for _, sh := range a.Shelves(s) {
		sh.each(func(_ int, k terms.Key, c Cell) { f(k, c) })
	}
}

// SectionKeys returns the number of keys in a section.
func (a *Arena) SectionKeys(s terms.Section) int64 {
	sec, err := a.mem.Load().section(s)
	if err != nil {
		return 0
	}
	return sec.keys.Load()
}

// shelves returns the pages that hold the section's keys. The caller must hold the section's lock.
func (m *mapping) shelves(s *section) (all []Shelf) {
	for at, t := range m.tables(s) {
		for i := range t.slots {
			if p := t.slots[i].Load(); p != nil {
				all = append(all, Shelf{m: m, sec: s, mem: p, space: at.space, table: at.table, slot: i})
			}
		}
	}
	return all
}

type tableAt struct {
	space terms.SpaceID
	table int
}

func (m *mapping) tables(s *section) iter.Seq2[tableAt, *nameTable] {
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

// eachCell calls f for the section's counters. The caller must hold the section's lock.
func (m *mapping) eachCell(s *section, f func(Cell)) {
	for _, sh := range m.shelves(s) {
		sh.each(func(_ int, _ terms.Key, c Cell) { f(c) })
	}
}

// FreeSection discards all keys of a section but remembers its epoch. Call it only after the stores
// have ended this node's ownership of the section.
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

// forget discards the section's keys and request IDs. It stops the counters first, because readers
// may still hold them. The caller must hold the section's lock.
func (m *mapping) forget(s *section) {
	m.eachCell(s, func(c Cell) { c.Close() })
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
	s.generation.Store(generationCounter.Add(1))
}

// Free discards one key. The caller must first close the key, wait for its readers, and get the
// stores to confirm its last number. The memory is reused after the current readers have finished.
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

// free discards one key. The caller must hold the section's lock.
func (m *mapping) free(s *section, sp *space, k terms.Key) {
	hash := hashOf(k)
	tables := sp.names[s.no].all()
	for l := firstTable(); l.index(hash) < len(tables); l = l.next() {
		t := tables[l.index(hash)]
		if t == nil {
			continue
		}
		e, local := t.find(k, hash)
		if e == nil {
			continue
		}
		t.indexDrop(hash, local)
		// The entry keeps its key. A concurrent reader would take a zeroed one for that of uid 0.
		m.cell(nameCell(e), k).clear()
		s.keys.Add(-1)
		t.limbo = append(t.limbo, limboName{uint16(local), m.guard.stamp()})
		t.settle(m.guard, m.pool.give)
		if len(t.limbo) > 0 {
			s.unsettled.Store(true)
		}
		return
	}
}

// settlePages makes freed pages reusable if no reader can still access them.
func (a *Arena) settlePages() {
	if m := a.mem.Load(); m != nil {
		m.pool.settle()
	}
}

// Settle reclaims freed memory that has no readers left. It must be called periodically, or pages
// whose names were all freed may stay allocated.
func (a *Arena) Settle() {
	if m := a.mem.Load(); m != nil {
		for _, s := range m.sections {
			if s.unsettled.Load() {
				m.settleNames(s)
			}
		}
		m.pool.settle()
	}
}

// settleNames reclaims a section's freed name entries that have no readers left, and frees each page that
// becomes empty.
func (m *mapping) settleNames(s *section) {
	s.mu.Lock()
	defer s.mu.Unlock()
	more := false
	for _, t := range m.tables(s) {
		t.settle(m.guard, m.pool.give)
		more = more || len(t.limbo) > 0
	}
	s.unsettled.Store(more)
}
