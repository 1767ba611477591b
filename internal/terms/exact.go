package terms

import (
	"crypto/rand"
	"encoding/binary"
	"sync/atomic"
	"time"
)

// SwitchOverlap is the transition period after a space's exact mode is turned on or off. During
// this period, both the stores and the AllocSvr check for duplicate request IDs, because a client
// may retry a request that it first sent in the other mode.
const SwitchOverlap = time.Minute

// Overlaps reports whether the space's exact mode was toggled within the last SwitchOverlap.
func (s *Space) Overlaps() bool {
	return s.SwitchedMS != 0 && time.Now().UnixMilli() < s.SwitchedMS+SwitchOverlap.Milliseconds()
}

// RequestsSinceMS returns the Unix time in ms before which request IDs may have been forgotten,
// because exact mode was turned on or off. Nodes may learn of the change late. So once
// SwitchOverlap has passed, the result is the time of the change plus SwitchOverlap.
func (s *Space) RequestsSinceMS() uint64 {
	if s.SwitchedMS == 0 || s.Overlaps() {
		return uint64(s.SwitchedMS)
	}
	return uint64(s.SwitchedMS + SwitchOverlap.Milliseconds())
}

// generatedMark is the first byte of every request ID that an IDSource generates.
const generatedMark = 0xe5

// IDSource generates request IDs for calls that have none, in spaces that use exact mode. The first
// ID is random except for 12 fixed marker bits. Each later ID adds one to the last 64 bits.
type IDSource struct {
	prefix [16]byte
	count  atomic.Uint64
}

// NewIDSource returns a source whose IDs differ from those of all others.
func NewIDSource() *IDSource {
	s := &IDSource{}
	_, _ = rand.Read(s.prefix[:])
	s.prefix[0], s.prefix[6] = generatedMark, s.prefix[6]&0x0f
	return s
}

// Next returns a new ID.
func (s *IDSource) Next() [16]byte {
	id := s.prefix
	binary.BigEndian.PutUint64(id[8:], binary.BigEndian.Uint64(id[8:])+s.count.Add(1))
	return id
}

// Generated reports whether a request ID came from an IDSource rather than from the caller.
func Generated(id *[16]byte) bool { return id[0] == generatedMark && id[6]>>4 == 0 }
