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

// IDSource generates a node's request IDs for callers that supply none. It is used for exact spaces, in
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
	s.prefix[6] &= 0x0f // UUID version 0 marks the IDs as Counted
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
// one that they have evicted. IDSource marks such IDs with UUID version 0. Version 8 counts too, because
// stored Raft logs have such IDs, and must replay with the same result.
func Counted(id *[16]byte) bool {
	version := id[6] >> 4
	return Generated(id) && (version == 0 || version == 8)
}

// SaltBits are the bits of the salt in the last 8 bytes of a salted ID.
const SaltBits = 0xffffff << 16

// Salted reports whether a request ID has the form that SDKs generate, with a run R below 2^23, a salt S
// and a count C:
//
//	e55e951d-007a-9SSS-RRRR-RRSSSSSSCCCC
//
// Apart from its salt, it counts up like a Counted ID. Copies of a process that start from one memory
// snapshot have the same run and count, so the salt is drawn from the kernel at the time of the call.
// A client could not notice a shared ID instead: a node that repeats its call to the stores also
// answers a first attempt as replayed, and taking a new ID then would skip a number.
func Salted(id *[16]byte) bool { return Generated(id) && id[6]>>4 == 9 && id[8]>>7 == 0 }

// SaltedID composes a salted ID. It ignores the bits of run and salt that do not fit.
func SaltedID(run uint32, salt uint64, count uint16) (id [16]byte) {
	copy(id[:], generatedPrefix)
	binary.BigEndian.PutUint16(id[6:], 0x9000|uint16(salt&0xfff))
	binary.BigEndian.PutUint64(id[8:], uint64(run&0x7fffff)<<40|salt&SaltBits|uint64(count))
	return id
}

// SameRun reports whether two salted IDs have the same run.
func SameRun(a, b [16]byte) bool { return [3]byte(a[8:]) == [3]byte(b[8:]) }
