package terms

import (
	"crypto/rand"
	"encoding/binary"
	"sync/atomic"
	"time"
)

// SwitchOverlap is how long after a switch of its space a request ID is looked up both in
// the stores and in the owner's cache, because its first attempt may have come before the switch.
const SwitchOverlap = time.Minute

// Overlaps reports whether the space was switched less than SwitchOverlap ago.
func (s *Space) Overlaps() bool {
	return s.SwitchedMS != 0 && time.Now().UnixMilli() < s.SwitchedMS+SwitchOverlap.Milliseconds()
}

// RequestsSinceMS is the time (Unix ms) from which a switch cannot have hidden a request ID.
// Nodes learn of a switch with a delay, so after the overlap that is the overlap's end.
func (s *Space) RequestsSinceMS() uint64 {
	if s.SwitchedMS == 0 || s.Overlaps() {
		return uint64(s.SwitchedMS)
	}
	return uint64(s.SwitchedMS + SwitchOverlap.Milliseconds())
}

// generatedMark is the first byte of every generated request ID. These IDs also have 0 in the UUID
// version field.
const generatedMark = 0xe5

// IDSource generates request IDs for calls to exact spaces that have none. Each ID consists of a
// marker and 116 random bits, of which the last 64 are incremented per ID.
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
