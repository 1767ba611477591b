package requestid

import (
	"crypto/sha256"
	"encoding/binary"
	"sync/atomic"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// ID is a request ID, such as the UUID of a client's message.
type ID [16]byte

// Digest identifies a key and a request ID by the first 112 bits of their SHA-256 hash.
type Digest struct {
	A uint64
	B uint64 // only 48 bits of the hash are stored in this word
}

const lowBits48 = 1<<48 - 1

func digestOf(k terms.Key, id ID) Digest {
	var b [34]byte
	binary.BigEndian.PutUint16(b[0:], uint16(k.Space))
	binary.BigEndian.PutUint64(b[2:], k.Hi)
	binary.BigEndian.PutUint64(b[10:], k.Lo)
	copy(b[18:], id[:])
	sum := sha256.Sum256(b[:])
	return Digest{A: binary.BigEndian.Uint64(sum[0:]), B: binary.BigEndian.Uint64(sum[8:]) >> 16}
}

// Entry is one cache record. It holds the numbers that a request received, and the request's time
// in Unix ms.
type Entry struct {
	Digest
	First terms.Seq
	Count uint32 // must be below 2^31, because the top bit is stored as a flag
	At    uint64
	// AfterGap is set if the numbers were the first after a gap. A retry must report the gap too,
	// because the first response may have been lost.
	AfterGap bool
	// Space is the key's space.
	Space terms.SpaceID
}

// afterGapBit, the top bit of a stored count, marks the first numbers after a gap.
const afterGapBit = 1 << 31

func countWord(n uint32, afterGap bool) uint32 {
	if afterGap {
		n |= afterGapBit
	}
	return n
}

func (e Entry) countWord() uint32 { return countWord(e.Count, e.AfterGap) }

// A page has a 4-word header, followed by records of 4 words each:
//
//	header 0: [checksum:32][1:32], or 0 if unused    1: base time in Unix ms
//	       2: cache-wide page serial number          3: key space ID
//	record 0: Digest.A                               1: [checksum:16][Digest.B:48]
//	       2: first number                           3: [ms since base:32][after a gap:1][count:31]
//
// A record's word 1 is written last, and is 0 if there is no record.
const (
	headWords   = 4
	entryWords  = 4
	pageEntries = (arena.PageWords - headWords) / entryWords
	deltaMax    = 1<<32 - 1
)

type (
	pageMem  = [arena.PageWords]atomic.Uint64
	entryMem = [entryWords]atomic.Uint64
)

func entryAt(p *pageMem, i int) *entryMem { return (*entryMem)(p[headWords+i*entryWords:]) }

// The checksum is a multiply-shift hash, as in package arena. It detects every single flipped bit.
const (
	mulA     uint64 = 0x9E3779B97F4A7C15
	mulB     uint64 = 0xC2B2AE3D27D4EB4F
	mulFirst uint64 = 0x165667B19E3779F9
	mulMeta  uint64 = 0xD6E8FEB86659FD93
	mulPage  uint64 = 0xA0761D6478BD642F
)

func pageSalt(s terms.Section, base, serial uint64, space terms.SpaceID) uint64 {
	return (uint64(s)*mulPage+base)*mulPage + serial*mulB + uint64(space)*mulMeta
}

func checkEntry(a, b, first, meta, salt uint64) uint64 {
	c := (a*mulA + b*mulB + first*mulFirst + meta*mulMeta + salt*mulPage) >> 48
	if c == 0 {
		c = 1
	}
	return c
}

func checkHead(salt uint64) uint64 { return (salt*mulA)>>32<<32 | 1 }

func writeHead(p *pageMem, s terms.Section, base, serial uint64, space terms.SpaceID) (salt uint64) {
	salt = pageSalt(s, base, serial, space)
	p[1].Store(base)
	p[2].Store(serial)
	p[3].Store(uint64(space))
	p[0].Store(checkHead(salt))
	return salt
}

// readHead decodes a page header. used is false if the header was never completely written.
func readHead(p *pageMem, s terms.Section) (base, serial, salt uint64, space terms.SpaceID, used, ok bool) {
	head := p[0].Load()
	if head == 0 {
		return 0, 0, 0, 0, false, true
	}
	base, serial = p[1].Load(), p[2].Load()
	space = terms.SpaceID(p[3].Load())
	salt = pageSalt(s, base, serial, space)
	return base, serial, salt, space, true, head == checkHead(salt) && uint64(space) == p[3].Load()
}

func writeEntry(w *entryMem, d Digest, first terms.Seq, delta, count uint32, salt uint64) {
	meta := uint64(delta)<<32 | uint64(count)
	w[0].Store(d.A)
	w[2].Store(uint64(first))
	w[3].Store(meta)
	w[1].Store(checkEntry(d.A, d.B, uint64(first), meta, salt)<<48 | d.B)
}

func readEntry(w *entryMem, base, salt uint64) (e Entry, used, ok bool) {
	b := w[1].Load()
	if b == 0 {
		return Entry{}, false, true
	}
	meta := w[3].Load()
	e = Entry{
		Digest: Digest{A: w[0].Load(), B: b & lowBits48},
		First:  terms.Seq(w[2].Load()), Count: uint32(meta) &^ afterGapBit, At: base + meta>>32,
		AfterGap: meta&afterGapBit != 0,
	}
	good := e.First != 0 && e.First <= terms.MaxSeq && e.Count != 0
	return e, true, good && b>>48 == checkEntry(e.A, e.B, uint64(e.First), meta, salt)
}

// index maps digests to record locations. It is an open-addressing hash table that is at most 7/8
// full. Records are added and removed constantly, so removal shifts entries back instead of leaving
// tombstones.
type index struct {
	slots []uint32 // A slot is 0 if empty, or a 27-bit record location (plus 1) and 5 hash bits.
	live  int
}

// location identifies a record by its page number and its index within that page.
type location uint32

const (
	locationShift = 7
	// Each index slot has a tag, the low bits of the digest. Comparing tags first lets most probes
	// skip reading the record, which would be a cache miss.
	tagBits = 5
	tagMask = 1<<tagBits - 1
	// indexPagesMax is the maximum cache capacity, in pages. It is 3/4 of what the hash index can
	// address, because concurrent writers can briefly exceed the capacity.
	indexPagesMax = 1 << (32 - tagBits - locationShift) * 3 / 4
)

func slotOf(a uint64, p location) uint32 { return uint32(p+1)<<tagBits | uint32(a&tagMask) }

func locationIn(slot uint32) location { return location(slot>>tagBits - 1) }

func locationOf(ord, entry int) location { return location(ord<<locationShift | entry) }

func (p location) split() (ord, entry int) {
	return int(p >> locationShift), int(p & (1<<locationShift - 1))
}

func (x *index) home(a uint64) int { return int(a >> 32 * uint64(len(x.slots)) >> 32) }

// after returns the slot that follows slot i.
func (x *index) after(i int) int {
	if i+1 == len(x.slots) {
		return 0
	}
	return i + 1
}

// find looks up a hash and returns the first location that the callback accepts.
func (x *index) find(a uint64, is func(location) bool) (location, bool) {
	if x.live == 0 {
		return 0, false
	}
	for i := x.home(a); ; i = x.after(i) {
		s := x.slots[i]
		if s == 0 {
			return 0, false
		}
		if p := locationIn(s); s&tagMask == uint32(a&tagMask) && is(p) {
			return p, true
		}
	}
}

// put adds a record's location to the index. The digest callback must return the hash (Digest.A) of
// the record at a given location.
func (x *index) put(a uint64, p location, digest func(location) uint64) {
	if (x.live+1)*8 > len(x.slots)*7 {
		x.resize(x.live+1, digest)
	}
	x.set(a, slotOf(a, p))
	x.live++
}

// resize rebuilds the table for n records. n must be at least the current record count.
func (x *index) resize(n int, digest func(location) uint64) {
	old := x.slots
	x.slots = make([]uint32, max(8, n*10/7))
	for _, s := range old {
		if s != 0 {
			x.set(digest(locationIn(s)), s)
		}
	}
}

func (x *index) set(a uint64, s uint32) {
	i := x.home(a)
	for x.slots[i] != 0 {
		i = x.after(i)
	}
	x.slots[i] = s
}

func (x *index) remove(a uint64, p location, digest func(location) uint64) {
	if x.live == 0 {
		return
	}
	n := len(x.slots)
	i := x.home(a)
	for x.slots[i] != slotOf(a, p) {
		if x.slots[i] == 0 {
			return
		}
		i = x.after(i)
	}
	x.live--
	for j := i; ; {
		x.slots[i] = 0
		for {
			j = x.after(j)
			if x.slots[j] == 0 {
				return
			}
			// Move the entry into the empty slot only if a lookup would still find it there.
			h := x.home(digest(locationIn(x.slots[j])))
			if (j-h+n)%n >= (j-i+n)%n {
				break
			}
		}
		x.slots[i] = x.slots[j]
		i = j
	}
}
