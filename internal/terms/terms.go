// Package terms has the terms of the system as types, so that a section cannot
// be passed where an epoch is meant. It does no I/O and imports nothing of ours.
package terms

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"
)

type (
	// Seq is a number of a stream. Streams count 1, 2, 3 … MaxSeq; 0 means none yet.
	Seq uint64
	// Epoch is a section's fencing token: it grows by one with each assignment. 0 means never assigned.
	Epoch uint64
	// SessionID names one registered incarnation chain of an AllocSvr. 0 means none.
	SessionID uint64
	// Incarnation counts the processes that have held a session: 1 at registration, plus one with each resume.
	Incarnation uint32
	// BatchSeq numbers the command batches of a session, growing within and across incarnations.
	BatchSeq uint64
	// SpaceID identifies a namespace of keys.
	SpaceID uint16
	// Position is where a key lies in its space: the uid itself up to DenseUIDMax, or a hash of what the key is.
	Position uint64
	// Section is the unit of placement inside a Set.
	Section uint32
)

// MaxSeq is the last number a stream can issue: int64's largest, so that any client language can hold it.
const MaxSeq Seq = 1<<63 - 1

// BlockShift sets how many neighbouring positions share a section: 1<<BlockShift.
const BlockShift = 8

// BlockSize is the number of neighbouring uids in one block, and in one arena page.
const BlockSize = 1 << BlockShift

// NameBytesMax is the longest name accepted, in bytes.
const NameBytesMax = 128

// SectionOf places a position: blocks of BlockSize neighbours striped over the sections.
func SectionOf(p Position, sections uint32) Section {
	return Section((uint64(p) >> BlockShift) % uint64(sections))
}

// Key is the identity of a stream. For a dense uid, Hi is the uid and Lo is 0; for a
// sparse one, Hi is a hash of it and Lo is not 0; for a name, Hi and Lo are the first
// 128 bits of SHA-256(space ‖ 0 ‖ name). Hi is the key's Position in all cases.
type Key struct {
	Space  SpaceID
	Hi, Lo uint64
}

// Position is where the key lies in its space.
func (k Key) Position() Position { return Position(k.Hi) }

// Section places the key among `sections` sections.
func (k Key) Section(sections uint32) Section { return SectionOf(k.Position(), sections) }

// UID is that of a key of a uid space.
func (k Key) UID() uint64 { return k.Hi ^ k.Lo }

func (k Key) String() string {
	if k.Lo == 0 {
		return fmt.Sprintf("%d/%d", k.Space, k.Hi)
	}
	return fmt.Sprintf("%d/%016x%016x", k.Space, k.Hi, k.Lo)
}

// Compare orders keys by space, position, then the rest of the fingerprint.
func (k Key) Compare(o Key) int {
	switch {
	case k.Space != o.Space:
		if k.Space < o.Space {
			return -1
		}
		return 1
	case k.Hi != o.Hi:
		if k.Hi < o.Hi {
			return -1
		}
		return 1
	case k.Lo != o.Lo:
		if k.Lo < o.Lo {
			return -1
		}
		return 1
	}
	return 0
}

// Kind is what a space's keys are.
type Kind uint8

const (
	// KindUID: keys are integers in [0, MaxUID].
	KindUID Kind = 1
	// KindName: keys are UTF-8 strings of 1 to NameBytesMax bytes.
	KindName Kind = 2
)

func (k Kind) String() string {
	switch k {
	case KindUID:
		return "uid"
	case KindName:
		return "name"
	}
	return "kind(" + strconv.Itoa(int(k)) + ")"
}

// ParseKind reads "uid" or "name".
func ParseKind(s string) (Kind, error) {
	switch s {
	case "uid":
		return KindUID, nil
	case "name":
		return KindName, nil
	}
	return 0, fmt.Errorf("space kind %q: want uid or name", s)
}

// Space is a namespace of keys.
type Space struct {
	ID   SpaceID
	Name string
	Kind Kind
	// MaxUID is the largest uid; meaningful for KindUID only.
	MaxUID uint64
	// Unhashed keeps uids above DenseUIDMax at their own position. It is set for
	// spaces created in store format 1, whose sections and ranges depend on that.
	Unhashed bool `since:"2"`
	// Exact: each allocation is committed before it is answered, instead of being served from a reserved range.
	Exact bool `since:"4"`
	// SwitchedMS is when Exact was last changed, in Unix ms; 0 for never. It only grows.
	SwitchedMS int64 `since:"4"`
}

// String is NAME:uid:MAX_UID or NAME:name, as configurations have it.
func (s Space) String() string {
	if s.Kind == KindUID {
		return fmt.Sprintf("%s:uid:%d", s.Name, s.MaxUID)
	}
	return s.Name + ":" + s.Kind.String()
}

