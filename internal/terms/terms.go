// Package terms defines the system's core concepts as distinct types, so that, for example, a
// section cannot be passed as an epoch. It does no I/O and imports no other package of this module.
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
	// Seq is a sequence number. Each key counts from 1 to MaxSeq, and 0 means that none has been
	// issued.
	Seq uint64
	// Epoch is a section's fencing token: it grows by one with each assignment. 0 means never assigned.
	Epoch uint64
	// SessionID identifies an AllocSvr's registration, which survives process restarts. 0 means
	// none.
	SessionID uint64
	// Incarnation starts at 1, and increases each time a restarted AllocSvr resumes its session.
	Incarnation uint32
	// BatchSeq is the serial number of a write batch that an AllocSvr sends to the stores. A
	// process restart does not reset it.
	BatchSeq uint64
	// SpaceID identifies a namespace of keys.
	SpaceID uint16
	// Position is the number that determines a key's section. A uid up to DenseUIDMax is its own
	// position. Any other key is hashed.
	Position uint64
	// Section identifies a group of keys that are assigned together to one AllocSvr.
	Section uint32
)

// MaxSeq is the last number that a key can issue. It is the largest int64, so that every client
// language can represent it.
const MaxSeq Seq = 1<<63 - 1

// BlockShift is the base-2 logarithm of BlockSize.
const BlockShift = 8

// BlockSize is the number of consecutive uids that share a section.
const BlockSize = 1 << BlockShift

// NameBytesMax is the longest name accepted, in bytes.
const NameBytesMax = 128

// MinClusterVersion is the cluster version of the previous release. A Set never serves below it.
const MinClusterVersion = 11

// These are the limits of the directory. A bootstrap that exceeded them would never finish.
const (
	SpacesMax     = 1 << 10
	LabelBytesMax = 64
)

// IsLabel reports whether a text may name a Set or a space.
func IsLabel(name string) bool {
	const allowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_."
	return name != "" && len(name) <= LabelBytesMax && strings.Trim(name, allowed) == ""
}

// SectionOf returns the section of a position. Blocks of BlockSize positions are assigned to the
// sections round-robin.
func SectionOf(p Position, sections uint32) Section {
	return Section((uint64(p) >> BlockShift) % uint64(sections))
}

// Key identifies one counter. The fields Hi and Lo hold:
//   - for a uid up to DenseUIDMax, the uid and 0;
//   - for a larger uid, its hash and a nonzero value;
//   - for a name, the first 128 bits of SHA-256(space ‖ 0 ‖ name).
type Key struct {
	Space  SpaceID
	Hi, Lo uint64
}

// Position returns the number that determines the key's section.
func (k Key) Position() Position { return Position(k.Hi) }

// Section returns the key's section, given the number of sections.
func (k Key) Section(sections uint32) Section { return SectionOf(k.Position(), sections) }

// UID returns the uid of a key in a uid space.
func (k Key) UID() uint64 { return k.Hi ^ k.Lo }

func (k Key) String() string {
	if k.Lo == 0 {
		return fmt.Sprintf("%d/%d", k.Space, k.Hi)
	}
	return fmt.Sprintf("%d/%016x%016x", k.Space, k.Hi, k.Lo)
}

// Compare orders keys by Space, then Hi, then Lo.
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

// Kind is the type of a space's keys.
type Kind uint8

const (
	// KindUID keys are integers in [0, MaxUID].
	KindUID Kind = 1
	// KindName keys are UTF-8 strings of 1 to NameBytesMax bytes.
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
	// Unhashed turns off the hashing of large uids. It is set for spaces that were created with
	// version 1 of the storage format.
	Unhashed bool `since:"2"`
	// Exact is true if the stores commit each allocation, instead of reserving ranges in advance.
	Exact bool `since:"4"`
	// SwitchedMS is when Exact was last changed, in Unix ms; 0 for never. It only grows.
	SwitchedMS int64 `since:"4"`
	// MaxJump is the most by which one operation may advance a counter, or 0 for no limit.
	MaxJump Seq `since:"6"`
	// Workers are the Snowflake workers that generators may claim from this space.
	Workers Workers `since:"6"`
	// Revision grows with each change of MaxJump, Workers or Dropped.
	Revision uint64 `since:"6"`
	// Dropped is true once an operator has dropped the space. It then has no counters, and issues no
	// numbers. It stays listed, so that its name, its ID and its Redis database are never used again.
	Dropped bool `since:"9"`
}

// String formats the space as in configuration files: NAME:uid:MAX_UID or NAME:name.
func (s Space) String() string {
	if s.Kind == KindUID {
		return fmt.Sprintf("%s:uid:%d", s.Name, s.MaxUID)
	}
	return s.Name + ":" + s.Kind.String()
}

// ExactSuffix ends the declaration of an exact space.
const ExactSuffix = ":exact"

