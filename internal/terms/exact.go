package terms

import (
	"crypto/rand"
	"encoding/binary"
	"sync/atomic"
	"time"
)

// SwitchOverlap is how long both the stores and the AllocSvr check for duplicate requests after a
// space's Exact setting changes. A client may retry a request that it sent before the change.
const SwitchOverlap = time.Minute

// Overlaps reports whether the space's Exact setting changed recently (within SwitchOverlap).
func (s *Space) Overlaps() bool {
	return s.SwitchedMS != 0 && time.Now().UnixMilli() < s.SwitchedMS+SwitchOverlap.Milliseconds()
}

// RequestsSinceMS returns the Unix time in ms since which retried requests can be detected.
// Changing the space's Exact setting resets this time. When the transition period (SwitchOverlap)
// ends, the time moves to the end of that period, because nodes may have seen the change late.
func (s *Space) RequestsSinceMS() uint64 {
	if s.SwitchedMS == 0 || s.Overlaps() {
		return uint64(s.SwitchedMS)
	}
	return uint64(s.SwitchedMS + SwitchOverlap.Milliseconds())
}

// generatedPrefix is reserved for the request IDs that SDKs and servers generate. Such an ID need only
// outlive its call, so the stores keep it apart from the applications' IDs.
const generatedPrefix = "\xe5\x5e\x95\x1d\x00\x7a"

// IDSource generates request IDs for callers that supply none. It is used for exact spaces, in
// which the stores commit every allocation. The IDs count up from a random start.
type IDSource struct {
	prefix [16]byte
	count  atomic.Uint64
}

// NewIDSource returns a source whose IDs differ from those of all others.
func NewIDSource() *IDSource {
	s := &IDSource{}
	_, _ = rand.Read(s.prefix[:])
	copy(s.prefix[:], generatedPrefix)
	s.prefix[6] &= 0x0f // servers of 0.4.0 recognize a generated ID by this and the first byte
	return s
}

// Next returns a new ID.
func (s *IDSource) Next() [16]byte {
	id := s.prefix
	binary.BigEndian.PutUint64(id[8:], binary.BigEndian.Uint64(id[8:])+s.count.Add(1))
	return id
}

// Generated reports whether a request ID has the prefix of generated IDs.
func Generated(id *[16]byte) bool { return string(id[:len(generatedPrefix)]) == generatedPrefix }

// Counted reports whether a request ID is a generated one that counts up: its client uses the IDs
// that differ from it only in the last two bytes in ascending order. The stores can then recognize
// one that they have evicted. IDSource marks such IDs with UUID version 0, and other SDKs with 8.
func Counted(id *[16]byte) bool {
	version := id[6] >> 4
	return Generated(id) && (version == 0 || version == 8)
}
