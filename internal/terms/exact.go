package terms

import (
	"crypto/rand"
	"encoding/binary"
	"sync/atomic"
	"time"
)

// SwitchOverlap is the period after a space switches between exact and ordinary mode during which
// request IDs are looked up both in the stores and in the owner's cache. A retried request may have
// been first sent before the switch.
const SwitchOverlap = time.Minute

// Overlaps reports whether the space switched between exact and ordinary mode less than
// SwitchOverlap ago.
func (s *Space) Overlaps() bool {
	return s.SwitchedMS != 0 && time.Now().UnixMilli() < s.SwitchedMS+SwitchOverlap.Milliseconds()
}

// RequestsSinceMS returns the time (Unix ms) since which deduplication is unaffected by the space's
// last switch between exact and ordinary mode. While SwitchOverlap lasts, that is the time of the
// switch. Afterward it is the end of that period, because nodes learn of a switch with a delay.
func (s *Space) RequestsSinceMS() uint64 {
	if s.SwitchedMS == 0 || s.Overlaps() {
		return uint64(s.SwitchedMS)
	}
	return uint64(s.SwitchedMS + SwitchOverlap.Milliseconds())
}

// generatedMark is the first byte of every generated request ID. These IDs also have 0 in the UUID
// version field.
const generatedMark = 0xe5

// IDSource generates request IDs for calls to exact spaces when the caller supplies no ID. Each ID
// consists of a marker and 116 random bits, of which the last 64 are incremented per ID.
type IDSource struct {
	prefix [16]byte
	count  atomic.Uint64
}

// NewIDSource returns a source whose IDs differ from those of all others.
func NewIDSource() *IDSource {
	s := &IDSource{}
	_, _ = rand.Read(s.prefix[:]) // never fails
	s.prefix[0], s.prefix[6] = generatedMark, s.prefix[6]&0x0f
	return s
}

// Next returns a new ID.
func (s *IDSource) Next() [16]byte {
	id := s.prefix
	binary.BigEndian.PutUint64(id[8:], binary.BigEndian.Uint64(id[8:])+s.count.Add(1))
	return id
}

// Generated reports whether an ID comes from an IDSource, and so was first used in an exact space.
func Generated(id *[16]byte) bool { return id[0] == generatedMark && id[6]>>4 == 0 }