// ParseSpace parses NAME:uid[:MAX_UID] or NAME:name, and an optional ExactSuffix. The returned
// space has ID 0.
func ParseSpace(text string) (s Space, err error) {
	layout, exact := strings.CutSuffix(text, ExactSuffix)
	parts := strings.Split(layout, ":")
	if len(parts) < 2 {
		return s, fmt.Errorf("%q: want NAME:uid[:MAX_UID] or NAME:name, optionally followed by :exact", text)
	}
	s.Exact = exact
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
		return s, fmt.Errorf("%q: too many parts: only \"exact\" may follow NAME:uid[:MAX_UID] or NAME:name", text)
	}
	return s, nil
}

// Declared returns a copy of the space without the fields that the cluster sets at run time. Only
// the ID, name, kind and largest uid remain.
func (s Space) Declared() Space {
	s.Unhashed = false
	return s.Layout()
}

// Layout returns a copy of the space in which the settings that can change later are cleared.
func (s Space) Layout() Space {
	s.Exact, s.SwitchedMS = false, 0
	s.MaxJump, s.Workers, s.Revision = 0, Workers{}, 0
	s.Dropped = false
	return s
}

// DenseUIDMax is the largest uid that is not hashed. Small uids are usually consecutive, so storing
// them in order saves space. Larger uids, such as Snowflake IDs, are hashed.
const DenseUIDMax = 1<<32 - 1

// DefaultMaxUID is the largest uid of a space that does not configure one.
const DefaultMaxUID = DenseUIDMax

// DefaultSpace is the space of requests that do not name one.
const DefaultSpace = "uid"

// GeneratorSpace holds the ID generators' counters, unless a caller names another space.
const GeneratorSpace = "conv"

// DefaultSpaces returns the layout of the spaces uid and conv, both ordinary. The default of the spaces
// setting is DefaultSpaceTexts, in which conv is exact.
func DefaultSpaces() []Space {
	return []Space{
		{ID: 1, Name: DefaultSpace, Kind: KindUID, MaxUID: DefaultMaxUID},
		{ID: 2, Name: GeneratorSpace, Kind: KindName},
	}
}

// ErrBadKey is wrapped by every error for an invalid key.
var ErrBadKey = errors.New("invalid key")

// UID returns the key for a uid, or an error if the uid does not belong to the space.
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
	// Force the hash to be larger than any unhashed uid, and to differ from its own uid. The XOR of
	// the two is then nonzero, which marks the key as hashed.
	hi := mix(uid)&^1 | ^uid&1 | (DenseUIDMax + 1)
	return Key{Space: s.ID, Hi: hi, Lo: hi ^ uid}, nil
}

// mix is the SplitMix64 hash finalizer.
func mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// Has reports whether the key is valid in this space.
func (s Space) Has(k Key) bool {
	if k.Space != s.ID || s.Kind != KindUID {
		return k.Space == s.ID
	}
	own, err := s.UID(k.UID())
	return err == nil && own == k
}

// NameKey returns the key for a name. It rejects names that are empty, too long or not UTF-8.
func (s Space) NameKey(name string) (Key, error) { return nameKey(s, name) }

// NameKeyOf is like NameKey, but takes a byte slice. It does not retain the slice.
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

// KeyOfHash returns the key of a name from the name's hash, which is what backups store.
func (s Space) KeyOfHash(h [16]byte) Key {
	return Key{Space: s.ID, Hi: binary.BigEndian.Uint64(h[:8]), Lo: binary.BigEndian.Uint64(h[8:])}
}

// Hash returns the hash of a name's key. It is the inverse of KeyOfHash.
func (k Key) Hash() (h [16]byte) {
	binary.BigEndian.PutUint64(h[:8], k.Hi)
	binary.BigEndian.PutUint64(h[8:], k.Lo)
	return h
}

// Parse returns the key for a decimal uid or a name, depending on the space's kind.
func (s Space) Parse(text string) (Key, error) {
	if s.Kind == KindName {
		return s.NameKey(text)
	}
	uid, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return Key{}, fmt.Errorf("%w: uid %q is not an integer in [0, %d]", ErrBadKey, text, s.MaxUID)
	}
	if len(text) > 1 && text[0] == '0' { // The caller's own tables would keep the two spellings apart.
		return Key{}, fmt.Errorf("%w: uid %.40q has leading zeros: write it as %d", ErrBadKey, text, uid)
	}
	return s.UID(uid)
}

// ParsePadded is like Parse, but accepts a uid with leading zeros. It is for files of existing counters, in which such
// a row holds numbers that the uid has been given.
func (s Space) ParsePadded(text string) (Key, error) {
	if uid, err := strconv.ParseUint(text, 10, 64); err == nil && s.Kind == KindUID {
		return s.UID(uid)
	}
	return s.Parse(text)
}

// NameOf returns the name of an enumeration value. A value without a name may come from a newer
// binary, and is formatted as a number.
func NameOf(what string, n uint8, names []string) string {
	if int(n) < len(names) && names[n] != "" {
		return names[n]
	}
	return fmt.Sprintf("%s(%d)", what, n)
}
