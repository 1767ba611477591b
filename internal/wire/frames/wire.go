package frames

import (
	"encoding/binary"
	"math/bits"
)

const (
	wireVarint = 0
	wireBytes  = 2
)

func appendTag(b []byte, field, wire int) []byte { return append(b, byte(field<<3|wire)) }

func appendUint(b []byte, field int, v uint64) []byte {
	if v == 0 {
		return b
	}
	return binary.AppendUvarint(appendTag(b, field, wireVarint), v)
}

func appendString[S string | []byte](b []byte, field int, s S) []byte {
	b = binary.AppendUvarint(appendTag(b, field, wireBytes), uint64(len(s)))
	return append(b, s...)
}

func appendPacked[N uint32 | uint64](b []byte, field int, vs []N) []byte {
	if len(vs) == 0 {
		return b
	}
	size := 0
	for _, v := range vs {
		size += varintLen(uint64(v))
	}
	b = binary.AppendUvarint(appendTag(b, field, wireBytes), uint64(size))
	for _, v := range vs {
		b = binary.AppendUvarint(b, uint64(v))
	}
	return b
}

func varintLen(v uint64) int { return (bits.Len64(v|1) + 6) / 7 }

// fields iterates over a message's fields. It stops, with ok false, at malformed input or an
// unsupported wire type.
type fields struct {
	rest  []byte
	ok    bool
	field int
	wire  int
	num   uint64 // value of a varint field
	bytes []byte // content of a length-delimited field
}

// next advances to the next field. It returns false at the end of the message, or on an error,
// which also clears ok.
func (f *fields) next() bool {
	if len(f.rest) == 0 {
		return false
	}
	tag := f.rest[0]
	f.field, f.wire, f.rest = int(tag>>3), int(tag&7), f.rest[1:]
	if tag >= 0x80 || f.field == 0 || f.wire != wireVarint && f.wire != wireBytes {
		f.ok = false
		return false
	}
	v, n := binary.Uvarint(f.rest)
	if n <= 0 {
		f.ok = false
		return false
	}
	f.rest = f.rest[n:]
	if f.wire == wireVarint {
		f.num = v
		return true
	}
	if v > uint64(len(f.rest)) {
		f.ok = false
		return false
	}
	f.bytes, f.rest = f.rest[:v:v], f.rest[v:]
	return true
}

// packed decodes a packed repeated field into vs, allocating at most once. It returns false if the
// field occurs twice, so that the generated codec handles the message.
func packed[N uint32 | uint64](vs []N, b []byte) ([]N, bool) {
	if len(vs) > 0 {
		return vs, false
	}
	n := 0
	for _, c := range b {
		if c < 0x80 {
			n++
		}
	}
	if cap(vs) < n {
		vs = make([]N, 0, n)
	}
	for len(b) > 0 {
		v, n := binary.Uvarint(b)
		if n <= 0 || uint64(N(v)) != v {
			return vs, false
		}
		vs = append(vs, N(v))
		b = b[n:]
	}
	return vs, true
}
