package arena

import (
	"sync/atomic"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// Shelf is a handle to one page of keys, the unit that eviction scans and frees. The handle may be
// kept indefinitely: once its page is freed, it has no keys.
//
// Idle detection costs nothing on the allocation path. Each scan stores 4 bits per key on the Go
// heap: [consecutive scans without change:2][low bits of the counter:2]. A key that advanced by a
// multiple of 4 therefore looks idle. Evicting such a key is safe, and costs only an extra range
// reservation.
type Shelf struct {
	m   *memory
	sec *section
	mem *page
	// These fields are set for a page of uids.
	uids *pageMeta
	id   pageID
	// These fields locate a page of names.
	space       terms.SpaceID
	table, slot int
}

// AgeMax is the maximum value of Held.Age.
const AgeMax = 1<<(laneMark-markBits) - 1

const (
	laneMark   = 4 // bits of idle-detection state per key
	markBits   = 2 // low bits of a counter that a scan saves to detect changes
	markNumber = 1<<markBits - 1
)

// marks stores 4 bits for each key in a page. Eviction scans use them to detect idle keys.
type marks []uint8

func (m marks) get(i int) uint8 { return m[i/2] >> (i % 2 * laneMark) & (1<<laneMark - 1) }

func (m marks) set(i int, v uint8) {
	shift := i % 2 * laneMark
	m[i/2] = m[i/2]&^((1<<laneMark-1)<<shift) | v<<shift
}

// Held describes one in-memory key, as reported by Shelf.Look. Its Cell may be used only until the
// caller exits the Guard.
type Held struct {
	Key    terms.Key
	Cell   Cell
	Closed bool
	// Age is the number of consecutive scans in which the counter did not change, at most AgeMax. A
	// scan is a call to Shelf.Look with its age argument set to true.
	Age int
}

// Shelves returns a section's pages of keys, in a deterministic order.
func (a *Arena) Shelves(s terms.Section) []Shelf {
	m := a.mem.Load()
	sec, err := m.section(s)
	if err != nil {
		return nil
	}
	sec.mu.Lock()
	defer sec.mu.Unlock()
	var out []Shelf
	l := m.list(sec)
	for _, p := range l.uids {
		out = append(out, Shelf{m: m, sec: sec, mem: p.mem, uids: sec.pages[p.id], id: p.id})
	}
	for _, n := range l.names {
		out = append(out, Shelf{m: m, sec: sec, mem: n.mem, space: n.space, table: n.table, slot: n.slot})
	}
	return out
}

// Section returns the section that the page belongs to.
func (sh Shelf) Section() terms.Section { return sh.sec.no }

// Space returns the space of the page's keys.
func (sh Shelf) Space() terms.SpaceID {
	if sh.uids != nil {
		return sh.id.space
	}
	return sh.space
}

// Look scans the page and calls f for each key, including uninitialized keys. If the age parameter
// is true, it also updates how long each key has been idle. Only one goroutine may scan at a time,
// and it must hold the Guard.
func (sh Shelf) Look(age bool, f func(h Held)) {
	marks := sh.marks()
	if marks == nil {
		return
	}
	open := false
	see := func(i int, k terms.Key, c Cell) {
		cur, _, closed := c.Load()
		open = open || !closed
		m := uint8(cur) & markNumber
		old := marks.get(i)
		if old&markNumber == m {
			m = old
			if age {
				m = min(old>>markBits+1, AgeMax)<<markBits | old&markNumber
			}
		}
		if age {
			marks.set(i, m)
		}
		f(Held{Key: k, Cell: c, Closed: closed, Age: int(m >> markBits)})
	}
	if sh.each(see); open && sh.uids == nil {
		sh.leave(false)
	}
}

// Counters calls f with the position, key and last issued number of each active counter in the
// page. Unlike Look, it never updates the keys' idle times. The caller must hold the Guard.
func (sh Shelf) Counters(f func(place int, k terms.Key, cur terms.Seq)) {
	sh.Cells(func(i int, k terms.Key, c Cell) {
		if cur, bound, closed := c.Load(); bound != 0 && !closed {
			f(i, k, cur)
		}
	})
}

// Cells is like Counters, but also visits closed and uninitialized keys.
func (sh Shelf) Cells(f func(place int, k terms.Key, c Cell)) {
	if sh.present() {
		sh.each(f)
	}
}

func (sh Shelf) each(f func(i int, k terms.Key, c Cell)) {
	if sh.uids != nil {
		k := terms.Key{Space: sh.id.space}
		for i := range uint64(cellsPerPage) {
			if w := uidCell(sh.mem, i); w[0].Load() != 0 {
				k.Hi = sh.id.block<<terms.BlockShift | i
				f(int(i), k, sh.m.cell(w, k))
			}
		}
		return
	}
	k := terms.Key{Space: sh.space}
	for i := range namesPerSlot {
		e := nameEntry(sh.mem, i)
		if w := nameCell(e); w[0].Load() != 0 {
			k.Hi, k.Lo = e[0].Load(), e[1].Load()
			f(i, k, sh.m.cell(w, k))
		}
	}
}

func (sh Shelf) present() bool {
	sh.sec.mu.Lock()
	defer sh.sec.mu.Unlock()
	if sh.uids != nil {
		return sh.sec.pages[sh.id] == sh.uids
	}
	tables := sh.m.space(sh.space).names[sh.sec.no].all()
	return sh.table < len(tables) && tables[sh.table] != nil && tables[sh.table].slots[sh.slot].Load() == sh.mem
}

// Leave makes new keys go to other pages if possible. Call it before evicting all of this page's
// keys. Look undoes it if it finds that a key in the page is still being served.
func (sh Shelf) Leave() {
	if sh.uids == nil {
		sh.leave(true)
	}
}

func (sh Shelf) leave(leaving bool) {
	sh.sec.mu.Lock()
	defer sh.sec.mu.Unlock()
	if tables := sh.m.space(sh.space).names[sh.sec.no].all(); sh.table < len(tables) && tables[sh.table] != nil {
		if t := tables[sh.table]; t.slots[sh.slot].Load() == sh.mem {
			t.meta[sh.slot].leaving = leaving
		}
	}
}

// Returns the page's idle-detection state, or nil if the page was freed. Keys start as not idle.
func (sh Shelf) marks() marks {
	sh.sec.mu.Lock()
	defer sh.sec.mu.Unlock()
	if sh.uids != nil {
		if sh.sec.pages[sh.id] != sh.uids {
			return nil
		}
		if sh.uids.marks == nil {
			sh.uids.marks = (*[cellsPerPage / 2]uint8)(newMarks(cellsPerPage, func(i int) *[cellWords]atomic.Uint64 { return uidCell(sh.mem, uint64(i)) }))
		}
		return sh.uids.marks[:]
	}
	tables := sh.m.space(sh.space).names[sh.sec.no].all()
	if sh.table >= len(tables) || tables[sh.table] == nil {
		return nil
	}
	t := tables[sh.table]
	if t.slots[sh.slot].Load() != sh.mem {
		return nil
	}
	if t.marks == nil {
		t.marks = new([nameTableSlots]*[namesPerSlot / 2]uint8)
	}
	if t.marks[sh.slot] == nil {
		t.marks[sh.slot] = (*[namesPerSlot / 2]uint8)(newMarks(namesPerSlot, func(i int) *[cellWords]atomic.Uint64 { return nameCell(nameEntry(sh.mem, i)) }))
	}
	return t.marks[sh.slot][:]
}

func newMarks(n int, cell func(int) *[cellWords]atomic.Uint64) marks {
	m := make(marks, n/2)
	for i := range n {
		m.set(i, ^uint8(cell(i)[0].Load())&markNumber)
	}
	return m
}

// Usage returns the number of pages that hold keys, the number of pages in use, and the maximum
// number of pages.
func (a *Arena) Usage() (keys, used, limit int64) {
	m := a.mem.Load()
	if m == nil {
		return 0, 0, 0
	}
	p := m.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	return int64(p.used - p.records), int64(p.used), p.limitPages()
}
