package arena

import (
	"math/bits"
	"sync"
	"sync/atomic"

	"github.com/seqsvr/seqsvr/allocsvr/arena/region"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// The file:
//
//	header          whole pages: identity, spaces (header.go); the session's Progress
//	section table   whole pages: two sealed words a section: closed flag and epoch;
//	                since when its records are complete (keys.go)
//	intents         one page (records.go)
//	extents         each one directory page and 256 slots of 4096 bytes
//
// A slot is a page of 256 neighbouring uids, 16 bytes each; 128 names, or sparse uids, of one
// section, 32 bytes each (fingerprint, then cell); or a page of a section's records,
// whose content is its user's affair. The directory entry of a slot says which:
//
//	word 0: page number (uids), or section (names, records)
//	word 1: [check:32][space:16][kind:8][0:8]     0 = free
//
// Word 1 is stored last when a slot is taken and first when it is freed.
const (
	pageBytes      = 4096
	pageWords      = pageBytes / 8
	extentSlots    = 256
	extentBytes    = pageBytes * (1 + extentSlots)
	dirEntryWords  = 2
	cellsPerPage   = terms.BlockSize
	cellWords      = 2
	sectionWords   = 2
	namesPerSlot   = 128
	nameEntryWords = 4
)

type page = [pageWords]atomic.Uint64

func roundUpPage(n int64) int64 { return (n + pageBytes - 1) / pageBytes * pageBytes }

// extent is one growth step of the file.
type extent struct {
	dir   []atomic.Uint64
	slots []atomic.Uint64
}

func extentOf(words []atomic.Uint64) extent {
	return extent{dir: words[:pageWords], slots: words[pageWords:]}
}

func (e extent) slot(i int) *page { return (*page)(e.slots[i*pageWords:]) }

func (e extent) entry(i int) *[dirEntryWords]atomic.Uint64 {
	return (*[dirEntryWords]atomic.Uint64)(e.dir[i*dirEntryWords:])
}

// Kinds of slots beside those of spaces.
const (
	kindRecords    terms.Kind = 3 // belongs to no space
	kindSparseUIDs terms.Kind = 4 // uids that are kept as names are
)

// nameSlotKind is the kind of a slot with keys of a space that have no neighbours.
func nameSlotKind(space terms.Kind) terms.Kind {
	if space == terms.KindUID {
		return kindSparseUIDs
	}
	return space
}

// dirEntry is what a slot holds.
type dirEntry struct {
	kind  terms.Kind // 0: free
	space terms.SpaceID
	no    uint64
}

// ofSpace is the kind of the space whose keys the slot has.
func (d dirEntry) ofSpace() terms.Kind {
	if d.kind == kindSparseUIDs {
		return terms.KindUID
	}
	return d.kind
}

func (d dirEntry) word(slot uint32) uint64 {
	low := uint64(d.space)<<16 | uint64(d.kind)<<8
	return check32(d.no, low, uint64(slot))<<32 | low
}

func readDirEntry(w *[dirEntryWords]atomic.Uint64, slot uint32) (d dirEntry, ok bool) {
	meta := w[1].Load()
	if meta == 0 {
		return dirEntry{}, true
	}
	d = dirEntry{kind: terms.Kind(meta >> 8), space: terms.SpaceID(meta >> 16), no: w[0].Load()}
	return d, terms.KindUID <= d.kind && d.kind <= kindSparseUIDs && d.word(slot) == meta
}

func nameEntry(p *page, i int) *[nameEntryWords]atomic.Uint64 {
	return (*[nameEntryWords]atomic.Uint64)(p[i*nameEntryWords:])
}

func nameCell(e *[nameEntryWords]atomic.Uint64) *[cellWords]atomic.Uint64 {
	return (*[cellWords]atomic.Uint64)(e[2:])
}

// slotPool gives out slots and takes them back. A slot that was given back is
// free in the directory at once, but given out again only after the guard's grace,
// since a reader may still hold a cell in it.
type slotPool struct {
	region   region.Region
	guard    *Guard
	bytesMax int64
	dir      string // of the file
	front    int64  // bytes before the first extent
	counter  *atomic.Uint64

	mu      sync.Mutex
	limit   int64 // bytesMax, or less if the file system is short of space
	extents []extent
	fresh   uint32 // slots from here on were never used and are zero
	free    []uint32
	limbo   []limboSlot // oldest first
	used    int
	records int // of used: pages of records
}

type limboSlot struct {
	slot  uint32
	stamp uint64
}

func (p *slotPool) at(slot uint32) *page {
	return p.extents[slot/extentSlots].slot(int(slot % extentSlots))
}

func (p *slotPool) entry(slot uint32) *[dirEntryWords]atomic.Uint64 {
	return p.extents[slot/extentSlots].entry(int(slot % extentSlots))
}

// take gives out a zeroed slot that the directory says holds d.
func (p *slotPool) take(d dirEntry) (slot uint32, mem *page, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.settleLocked()
	switch n := len(p.free); {
	case n > 0:
		slot, p.free = p.free[n-1], p.free[:n-1]
		mem = p.at(slot)
		for i := range mem {
			mem[i].Store(0)
		}
	default:
		if int(p.fresh) == len(p.extents)*extentSlots {
			if err := p.grow(); err != nil {
				return 0, nil, err
			}
		}
		slot = p.fresh
		p.fresh++
		mem = p.at(slot)
	}
	p.write(slot, d)
	p.count(d, 1)
	return slot, mem, nil
}

func (p *slotPool) count(d dirEntry, n int) {
	p.used += n
	if d.kind == kindRecords {
		p.records += n
	}
}

// write notes in the directory what a zeroed slot holds.
func (p *slotPool) write(slot uint32, d dirEntry) {
	e := p.entry(slot)
	e[0].Store(d.no)
	e[1].Store(d.word(slot))
}

// renew empties a slot in use that nobody is reading, and gives it to another holder.
func (p *slotPool) renew(slot uint32, d dirEntry) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.entry(slot)[1].Store(0)
	mem := p.at(slot)
	for i := range mem {
		mem[i].Store(0)
	}
	p.write(slot, d)
}

