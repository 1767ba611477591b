package arena

import (
	"math/bits"
	"sync/atomic"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// nameSet is a hash index of the keys in one section and space. A uid is stored like a name, so it
// takes the same memory however the uids are spread. The 32-byte entries (key and counter) never move,
// because a reader may be using them. Only the index is rebuilt.
//
// A table holds up to nameTableMax names, so that an index item fits in 16 bits:
// [tag:4][entry number + 1:12]. Four items are read as one word. The tag, four bits of the hash,
// rules out most wrong entries without reading them. At 90% load the index costs about 2.5 bytes
// per name. The tables of uids stay half empty instead, which takes 4 to 8 bytes, because a call for a
// uid does so little else that longer searches would show.
//
// Larger sections add levels of 4, 16, … tables. A name's hash selects one table per level, and
// the name is stored in the first of these that has space. A lookup therefore checks one table per
// level.
//
// Readers take no lock. Writers hold the section's lock.
type nameSet struct {
	tables atomic.Pointer[[]*nameTable]
	roomy  bool
}

const (
	nameTableSlots = 32
	nameTableMax   = nameTableSlots*namesPerSlot - 1 // entry numbers have 12 bits, and 0 means no entry

	itemsPerWord = 4
	itemBits     = 16
	itemEmpty    = 0
	// itemDropped is the tombstone for a deleted index item. Probing continues past it.
	itemDropped = 0xF000
)

type nameTable struct {
	slots [nameTableSlots]atomic.Pointer[page]
	index atomic.Pointer[[]atomic.Uint64]

	roomy   bool // whether the index stays half empty
	meta    []nameSlotMeta
	taken   int         // entries in use, including freed ones that a reader may still hold
	live    int         // entries in the index
	dropped int         // tombstones in the index
	limbo   []limboName // freed entries that may still have readers, oldest first
	// The marks field holds each key's idle-detection state. It is nil before the first eviction
	// scan.
	marks *[nameTableSlots]*[namesPerSlot / 2]uint8
	// vacant holds, for each page, a span in which it has no key. It is nil before Arena.EachIn.
	vacant []span
}

type nameSlotMeta struct {
	bits  [namesPerSlot / 64]uint64
	slot  uint32
	taken uint8
	// The leaving flag is set while this page is being evicted. New names go elsewhere if possible.
	leaving bool
}

type limboName struct {
	local uint16
	stamp uint64
}

// hashOf returns the hash that places a key in the tables. It is part of the file format.
func hashOf(k terms.Key) uint64 {
	if k.Lo != 0 {
		return k.Lo
	}
	h := k.Hi * mulValue
	h = (h ^ h>>32) * mulSpace
	return h ^ h>>32
}

func itemTag(hash uint64) uint64 { return hash >> 60 << 12 }

// The next three functions search the four items of a word without branches, whose mispredictions would
// cost more than the search.
const eachItem = 0x0001_0001_0001_0001

// taggedItems sets the lowest bit of each item that has the hash's tag.
func taggedItems(word, hash uint64) uint64 {
	differ := (word ^ itemTag(hash)*eachItem) >> 12 & (0xF * eachItem)
	return ^(differ + 0xF*eachItem) >> 4 & eachItem
}

// entryOfItem returns the entry number in the first of the tagged items, or -1 if it has none.
func entryOfItem(word, tagged uint64) int { return int(word>>bits.TrailingZeros64(tagged)&0xFFF) - 1 }

func hasEmptyItem(word uint64) bool { return (word-eachItem)&^word&(eachItem<<(itemBits-1)) != 0 }

func homeWord(hash uint64, words int) int { return int(uint64(uint32(hash)) * uint64(words) >> 32) }

func (s *nameSet) find(k terms.Key) *[nameEntryWords]atomic.Uint64 {
	tables, hash := s.all(), hashOf(k)
	for at := firstTable(); at.index(hash) < len(tables); at = at.next() {
		if t := tables[at.index(hash)]; t != nil {
			if e, _ := t.find(k, hash); e != nil {
				return e
			}
		}
	}
	return nil
}

func (s *nameSet) all() []*nameTable {
	if p := s.tables.Load(); p != nil {
		return *p
	}
	return nil
}

// level is a group of hash tables, given as an index range in nameSet.tables.
type level struct{ base, size int }

func firstTable() level { return level{0, 1} }

func (l level) next() level { return level{l.base + l.size, l.size * 4} }

// index returns the position of the table that the hash selects in this level.
func (l level) index(hash uint64) int { return l.base + int(hash>>32)&(l.size-1) }

// The at method returns table i, creating it if necessary. The caller must hold the section's lock.
func (s *nameSet) at(i int) *nameTable {
	tables := s.all()
	if i < len(tables) && tables[i] != nil {
		return tables[i]
	}
	n := len(tables)
	for l := firstTable(); n <= i; l = l.next() {
		n = l.base + l.size
	}
	next := make([]*nameTable, n)
	copy(next, tables)
	next[i] = newNameTable()
	next[i].roomy = s.roomy
	s.tables.Store(&next)
	return next[i]
}

// tableForInsert returns the hash table in which to store a new name, and that table's index. The
// caller must hold the section's lock.
func (s *nameSet) tableForInsert(hash uint64, guard *Guard, give func(uint32)) (t *nameTable, i int) {
	for l := firstTable(); ; l = l.next() {
		i = l.index(hash)
		t = s.at(i)
		t.settle(guard, give)
		if !t.full() {
			return t, i
		}
	}
}

// isCandidateTable reports whether a lookup of the given hash would search table i.
func isCandidateTable(i int, hash uint64) bool {
	l := firstTable()
	for i >= l.base+l.size {
		l = l.next()
	}
	return l.index(hash) == i
}

// nameSlotNumber packs a section, a hash table index and a page index into one word:
// [page:8][table:24][section:32]. The word is saved so that a restart can rebuild the tables.
func nameSlotNumber(s terms.Section, table, slot int) uint64 {
	return uint64(slot)<<56 | uint64(table)<<32 | uint64(s)
}

func splitNameSlotNumber(no uint64) (s terms.Section, table, slot int) {
	return terms.Section(no), int(no >> 32 & 0xFFFFFF), int(no >> 56)
}

func (t *nameTable) find(k terms.Key, hash uint64) (e *[nameEntryWords]atomic.Uint64, local int) {
	words := *t.index.Load()
	i := homeWord(hash, len(words))
	for range words {
		w := words[i].Load()
		for same := taggedItems(w, hash); same != 0; same &= same - 1 {
			local := entryOfItem(w, same)
			if local < 0 {
				continue
			}
			p := t.slots[local/namesPerSlot].Load()
			if p == nil {
				continue
			}
			e := nameEntry(p, local%namesPerSlot)
			if e[0].Load() == k.Hi && e[1].Load() == k.Lo {
				return e, local
			}
		}
		if hasEmptyItem(w) {
			return nil, 0
		}
		if i++; i == len(words) {
			i = 0
		}
	}
	return nil, 0
}

func newNameTable() *nameTable {
	t := &nameTable{}
	words := make([]atomic.Uint64, 4)
	t.index.Store(&words)
	return t
}

// indexPut adds an entry to the index. The entry's hash must already be stored.
func (t *nameTable) indexPut(hash uint64, local int) {
	words := *t.index.Load()
	if n := len(words) * itemsPerWord; (t.live+t.dropped+1)*10 > n*9 || t.roomy && (t.live+1)*2 > n {
		words = t.reindex(t.live + 1)
	}
	indexPlace(words, hash, local, &t.dropped)
	t.live++
}

func indexPlace(words []atomic.Uint64, hash uint64, local int, dropped *int) {
	item := itemTag(hash) | uint64(local+1)
	i := homeWord(hash, len(words))
	for {
		w := words[i].Load()
		for l := 0; l < itemsPerWord*itemBits; l += itemBits {
			switch old := w >> l & 0xFFFF; old {
			case itemDropped, itemEmpty:
				if old == itemDropped {
					*dropped--
				}
				words[i].Store(w&^(0xFFFF<<l) | item<<l)
				return
			}
		}
		if i++; i == len(words) {
			i = 0
		}
	}
}

func (t *nameTable) indexDrop(hash uint64, local int) {
	words := *t.index.Load()
	item := itemTag(hash) | uint64(local+1)
	i := homeWord(hash, len(words))
	for range words {
		w := words[i].Load()
		at, end := -1, false
		for l := 0; l < itemsPerWord*itemBits; l += itemBits {
			switch w >> l & 0xFFFF {
			case item:
				at = l
			case itemEmpty:
				end = true
			}
		}
		if at >= 0 {
			next := w &^ (0xFFFF << at)
			if !end { // leave a tombstone, so that lookups keep probing past this position
				next |= itemDropped << at
				t.dropped++
			}
			words[i].Store(next)
			t.live--
			return
		}
		if i++; i == len(words) {
			i = 0
		}
	}
	panic("arena: a name is missing from its index")
}

// reindex rebuilds the index for the given number of keys, with spare capacity and without tombstones.
func (t *nameTable) reindex(keys int) []atomic.Uint64 {
	old := *t.index.Load()
	n := max(4, (keys*5/4+itemsPerWord-1)/itemsPerWord)
	if t.roomy {
		n = max(4, (2<<bits.Len(uint(keys-1)))/itemsPerWord)
	}
	words := make([]atomic.Uint64, n)
	t.dropped = 0
	for i := range old {
		for w := old[i].Load(); w != 0; w >>= itemBits {
			if local := int(w&0xFFF) - 1; local >= 0 {
				e := nameEntry(t.slots[local/namesPerSlot].Load(), local%namesPerSlot)
				indexPlace(words, hashOf(terms.Key{Hi: e[0].Load(), Lo: e[1].Load()}), local, &t.dropped)
			}
		}
	}
	t.index.Store(&words)
	return words
}

func (t *nameTable) full() bool { return t.taken >= nameTableMax }

// takeEntry allocates a free entry, adding a page if necessary. The table must not be full. Pages
// that are being evicted are used only as a last resort.
func (t *nameTable) takeEntry(newSlot func(i int) (uint32, *page, error)) (local int, err error) {
	empty := len(t.meta)
	for i := range t.meta {
		if t.slots[i].Load() == nil {
			empty = min(empty, i)
		} else if t.meta[i].leaving || t.meta[i].taken == namesPerSlot {
			continue
		} else if local, ok := t.takeFrom(i); ok {
			return local, nil
		}
	}
	for i := 0; empty == nameTableSlots && i < len(t.meta); i++ {
		if local, ok := t.takeFrom(i); ok {
			t.meta[i].leaving = false
			return local, nil
		}
	}
	slot, mem, err := newSlot(empty)
	if err != nil {
		return 0, err
	}
	t.addSlot(empty, slot, mem)
	local, _ = t.takeFrom(empty)
	return local, nil
}

func (t *nameTable) addSlot(i int, slot uint32, mem *page) {
	for len(t.meta) <= i {
		t.meta = append(t.meta, nameSlotMeta{})
	}
	t.meta[i] = nameSlotMeta{slot: slot}
	if t.marks != nil {
		t.marks[i] = nil
	}
	t.slots[i].Store(mem)
}

func (t *nameTable) takeFrom(i int) (local int, ok bool) {
	for j, b := range t.meta[i].bits {
		if b == ^uint64(0) {
			continue
		}
		local = i*namesPerSlot + j*64 + bits.TrailingZeros64(^b)
		if local >= nameTableMax {
			return 0, false
		}
		t.mark(local)
		return local, true
	}
	return 0, false
}

func (t *nameTable) mark(local int) {
	m := &t.meta[local/namesPerSlot]
	j := local % namesPerSlot
	m.bits[j/64] |= 1 << (j % 64)
	if t.vacant != nil {
		t.vacant[local/namesPerSlot] = span{}
	}
	m.taken++
	t.taken++
}

// settle reclaims the freed entries and pages that have no readers left.
func (t *nameTable) settle(guard *Guard, give func(slot uint32)) {
	for len(t.limbo) > 0 && guard.passed(t.limbo[0].stamp) {
		local := int(t.limbo[0].local)
		t.limbo = t.limbo[1:]
		i, j := local/namesPerSlot, local%namesPerSlot
		m := &t.meta[i]
		m.bits[j/64] &^= 1 << (j % 64)
		m.taken--
		t.taken--
		if m.taken == 0 {
			t.slots[i].Store(nil)
			give(m.slot)
		}
	}
}

func (t *nameTable) bytes() int64 {
	n := int64(len(*t.index.Load()))*8 + int64(cap(t.meta))*24 + int64(len(t.vacant))*16 + nameTableSlots*8 + 128
	if t.marks != nil {
		n += nameTableSlots * 8
		for _, m := range t.marks {
			if m != nil {
				n += namesPerSlot / 2
			}
		}
	}
	return n
}
