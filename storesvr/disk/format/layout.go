package format

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// Names of the files in a node's directory.
const (
	IdentityFile = "identity.json"
	StateFile    = "state.db"
	RaftFile     = "raft.db"
	WALFile      = "raft.wal"
	LockFile     = "lock"
)

// StateFormat is the format version of state.db.
const StateFormat = 5

// Buckets of state.db, and the keys of the meta bucket.
var (
	BucketMeta = []byte("meta")
	// BucketRecords holds the counters, several keys per entry. Each entry links to the next (see
	// chain.go).
	BucketRecords = []byte("records")

	KeyFormat = []byte("format")
	KeyState  = []byte("state")
)

// KeyBytes is the size of an encoded terms.Key: its Space, Hi and Lo fields, all big-endian.
const KeyBytes = 2 + 8 + 8

// SumBytes is the size of a stored checksum.
const SumBytes = 4

var Castagnoli = crc32.MakeTable(crc32.Castagnoli)

func AppendKey(dst []byte, k terms.Key) []byte {
	dst = binary.BigEndian.AppendUint16(dst, uint16(k.Space))
	dst = binary.BigEndian.AppendUint64(dst, k.Hi)
	return binary.BigEndian.AppendUint64(dst, k.Lo)
}

func DecodeKey(b []byte) (terms.Key, error) {
	if len(b) != KeyBytes {
		return terms.Key{}, fmt.Errorf("key of %d bytes, want %d", len(b), KeyBytes)
	}
	return KeyAt(b), nil
}

// KeyAt returns the key at the start of b, which must have at least KeyBytes.
func KeyAt(b []byte) terms.Key {
	return terms.Key{
		Space: terms.SpaceID(binary.BigEndian.Uint16(b)),
		Hi:    binary.BigEndian.Uint64(b[2:]),
		Lo:    binary.BigEndian.Uint64(b[10:]),
	}
}

// Seal appends a checksum to a value. The checksum also covers the key, to detect a value that is
// stored under the wrong key.
func Seal(key, value []byte) []byte {
	return binary.LittleEndian.AppendUint32(value, valueSum(key, value))
}

func valueSum(key, value []byte) uint32 {
	return crc32.Update(crc32.Checksum(key, Castagnoli), Castagnoli, value)
}

var ErrChecksum = errors.New("checksum does not match")

// Unseal verifies and strips the checksum that Seal added. The result shares b's memory.
func Unseal(key, b []byte) ([]byte, error) {
	n := len(b) - SumBytes
	if n < 0 {
		return nil, fmt.Errorf("value of %d bytes is too short for its checksum", len(b))
	}
	if valueSum(key, b[:n]) != binary.LittleEndian.Uint32(b[n:]) {
		return nil, ErrChecksum
	}
	return b[:n:n], nil
}

// EncodeHead encodes the applied index followed by the meta state.
func EncodeHead(applied uint64, meta *state.Meta) []byte {
	b := binary.LittleEndian.AppendUint64(nil, applied)
	return codec.EncodeMeta(b, meta)
}

// EncodeStoredHead encodes the applied Raft index and the metadata for storage in the state file.
func EncodeStoredHead(applied uint64, meta *state.Meta) []byte {
	return codec.EncodeStoredMeta(binary.LittleEndian.AppendUint64(nil, applied), meta)
}

func DecodeHead(v []byte) (uint64, *state.Meta, error) {
	if len(v) < 8 {
		return 0, nil, fmt.Errorf("meta state of %d bytes", len(v))
	}
	m, err := codec.DecodeMeta(v[8:])
	if err != nil {
		return 0, nil, err
	}
	return binary.LittleEndian.Uint64(v), &m, nil
}

// BlockKeyBytes is the size of a key in BucketRecords: space ID and block number, both big-endian.
const BlockKeyBytes = 2 + 8
