package arena

import (
	"fmt"
	"sync"
	"sync/atomic"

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

func (m *mapping) find(k terms.Key) (Cell, bool) {
	sp := m.space(k.Space)
	if sp == nil {
		return Cell{}, false
	}
	e := sp.names[k.Section(m.header.sections)].find(k)
	if e == nil {
		return Cell{}, false
	}
	return m.cell(nameCell(e), k), true
}

func (m *mapping) space(id terms.SpaceID) *space {
	all := *m.spaces.Load()
	if int(id) >= len(all) {
		return nil
	}
	return all[id]
}

func (m *mapping) cell(w *[cellWords]atomic.Uint64, k terms.Key) Cell {
	return Cell{w: w, salt: saltOf(k), own: m.owner}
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

func (m *mapping) sectionOf(k terms.Key) *section {
	return m.sections[k.Section(m.header.sections)]
}

// ensure finds or adds a key. The caller must hold the section's lock.
func (m *mapping) ensure(s *section, sp *space, k terms.Key) (Cell, error) {
	if !sp.Has(k) {
		return Cell{}, fmt.Errorf("%w: %s is not a valid %s in space %q", terms.ErrBadKey, k, sp.Kind, sp.Name)
	}
	if e := sp.names[s.no].find(k); e != nil {
		return m.cell(nameCell(e), k), nil
	}
	return m.insert(s, sp, k)
}

// insert adds a key that is absent. The caller must hold the section's lock.
func (m *mapping) insert(s *section, sp *space, k terms.Key) (Cell, error) {
	t, table := sp.names[s.no].tableForInsert(hashOf(k), m.guard, m.pool.give)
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
	t.indexPut(hashOf(k), local)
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

	mu sync.Mutex
	// unsettled is true while memory of this section's freed keys is waiting to be reclaimed. It changes under mu.
	unsettled atomic.Bool

	records []*Page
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