// ParseSpace reads NAME:uid[:MAX_UID] or NAME:name. Its ID is 0.
func ParseSpace(text string) (s Space, err error) {
	parts := strings.Split(text, ":")
	if len(parts) < 2 {
		return s, fmt.Errorf("%q: want NAME:uid[:MAX_UID] or NAME:name", text)
	}
	s.Name = parts[0]
	if s.Kind, err = ParseKind(parts[1]); err != nil {
		return s, fmt.Errorf("%q: %w", text, err)
	}
	switch {
	case s.Kind == KindUID && len(parts) == 2:
		s.MaxUID = DefaultMaxUID
	case s.Kind == KindUID && len(parts) == 3:
		if s.MaxUID, err = strconv.ParseUint(parts[2], 10, 64); err != nil {
			return s, fmt.Errorf("%q: %q is not a uid", text, parts[2])
		}
	case len(parts) > 2:
		return s, fmt.Errorf("%q: too many parts", text)
	}
	return s, nil
}

// Declared is the space as a configuration or a command states it.
func (s Space) Declared() Space {
	s.Unhashed = false
	return s.Layout()
}

// Layout is the part of the space that never changes.
func (s Space) Layout() Space {
	s.Exact, s.SwitchedMS = false, 0
	return s
}

// DenseUIDMax is the largest dense uid: up to it they are taken to be given out one after
// the other, and neighbours share a section and memory. Above it are snowflakes and the like,
// which have no neighbours: sparse uids are placed and kept as names are.
const DenseUIDMax = 1<<32 - 1

// DefaultMaxUID is the largest uid of a space that does not say otherwise.
const DefaultMaxUID = DenseUIDMax

// DefaultSpace is that of requests that name none.
const DefaultSpace = "uid"

// DefaultSpaces is what a cluster has when its configuration names none.
func DefaultSpaces() []Space {
	return []Space{
		{ID: 1, Name: DefaultSpace, Kind: KindUID, MaxUID: DefaultMaxUID},
		{ID: 2, Name: "conv", Kind: KindName},
	}
}

// ErrBadKey is wrapped by every refusal of a key; the wrapping says why.
var ErrBadKey = errors.New("invalid key")

// UID makes a key of a uid space, refusing what is outside it.
func (s Space) UID(uid uint64) (Key, error) {
	if s.Kind != KindUID {
		return Key{}, fmt.Errorf("%w: space %q has names, not uids", ErrBadKey, s.Name)
	}
	if uid > s.MaxUID {
		return Key{}, fmt.Errorf("%w: uid %d is outside [0, %d]", ErrBadKey, uid, s.MaxUID)
	}
	if uid <= DenseUIDMax || s.Unhashed {
		return Key{Space: s.ID, Hi: uid}, nil
	}
	// Beyond the positions of dense uids, and not the uid, so that Lo is not 0.
	hi := mix(uid)&^1 | ^uid&1 | (DenseUIDMax + 1)
	return Key{Space: s.ID, Hi: hi, Lo: hi ^ uid}, nil
}

// mix is the end of SplitMix64: each bit of the argument changes half of the result's.
func mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// Has tells whether a key can be one of the space.
func (s Space) Has(k Key) bool {
	if k.Space != s.ID || s.Kind != KindUID {
		return k.Space == s.ID
	}
	own, err := s.UID(k.UID())
	return err == nil && own == k
}

// NameKey makes a key of a name space, refusing empty, over-long and non-UTF-8 names.
func (s Space) NameKey(name string) (Key, error) { return nameKey(s, name) }

// NameKeyOf is NameKey for a name in a buffer, which it does not keep.
func (s Space) NameKeyOf(name []byte) (Key, error) { return nameKey(s, name) }

func nameKey[T string | []byte](s Space, name T) (Key, error) {
	switch {
	case s.Kind != KindName:
		return Key{}, fmt.Errorf("%w: space %q has uids, not names", ErrBadKey, s.Name)
	case len(name) == 0:
		return Key{}, fmt.Errorf("%w: empty name", ErrBadKey)
	case len(name) > NameBytesMax:
		return Key{}, fmt.Errorf("%w: name of %d bytes, at most %d are allowed", ErrBadKey, len(name), NameBytesMax)
	}
	var buf [256]byte
	b := append(buf[:0], s.Name...)
	b = append(b, 0)
	from := len(b)
	b = append(b, name...)
	if !utf8.Valid(b[from:]) {
		return Key{}, fmt.Errorf("%w: name is not valid UTF-8", ErrBadKey)
	}
	sum := sha256.Sum256(b)
	return Key{
		Space: s.ID,
		Hi:    binary.BigEndian.Uint64(sum[0:8]),
		Lo:    binary.BigEndian.Uint64(sum[8:16]),
	}, nil
}

// KeyOfHash is the key of a name by its hash, as a backup has it.
func (s Space) KeyOfHash(h [16]byte) Key {
	return Key{Space: s.ID, Hi: binary.BigEndian.Uint64(h[:8]), Lo: binary.BigEndian.Uint64(h[8:])}
}

// Hash of a name's key; see KeyOfHash.
func (k Key) Hash() (h [16]byte) {
	binary.BigEndian.PutUint64(h[:8], k.Hi)
	binary.BigEndian.PutUint64(h[8:], k.Lo)
	return h
}

// Parse makes a key from its text: a decimal uid, or the name itself, by the kind of the space.
func (s Space) Parse(text string) (Key, error) {
	if s.Kind == KindName {
		return s.NameKey(text)
	}
	uid, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return Key{}, fmt.Errorf("%w: uid %q is not an integer in [0, %d]", ErrBadKey, text, s.MaxUID)
	}
	return s.UID(uid)
}