func (p *slotPool) settle() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.settleLocked()
}

// settleLocked frees the slots whose grace has passed.
func (p *slotPool) settleLocked() {
	for len(p.limbo) > 0 && p.guard.passed(p.limbo[0].stamp) {
		p.free = append(p.free, p.limbo[0].slot)
		p.limbo = p.limbo[1:]
	}
}

func (p *slotPool) grow() error {
	n := int64(len(p.extents))
	off := p.front + n*extentBytes
	if need := off + extentBytes; need > p.bytesMax {
		return &region.FullError{Path: p.region.Name(), Need: need, Limit: p.bytesMax}
	}
	if err := p.region.Grow(off + extentBytes); err != nil {
		p.limit = off
		return err
	}
	p.extents = append(p.extents, extentOf(p.region.Words(off, extentBytes)))
	p.counter.Store(sealCount(uint32(n+1), wordExtents))
	p.measure()
	return nil
}

// give takes a slot back. It must be unreachable for new readers.
func (p *slotPool) give(slot uint32) {
	stamp := p.guard.stamp()
	p.mu.Lock()
	defer p.mu.Unlock()
	e := p.entry(slot)
	d, _ := readDirEntry(e, slot)
	p.count(d, -1)
	e[1].Store(0)
	e[0].Store(0)
	p.limbo = append(p.limbo, limboSlot{slot, stamp})
}

// Progress is how far the session has come with its store group. It tells an old
// copy: of two that remember it, the arena and the store group, one that is put back
// as it was some time ago knows less than the other has been told.
type Progress struct {
	// BatchSent is the last batch that may have left, BatchAcked the last one that was answered.
	BatchSent, BatchAcked terms.BatchSeq
	// Heartbeat is the last one that may have left.
	Heartbeat uint64
}

// The three words are sealed words, each tied to its place.
var progressWords = [...]int{wordBatchSent, wordBatchAcked, wordHeartbeat}

func progressSalt(word int) uint64 { return uint64(word) * mulHi }

// Note raises what is noted to what p has; 0 changes nothing. Note what is sent before
// it leaves. A word on another session than the present one is too late, and changes nothing.
func (a *Arena) Note(session terms.SessionID, p Progress) {
	defer a.guard.Enter().Exit()
	m := a.mem.Load()
	if m == nil || m.header.session != session {
		return
	}
	for i, n := range [...]uint64{uint64(p.BatchSent), uint64(p.BatchAcked), p.Heartbeat} {
		if n > m.noted(i) {
			m.progress[i].Store(seal(min(n, valueMask), false, progressSalt(progressWords[i])))
		}
	}
}

