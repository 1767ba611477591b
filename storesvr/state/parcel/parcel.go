// Package parcel encodes the counters of a section for a handover. A parcel is a list of parts, each
// of which can be decoded alone. storesvr/state/parcels.go describes how it travels.
//
// A part is a format byte, the number of counters (2 bytes, little-endian), the counters, and a
// CRC-32C of all that. A counter is a byte of flags, the space if it changes, the key unless it is
// the next uid, the last issued number, and how many reserved numbers follow it unless the bound is
// that of the previous counter. The length of a gap may follow.
package parcel

import (
	"encoding/binary"
	"errors"
	"hash/crc32"

	"github.com/seqsvr/seqsvr/internal/pack"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// LoadPercent is how full an arena may become before further parts are spilled.
const LoadPercent = 90

const (
	// PartKeys is the maximum number of counters in a part.
	PartKeys = 4096
	// PartBytesMax is the maximum size of a part.
	PartBytesMax = headBytes + PartKeys*counterBytesMax + sumBytes

	format          = 1
	headBytes       = 1 + 2
	sumBytes        = 4
	counterBytesMax = 1 + 3 + 16 + 9 + 9 // A counter with a gap has few reserved numbers, and is no larger.
)

const (
	flagClosed = 1 << iota
	flagRecorded
	flagNewSpace
	flagHashed
	flagNextUID
	flagSameBound
	flagGap
	flagsEnd
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Counter is the state of one key in an AllocSvr's memory.
type Counter struct {
	Key terms.Key
	// Cur is the last issued number, and Bound the last reserved one, which is not 0.
	Cur, Bound terms.Seq
	// GapFrom, if not 0, is the start of a gap that ends at Cur. The key's next number must report it.
	GapFrom terms.Seq
	// Closed means that the key was being released. The stores may have ended its reservation, so it
	// must issue nothing, and be released again.
	Closed bool
	// Recorded means that the stores probably know Cur. It only saves writing that number again.
	Recorded bool
}

// Builder builds a parcel. The zero value is empty.
type Builder struct {
	parts []string
	part  []byte
	keys  uint16
	last  Counter
}

// Add appends a counter.
func (b *Builder) Add(c Counter) {
	if b.keys == 0 {
		b.part, b.last = append(b.part[:0], format, 0, 0), Counter{}
	}
	at := len(b.part)
	b.part = append(b.part, 0)
	var flags byte
	if c.Closed {
		flags |= flagClosed
	}
	if c.Recorded {
		flags |= flagRecorded
	}
	if c.Key.Space != b.last.Key.Space {
		flags |= flagNewSpace
		b.part = pack.Uvarint(b.part, c.Key.Space)
	}
	switch {
	case c.Key.Lo != 0:
		flags |= flagHashed
		b.part = binary.BigEndian.AppendUint64(b.part, c.Key.Hi)
		b.part = binary.BigEndian.AppendUint64(b.part, c.Key.Lo)
	case c.Key.Hi == b.last.Key.Hi+1:
		flags |= flagNextUID
	default:
		b.part = pack.Uvarint(b.part, c.Key.Hi)
	}
	b.part = pack.Uvarint(b.part, c.Cur)
	if c.Bound == b.last.Bound {
		flags |= flagSameBound
	} else {
		b.part = pack.Uvarint(b.part, c.Bound-c.Cur)
	}
	if c.GapFrom != 0 {
		flags |= flagGap
		b.part = pack.Uvarint(b.part, c.Cur-c.GapFrom)
	}
	b.part[at], b.last = flags, c
	b.keys++
	if b.keys == PartKeys {
		b.endPart()
	}
}

func (b *Builder) endPart() {
	binary.LittleEndian.PutUint16(b.part[1:], b.keys)
	b.part = binary.LittleEndian.AppendUint32(b.part, crc32.Checksum(b.part, castagnoli))
	b.parts, b.keys = append(b.parts, string(b.part)), 0
}

// Parts ends the parcel and returns it. It is nil if no counter was added.
func (b *Builder) Parts() []string {
	if b.keys > 0 {
		b.endPart()
	}
	return b.parts
}

// Keys returns the number of counters in the given parts, without decoding them. The empty string is
// a part without counters.
func Keys(parts ...string) (n uint64) {
	for _, part := range parts {
		if len(part) >= headBytes {
			n += uint64(part[1]) | uint64(part[2])<<8
		}
	}
	return n
}

// Weight returns how many ordinary operations an operation with the given number of packed bytes
// counts as. A full batch thus carries about half a megabyte.
func Weight(bytes int) int { return 1 + bytes/128 }

// Decode appends the counters of a part to dst.
func Decode(dst []Counter, part string) ([]Counter, error) {
	if part == "" {
		return dst, nil
	}
	b := []byte(part)
	end := len(b) - sumBytes
	if end < headBytes || crc32.Checksum(b[:end], castagnoli) != binary.LittleEndian.Uint32(b[end:]) {
		return dst, errors.New("decode parcel: the checksum does not match")
	}
	r := pack.NewReader("parcel", b[:end])
	r.Format(format, format)
	r.Copy("count", make([]byte, 2))
	all := dst
	var last Counter
	for range Keys(part) {
		last = readCounter(r, last)
		all = append(all, last)
	}
	if err := r.End(); err != nil {
		return dst, err
	}
	return all, nil
}

func readCounter(r *pack.Reader, last Counter) Counter {
	flags := r.Byte("flags")
	if flags >= flagsEnd {
		r.Fail("unknown flags %#x", flags)
	}
	c := Counter{Key: terms.Key{Space: last.Key.Space}, Closed: flags&flagClosed != 0, Recorded: flags&flagRecorded != 0}
	if flags&flagNewSpace != 0 {
		c.Key.Space = r.SpaceID()
	}
	switch {
	case flags&flagHashed != 0:
		c.Key.Hi = r.Fixed64("key")
		c.Key.Lo = r.Fixed64("key")
	case flags&flagNextUID != 0:
		c.Key.Hi = last.Key.Hi + 1
	default:
		c.Key.Hi = r.Uvarint("uid")
	}
	c.Cur = terms.Seq(r.Limited("counter", uint64(terms.MaxSeq)))
	c.Bound = last.Bound
	if flags&flagSameBound == 0 {
		c.Bound = c.Cur + terms.Seq(r.Limited("reserved numbers", uint64(terms.MaxSeq-c.Cur)))
	}
	if flags&flagGap != 0 {
		c.GapFrom = c.Cur - terms.Seq(r.Limited("gap", uint64(c.Cur)))
		if c.GapFrom == 0 {
			r.Fail("key %v has a gap from 0", c.Key)
		}
	}
	if c.Bound == 0 || c.Bound < c.Cur {
		r.Fail("key %v has no reservation", c.Key)
	}
	return c
}
