package pack

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// Error says why bytes could not be read: they are damaged, or of a newer program.
type Error struct {
	// What was being read, and the offset in bytes at which it went wrong.
	What    string
	Offset  int
	Problem string
}

func (e *Error) Error() string {
	return fmt.Sprintf("decode %s: byte %d: %s", e.What, e.Offset, e.Problem)
}

// Reader reads fields. It keeps the first error, and after that every field is zero: so
// whoever reads looks at the end only. Each field is named, for the error.
type Reader struct {
	what string
	b    []byte
	off  int
	err  *Error
}

// NewReader reads b, which is to be a so-called what.
func NewReader(what string, b []byte) *Reader { return &Reader{what: what, b: b} }

// Fail says that what was read last makes no sense.
func (r *Reader) Fail(format string, args ...any) { r.FailAt(r.off, format, args...) }

// FailAt is Fail with the place of the mistake.
func (r *Reader) FailAt(offset int, format string, args ...any) {
	if r.err == nil {
		r.err = &Error{What: r.what, Offset: offset, Problem: fmt.Sprintf(format, args...)}
	}
}

// Bad tells whether anything failed.
func (r *Reader) Bad() bool { return r.err != nil }

// Offset is how many bytes were read.
func (r *Reader) Offset() int { return r.off }

// End answers the first error, and refuses bytes that are left; the error is an *Error.
func (r *Reader) End() error {
	if r.off != len(r.b) {
		r.Fail("%d bytes too many", len(r.b)-r.off)
	}
	if r.err != nil {
		return r.err
	}
	return nil
}

// Format reads the first byte, and refuses what this program does not know.
func (r *Reader) Format(oldest, newest byte) byte {
	v := r.Byte("format version")
	if v >= oldest && v <= newest {
		return v
	}
	known := fmt.Sprint(newest)
	if oldest != newest {
		known = fmt.Sprintf("%d to %d", oldest, newest)
	}
	r.FailAt(0, "format version %d, this binary reads %s", v, known)
	return 0
}

// Byte reads one byte.
func (r *Reader) Byte(field string) byte {
	if r.err != nil || r.off >= len(r.b) {
		r.Fail("%s: input ends", field)
		return 0
	}
	r.off++
	return r.b[r.off-1]
}

// Bool reads what Bool wrote.
func (r *Reader) Bool(field string) bool {
	v := r.Byte(field)
	if v > 1 {
		r.Fail("%s: %d is not a bool", field, v)
	}
	return v == 1
}

// Uvarint reads what Uvarint wrote.
func (r *Reader) Uvarint(field string) uint64 {
	if r.err != nil {
		return 0
	}
	v, n := binary.Uvarint(r.b[r.off:])
	if n <= 0 {
		r.Fail("%s: not a number", field)
		return 0
	}
	r.off += n
	return v
}

// Varint reads a number that may be negative.
func (r *Reader) Varint(field string) int64 {
	v := r.Uvarint(field) // its sign is the last bit, as binary.AppendVarint writes it
	return int64(v>>1) ^ -int64(v&1)
}

// Limited reads a number that must not be above most.
func (r *Reader) Limited(field string, most uint64) uint64 {
	v := r.Uvarint(field)
	if v > most {
		r.Fail("%s: %d is over %d", field, v, most)
		return 0
	}
	return v
}

// Uint32 reads a number of 32 bits.
func (r *Reader) Uint32(field string) uint32 { return uint32(r.Limited(field, math.MaxUint32)) }

// Fixed64 reads eight bytes, the highest first.
func (r *Reader) Fixed64(field string) uint64 {
	if r.err != nil || len(r.b)-r.off < 8 {
		r.Fail("%s: input ends", field)
		return 0
	}
	r.off += 8
	return binary.BigEndian.Uint64(r.b[r.off-8:])
}

// Count reads how many items follow, each of at least bytesMin bytes, so that a damaged
// count cannot make the caller allocate more than the input is worth.
func (r *Reader) Count(field string, bytesMin int) int {
	v := r.Uvarint(field)
	if r.err == nil && v > uint64((len(r.b)-r.off)/bytesMin) {
		r.Fail("%s: %d items do not fit in %d bytes", field, v, len(r.b)-r.off)
	}
	if r.err != nil {
		return 0
	}
	return int(v)
}

// Bytes reads what Bytes wrote. They are a part of the input.
func (r *Reader) Bytes(field string) []byte { return r.take(r.Count(field, 1)) }

// Text reads one text.
func (r *Reader) Text(field string) string { return string(r.Bytes(field)) }

// Copy fills to.
func (r *Reader) Copy(field string, to []byte) {
	if r.err != nil || len(r.b)-r.off < len(to) {
		r.Fail("%s: input ends", field)
		return
	}
	copy(to, r.take(len(to)))
}

func (r *Reader) take(n int) []byte {
	r.off += n
	return r.b[r.off-n : r.off]
}

// SpaceID reads the id of a space.
func (r *Reader) SpaceID() terms.SpaceID { return terms.SpaceID(r.Limited("space", math.MaxUint16)) }

// Items reads n of something; none is nil.
func Items[T any](r *Reader, n int, read func() T) []T {
	if n == 0 {
		return nil
	}
	out := make([]T, 0, n)
	for range n {
		out = append(out, read())
		if r.err != nil {
			return nil
		}
	}
	return out
}
