package arena

import (
	"math/bits"
	"sync"
	"sync/atomic"

	"github.com/seqsvr/seqsvr/allocsvr/arena/region"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// The arena file has four parts, each made of whole 4096-byte pages:
//
//	header         cluster, node, session and key spaces (header.go)
//	section table  two checksummed words per section (keys.go)
//	intents        one page of crash recovery entries (records.go)
//	extents        each has one directory page and 256 data pages, called slots
//
// A slot holds one of the following:
//   - 128 keys of one section and space with their counters, 32 bytes each;
//   - request IDs and results of one section, which the arena does not interpret.
//
// The directory page describes each slot in two words:
//
//	word 0: which section, and which of its hash tables, the slot belongs to
//	word 1: [checksum:32][space:16][kind:8][0:8], or 0 if the slot is free
//
// Word 1 is written last when a slot is allocated, and first when it is freed.
const (
	pageBytes      = 4096
	pageWords      = pageBytes / 8
	extentSlots    = 256
	extentBytes    = pageBytes * (1 + extentSlots)
	dirEntryWords  = 2
	cellWords      = 2
	sectionWords   = 2
	namesPerSlot   = 128
	nameEntryWords = 4
)

type page = [pageWords]atomic.Uint64

func roundUpPage(n int64) int64 { return (n + pageBytes - 1) / pageBytes * pageBytes }

// extent is the unit by which the file grows.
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

// A page of names has kind terms.KindName. The remaining page kinds follow.
const (
	kindRecords terms.Kind = 3 // pages of the deduplication cache
	kindUIDs    terms.Kind = 4
)

func nameSlotKind(space terms.Kind) terms.Kind {
	if space == terms.KindUID {
		return kindUIDs
	}
	return space
}

// dirEntry is a decoded directory entry, which describes a slot's content.
type dirEntry struct {
	kind  terms.Kind // 0 if the slot is free
	space terms.SpaceID
	no    uint64
}

func (d dirEntry) spaceKind() terms.Kind {
	if d.kind == kindUIDs {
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
	return d, terms.KindName <= d.kind && d.kind <= kindUIDs && d.word(slot) == meta
}

func nameEntry(p *page, i int) *[nameEntryWords]atomic.Uint64 {
	return (*[nameEntryWords]atomic.Uint64)(p[i*nameEntryWords:])
}

func nameCell(e *[nameEntryWords]atomic.Uint64) *[cellWords]atomic.Uint64 {
	return (*[cellWords]atomic.Uint64)(e[2:])
}

// slotPool allocates and frees 4096-byte slots. A freed slot is marked free in the file
// immediately, but is reused only after all current readers have finished.
type slotPool struct {
	region   region.Region
	guard    *Guard
	bytesMax int64
	dir      string // directory that contains the arena file
	front    int64  // size of the metadata at the start of the file
	counter  *atomic.Uint64

	mu      sync.Mutex
	limit   int64 // the configured maximum size, or less if the file system is short of space
	extents []extent
	fresh   uint32 // index of the first slot that was never used; later slots are zeroed
	free    []uint32
	limbo   []limboSlot // freed slots that may still have readers, oldest first
	used    int
	records int // slots used by the deduplication cache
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

func (p *slotPool) write(slot uint32, d dirEntry) {
	e := p.entry(slot)
	e[0].Store(d.no)
	e[1].Store(d.word(slot))
}

// renew zeroes an allocated slot for a new use. The slot must have no readers.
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

// settleLocked moves the freed slots that have no readers left to the free list.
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

// give frees a slot. The slot must already be unreachable for new readers.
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

// Progress counts the batches and heartbeats that this node has sent to the stores. Comparing it
// with the stores' own counts reveals whether either side was restored from an old copy.
type Progress struct {
	// BatchSent is the sequence number of the last batch that may have been sent to the stores.
	// BatchAcked is that of the last batch that they acknowledged.
	BatchSent, BatchAcked terms.BatchSeq
	// Heartbeat is the last heartbeat that may have been sent.
	Heartbeat uint64
}

var progressWords = [...]int{wordBatchSent, wordBatchAcked, wordHeartbeat}

func progressSalt(word int) uint64 { return uint64(word) * mulHi }

// Note saves p in the arena. Call it before sending a batch or heartbeat to the stores. It never
// lowers a saved count, and does nothing if the arena belongs to another session.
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

// Progress returns the session's stored progress counters. It also works on an arena that was
// verified but is not in use yet.
func (a *Arena) Progress() Progress {
	in := a.guard.Enter()
	if m := a.mem.Load(); m != nil {
		defer in.Exit()
		return m.progressNow()
	}
	in.Exit() // avoid deadlock: other methods wait for readers while they hold a.mu
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.verified == nil {
		return Progress{}
	}
	return a.verified.progressNow()
}

func (m *mapping) progressNow() Progress {
	return Progress{BatchSent: terms.BatchSeq(m.noted(0)), BatchAcked: terms.BatchSeq(m.noted(1)), Heartbeat: m.noted(2)}
}

func (m *mapping) noted(i int) uint64 { return m.progress[i].Load() & valueMask }

// The checksums are multiply-shift hashes: each input is multiplied by an odd constant, and the top
// bits of the sum are kept. A checksum of 0 is stored as 1, so that a zero word can mean "unused".
// To detect every single-bit error despite this, the constants make each bit flip change the
// checksum by at least two.
const (
	mulValue uint64 = 0x9E3779B97F4A7C15
	mulHi    uint64 = 0xC2B2AE3D27D4EB4F
	mulLo    uint64 = 0x165667B19E3779F9
	mulSpace uint64 = 0xD6E8FEB86659FD93
)

// saltOf derives a checksum salt from a key, so that reading another key's counter fails the
// checksum.
func saltOf(k terms.Key) uint64 {
	return k.Hi*mulHi + k.Lo*mulLo + uint64(k.Space)*mulSpace
}

func check15(value49, salt uint64) uint64 {
	c := (value49*mulValue + salt) >> 49
	if c == 0 {
		c = 1
	}
	return c
}

func check32(a, b, salt uint64) uint64 {
	c := (a*mulHi + b*mulLo + salt*mulSpace) >> 32
	if c == 0 {
		c = 1
	}
	return c
}

// The seal function packs a 48-bit value and a flag with their checksum:
// [flag:1][check:15][value:48]. The result is never 0.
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

// pendingBit is mixed into a counter's checksum while an allocation's request ID is being saved.
// Concurrent allocations then see a checksum mismatch, so they need no separate check. No
// single-bit error produces the same mismatch.
const pendingBit = 1 << (valueBits + 1)

func sealPending(value, salt uint64) uint64 {
	value &= valueMask
	return check15(value|pendingBit, salt)<<valueBits | value
}

func isPending(w, salt uint64) bool { return w == sealPending(w, salt) }

// maxMask removes the parity bit (bit 63) from a stored upper bound. Parity is odd, so a valid
// stored bound is never 0.
const maxMask = 1<<63 - 1

// maxUnknown is the stored form of the upper bound 0, which means that the key is not loaded yet.
const maxUnknown uint64 = flagBit

func sealMax(m uint64) uint64 {
	m &= maxMask
	return m | uint64(^bits.OnesCount64(m)&1)<<63
}

func maxOK(w uint64) bool { return bits.OnesCount64(w)&1 == 1 }

// sealCount encodes a 32-bit number with its checksum: [check:32][number:32].
func sealCount(n uint32, salt uint64) uint64 { return check32(uint64(n), 0, salt)<<32 | uint64(n) }

func unsealCount(w, salt uint64) (n uint32, ok bool) {
	n = uint32(w)
	return n, sealCount(n, salt) == w
}
