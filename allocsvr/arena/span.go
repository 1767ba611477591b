package arena

import (
	"math"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// span is the positions from lo up to, but not including, end. The zero value is empty.
type span struct{ lo, end terms.Position }

// EachIn is like Each for the keys of one space whose positions lie from lo to last.
//
// A migration asks for one small range after another, and scattered keys put each range in all sections.
// A page therefore remembers how far its next key is, and is not read again until a range reaches it.
func (a *Arena) EachIn(s terms.Section, space terms.SpaceID, lo, last terms.Position, f func(k terms.Key, c Cell)) {
	defer a.guard.Enter().Exit()
	m := a.mem.Load()
	sec, err := m.section(s)
	if err != nil {
		return
	}
	for _, h := range m.keysIn(sec, space, lo, last) {
		f(h.Key, h.Cell)
	}
}

func (m *mapping) keysIn(s *section, space terms.SpaceID, lo, last terms.Position) (found []Held) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for at, t := range m.tables(s) {
		if at.space != space {
			continue
		}
		if t.vacant == nil {
			t.vacant = make([]span, nameTableSlots)
		}
		for i := range t.meta {
			p, vacant := t.slots[i].Load(), &t.vacant[i]
			if p == nil || vacant.lo <= lo && last < vacant.end {
				continue
			}
			next := terms.Position(math.MaxUint64)
			Shelf{m: m, mem: p, space: space}.each(func(_ int, k terms.Key, c Cell) {
				if k.Position() > last {
					next = min(next, k.Position())
				} else if k.Position() >= lo {
					found = append(found, Held{Key: k, Cell: c})
				}
			})
			if last < next {
				*vacant = span{last + 1, next}
			}
		}
	}
	return found
}
