package arena

import (
	"fmt"
	"math"
	"sync/atomic"

	"github.com/seqsvr/seqsvr/allocsvr/arena/region"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// format2 is the format of releases up to 0.6.0. It differs in that each block of 256 unhashed uids has
// a page of its own, with a counter of 16 bytes for each.
const format2 = 2

type uidPage struct {
	space terms.SpaceID
	block uint64
	slot  uint32
	mem   *page
	keys  int
}

// cell returns the key and the counter at a place in the page.
func (p *uidPage) cell(i uint64) (terms.Key, *[cellWords]atomic.Uint64) {
	return terms.Key{Space: p.space, Hi: p.block<<terms.BlockShift | i}, (*[cellWords]atomic.Uint64)(p.mem[i*cellWords:])
}

// uidPage verifies a page of uids, and lists it for the conversion.
func (v *verifier) uidPage(slot uint32, sp *space, d dirEntry) error {
	if v.m.header.format != format2 || d.no > sp.MaxUID>>terms.BlockShift {
		return v.bad(ReasonDirectory, v.dirOffset(slot), dirEntryWords*8, "slot %d cannot have the uids from %d×256", slot, d.no)
	}
	s, err := v.openedSection(terms.SectionOf(terms.Position(d.no<<terms.BlockShift), v.m.header.sections), slot)
	if err != nil {
		return err
	}
	p := uidPage{space: d.space, block: d.no, slot: slot, mem: v.m.pool.at(slot)}
	for i := range uint64(terms.BlockSize) {
		k, w := p.cell(i)
		used, err := v.cell(w, k, v.offset(slot)+int64(i)*cellWords*8)
		if err != nil {
			return err
		}
		if used {
			p.keys++
		}
	}
	if v.m.uidPages == nil {
		v.m.uidPages = map[terms.Section][]uidPage{}
	}
	v.m.uidPages[s.no] = append(v.m.uidPages[s.no], p)
	return nil
}

// convertFormat2 moves the uids of a verified arena into the hash tables. The header is invalid
// meanwhile, so that no process resumes from an arena that lacks counters.
//
// Consecutive uids need twice the room afterwards. The arena may outgrow its limit for that, because
// eviction can then release them without a gap. If the file system lacks the room, the error is a
// *region.FullError, and the arena keeps its format and counters.
func (m *memory) convertFormat2(r region.Region) error {
	limit := m.pool.bytesMax
	m.pool.bytesMax = math.MaxInt64
	for short := m.pagesToConvert() - len(m.pool.free); short > 0; short -= extentSlots {
		if err := m.pool.grow(); err != nil {
			return err
		}
	}
	header := r.Words(0, pageBytes)
	header[wordMagic].Store(0)
	if err := m.eachSection(m.convertSection); err != nil {
		return err
	}
	m.pool.bytesMax = limit
	m.pool.measure()
	m.uidPages, m.header.format = nil, FormatVersion
	header[wordVersion].Store(uint64(m.header.bytes)<<32 | FormatVersion)
	header[wordCRC].Store(headerCRC(headerText(r, m.header.bytes)))
	header[wordMagic].Store(magic)
	return nil
}

// pagesToConvert returns how many more pages the conversion may need at any moment.
func (m *memory) pagesToConvert() (pages int) {
	for no, old := range m.uidPages {
		bySpace := map[terms.SpaceID]int{}
		for _, p := range old {
			bySpace[p.space] += p.keys
		}
		need := 0
		for _, keys := range bySpace {
			// Each table has one page that is partly filled, and a full table leads to four others.
			tables := 1 + 4*((keys+int(m.sections[no].keys.Load()))/nameTableMax)
			need += keys/namesPerSlot + tables
		}
		pages += max(0, need-len(old))
	}
	return pages
}

func (m *memory) convertSection(s *section) error {
	type counter struct {
		key        terms.Key
		cur, bound uint64
	}
	var counters []counter
	for _, p := range m.uidPages[s.no] {
		for i := range uint64(terms.BlockSize) {
			if k, w := p.cell(i); w[0].Load() != 0 {
				counters = append(counters, counter{k, w[0].Load(), w[1].Load()})
			}
		}
		m.pool.give(p.slot)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range counters {
		sp := m.space(c.key.Space)
		if sp.names[s.no].find(c.key) != nil {
			return fmt.Errorf("it has uid %v twice", c.key)
		}
		w, err := m.insert(s, sp, c.key)
		if err != nil {
			return err
		}
		w.setCur(c.cur)
		w.setMax(c.bound)
	}
	return nil
}
