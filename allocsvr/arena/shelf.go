package arena

import "github.com/seqsvr/seqsvr/internal/terms"

// Shelf is a handle to one page of keys, the unit that eviction scans and frees. The handle may be
// kept indefinitely: once its page is freed, it has no keys.
//
// Idle detection costs nothing on the allocation path. Each scan stores 4 bits per key on the Go
// heap: [consecutive scans without change:2][low bits of the counter:2]. A key that advanced by a
// multiple of 4 therefore looks idle. Evicting such a key is safe, and costs only an extra range
// reservation.
type Shelf struct {
	m   *mapping
	sec *section
	mem *page
	// These fields locate the page.
	space       terms.SpaceID
	table, slot int
}

// AgeMax is the maximum value of Held.Age.
const AgeMax = 1<<(idleBits-markBits) - 1

const (
	idleBits   = 4 // bits of idle-detection state per key
	markBits   = 2 // low bits of a counter that a scan saves to detect changes
	markNumber = 1<<markBits - 1
)

// marks stores 4 bits for each key in a page. Eviction scans use them to detect idle keys.
type marks []uint8

func (m marks) get(i int) uint8 { return m[i/2] >> (i % 2 * idleBits) & (1<<idleBits - 1) }

func (m marks) set(i int, v uint8) {
	shift := i % 2 * idleBits
	m[i/2] = m[i/2]&^((1<<idleBits-1)<<shift) | v<<shift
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
	return m.shelves(sec)
}

// Section returns the section that the page belongs to.
func (sh Shelf) Section() terms.Section { return sh.sec.no }

// Space returns the space of the page's keys.
func (sh Shelf) Space() terms.SpaceID { return sh.space }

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
	sh.each(see)
	if open {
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
	sh.sec.mu.Lock()
	present := sh.owner() != nil
	sh.sec.mu.Unlock()
	if present {
		sh.each(f)
	}
}

func (sh Shelf) each(f func(i int, k terms.Key, c Cell)) {
	k := terms.Key{Space: sh.space}
	for i := range namesPerSlot {
		e := nameEntry(sh.mem, i)
		if w := nameCell(e); w[0].Load() != 0 {
			k.Hi, k.Lo = e[0].Load(), e[1].Load()
			f(i, k, sh.m.cell(w, k))
		}
	}
}

// owner returns the table that has the page, or nil if the page was freed. The caller must hold the section's lock.
func (sh Shelf) owner() *nameTable {
	tables := sh.m.space(sh.space).names[sh.sec.no].all()
	if sh.table < len(tables) && tables[sh.table] != nil && tables[sh.table].slots[sh.slot].Load() == sh.mem {
		return tables[sh.table]
	}
	return nil
}

// Leave makes new keys go to other pages if possible. Call it before evicting all of this page's
// keys. Look undoes it if it finds that a key in the page is still being served.
func (sh Shelf) Leave() { sh.leave(true) }

func (sh Shelf) leave(leaving bool) {
	sh.sec.mu.Lock()
	defer sh.sec.mu.Unlock()
	if t := sh.owner(); t != nil {
		t.meta[sh.slot].leaving = leaving
	}
}

// Returns the page's idle-detection state, or nil if the page was freed. Keys start as not idle.
func (sh Shelf) marks() marks {
	sh.sec.mu.Lock()
	defer sh.sec.mu.Unlock()
	t := sh.owner()
	if t == nil {
		return nil
	}
	if t.marks == nil {
		t.marks = new([nameTableSlots]*[namesPerSlot / 2]uint8)
	}
	if t.marks[sh.slot] == nil {
		t.marks[sh.slot] = newMarks(sh.mem)
	}
	return t.marks[sh.slot][:]
}

func newMarks(p *page) *[namesPerSlot / 2]uint8 {
	m := new([namesPerSlot / 2]uint8)
	for i := range namesPerSlot {
		marks(m[:]).set(i, ^uint8(nameCell(nameEntry(p, i))[0].Load())&markNumber)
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