// Progress is what is noted in the arena in use, or else in the one that Previous verified.
func (a *Arena) Progress() Progress {
	in := a.guard.Enter()
	if m := a.mem.Load(); m != nil {
		defer in.Exit()
		return m.progressNow()
	}
	in.Exit() // not held over the lock
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.verified == nil {
		return Progress{}
	}
	return a.verified.progressNow()
}

func (m *memory) progressNow() Progress {
	return Progress{BatchSent: terms.BatchSeq(m.noted(0)), BatchAcked: terms.BatchSeq(m.noted(1)), Heartbeat: m.noted(2)}
}

func (m *memory) noted(i int) uint64 { return m.progress[i].Load() & valueMask }

// The checks are multiply-shift hashes: sum the inputs, each times its odd
// constant, and keep the top bits. Flipping input bit i adds ±2^i·constant to the
// sum; the constants are such that this moves the kept bits by at least two, for
// every i (TestEverySingleBitMovesTheCheck). So a single flipped bit is always
// noticed, and the value 0 can be given away (folded into 1) to mean "unused".
const (
	mulValue uint64 = 0x9E3779B97F4A7C15
	mulHi    uint64 = 0xC2B2AE3D27D4EB4F
	mulLo    uint64 = 0x165667B19E3779F9
	mulSpace uint64 = 0xD6E8FEB86659FD93
)

// saltOf ties a cell's check to the key, so that a cell found under a wrong key is noticed.
func saltOf(k terms.Key) uint64 {
	return k.Hi*mulHi + k.Lo*mulLo + uint64(k.Space)*mulSpace
}

// check15 is never 0.
func check15(value49, salt uint64) uint64 {
	c := (value49*mulValue + salt) >> 49
	if c == 0 {
		c = 1
	}
	return c
}

// check32 is never 0.
func check32(a, b, salt uint64) uint64 {
	c := (a*mulHi + b*mulLo + salt*mulSpace) >> 32
	if c == 0 {
		c = 1
	}
	return c
}

// A sealed word holds a 48-bit value and a flag: [flag:1][check:15][value:48]. It is
// never 0. The cells' first word and the section table are sealed words.
const (
	valueBits = 48
	valueMask = 1<<valueBits - 1
	flagBit   = 1 << 63
)

func seal(value uint64, flag bool, salt uint64) uint64 {
	value &= valueMask
	if flag {
		return flagBit | check15(value|1<<valueBits, salt)<<valueBits | value
	}
	return check15(value, salt)<<valueBits | value
}

func unseal(w, salt uint64) (value uint64, flag, ok bool) {
	value, flag = w&valueMask, w&flagBit != 0
	return value, flag, seal(value, flag, salt) == w
}

// A pending cell has a note in the making (records.go). It is sealed as if one more
// bit were set that is not stored: takers, who compare with the open check, find it
// out at no cost. Its check differs from the open one by a value that no single
// flipped bit of the word can make up (same test).
const pendingBit = 1 << (valueBits + 1)

func sealPending(value, salt uint64) uint64 {
	value &= valueMask
	return check15(value|pendingBit, salt)<<valueBits | value
}

func isPending(w, salt uint64) bool { return w == sealPending(w, salt) }

// The cells' second word is [parity:1][max:63] with an odd number of ones, so that 0 is not valid.
const maxMask = 1<<63 - 1

// maxUnknown is the word of max 0.
const maxUnknown uint64 = flagBit

func sealMax(m uint64) uint64 {
	m &= maxMask
	return m | uint64(^bits.OnesCount64(m)&1)<<63
}

func maxOK(w uint64) bool { return bits.OnesCount64(w)&1 == 1 }

// A counted word holds a 32-bit number: [check:32][number:32].
func sealCount(n uint32, salt uint64) uint64 { return check32(uint64(n), 0, salt)<<32 | uint64(n) }

func unsealCount(w, salt uint64) (n uint32, ok bool) {
	n = uint32(w)
	return n, sealCount(n, salt) == w
}
