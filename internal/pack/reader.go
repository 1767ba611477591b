package pack

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// Error reports that the input could not be decoded, because it is corrupt or was written by a
// newer binary.
type Error struct {
	// What names the value being decoded, and Offset is the byte position of the problem.
	What    string
	Offset  int
	Problem string
	// Newer is set if the input's format version is above those that this binary reads. Input whose
	// checksum matches is then from a newer release.
	Newer bool
}

// IsNewer reports whether err is, or wraps, an Error for a newer format version.
func IsNewer(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Newer
}

func (e *Error) Error() string {
	return fmt.Sprintf("decode %s: byte %d: %s", e.What, e.Offset, e.Problem)
}

// Reader decodes fields in sequence. After the first error every field reads as zero, so the caller
// needs to check only End. The field names appear in error messages.
type Reader struct {
	what string
	b    []byte
	off  int
	err  *Error
}

// NewReader returns a Reader for b. what names the value in error messages.
func NewReader(what string, b []byte) *Reader { return &Reader{what: what, b: b} }

// Fail records a decoding error at the current offset, unless there is one already.
func (r *Reader) Fail(format string, args ...any) { r.FailAt(r.off, format, args...) }

// FailAt records a decoding error at the given offset, unless there is one already.
func (r *Reader) FailAt(offset int, format string, args ...any) {
	if r.err == nil {
		r.err = &Error{What: r.what, Offset: offset, Problem: fmt.Sprintf(format, args...)}
	}
}

// Bad reports whether an error has occurred.
func (r *Reader) Bad() bool { return r.err != nil }

// Offset returns the number of bytes read.
func (r *Reader) Offset() int { return r.off }

// End returns the first error, as an *Error. Trailing bytes are an error too.
func (r *Reader) End() error {
	if r.off != len(r.b) {
		r.Fail("%d bytes too many", len(r.b)-r.off)
	}
	if r.err != nil {
		return r.err
	}
	return nil
}

// Format reads the format version from the first byte, and fails unless it is between oldest and
// newest.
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
	r.err.Newer = v > newest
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

// Bool reads one byte, which must be 0 or 1.
func (r *Reader) Bool(field string) bool {
	v := r.Byte(field)
	if v > 1 {
		r.Fail("%s: %d is not a bool", field, v)
	}
	return v == 1
}

// Uvarint reads an unsigned varint.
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

// Varint reads a signed varint.
func (r *Reader) Varint(field string) int64 {
	v := r.Uvarint(field) // zigzag encoding, as written by binary.AppendVarint
	return int64(v>>1) ^ -int64(v&1)
}

// Limited reads an unsigned varint, and fails if it exceeds most.
func (r *Reader) Limited(field string, most uint64) uint64 {
	v := r.Uvarint(field)
	if v > most {
		r.Fail("%s: %d is over %d", field, v, most)
		return 0
	}
	return v
}

// Uint32 reads an unsigned varint that must fit in 32 bits.
func (r *Reader) Uint32(field string) uint32 { return uint32(r.Limited(field, math.MaxUint32)) }

// Fixed64 reads a big-endian uint64.
func (r *Reader) Fixed64(field string) uint64 {
	if r.err != nil || len(r.b)-r.off < 8 {
		r.Fail("%s: input ends", field)
		return 0
	}
	r.off += 8
	return binary.BigEndian.Uint64(r.b[r.off-8:])
}

// Count reads the item count of a list whose items take at least bytesMin bytes each. It fails if
// they cannot fit in the remaining input, so that a corrupt count cannot cause a huge allocation.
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

// Bytes reads a length-prefixed byte string. The result aliases the input.
func (r *Reader) Bytes(field string) []byte { return r.take(r.Count(field, 1)) }

// Text reads a length-prefixed string.
func (r *Reader) Text(field string) string { return string(r.Bytes(field)) }

// Copy reads exactly len(to) bytes into to.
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

// Items reads n items by calling read. It returns nil if n is 0 or an error occurs.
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
