package disk

import (
	"cmp"
	"encoding/binary"
	"errors"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk/files"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// The keys of 128 neighbouring positions are one entry of the file: a tree
// of blocks is shallow and small, and a flush of scattered keys finds several of
// them in each (docs/develop/decisions.md#block-storage). Several fit in a page. Names, whose positions are
// hashes, have no neighbours; each has a block of its own.
//
// A block has its keys in order, each as
//
//	lowest byte of the position (1) · twice the length of record and ledger, 1 more if there is a fingerprint · fingerprint (8) · record and ledger

const blockShift = 7

// KeyRecord is a key with what is known of it.
type KeyRecord struct {
	Key    terms.Key
	Record state.Record
	// Gaps is its ledger. It must not be changed.
	Gaps []state.Gap
}

// blockID names a block. Its order is that of its keys.
type blockID struct {
	space terms.SpaceID
	no    uint64
}

func blockOf(k terms.Key) blockID { return blockID{space: k.Space, no: k.Hi >> blockShift} }

func (id blockID) key() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint16(make([]byte, 0, files.BlockKeyBytes), uint16(id.space)), id.no)
}

func readBlockID(key []byte) blockID {
	return blockID{space: terms.SpaceID(binary.BigEndian.Uint16(key)), no: binary.BigEndian.Uint64(key[2:])}
}

var errBlock = errors.New("a block that ends early")

// readItem is what a block has at an offset, and where the next one begins.
func readItem(block []byte, at int) (low byte, fingerprint uint64, kept []byte, end int, err error) {
	n, w := binary.Uvarint(block[at+1:])
	from := at + 1 + w
	if n&1 != 0 && w > 0 && len(block)-from >= 8 {
		fingerprint = binary.LittleEndian.Uint64(block[from:])
		from += 8
	}
	if w <= 0 || n&1 != 0 && fingerprint == 0 || n/2 > uint64(len(block)-from) {
		return 0, 0, nil, 0, errBlock
	}
	end = from + int(n/2)
	return block[at], fingerprint, block[from:end], end, nil
}

// find is where a block has a key, from at to end; if it has none kept is nil, and the key belongs at that place.
func find(block []byte, k terms.Key) (kept []byte, at, end int, err error) {
	for at < len(block) {
		low, fingerprint, kept, end, err := readItem(block, at)
		if err != nil {
			return nil, 0, 0, err
		}
		switch d := cmp.Or(cmp.Compare(low, byte(k.Hi)), cmp.Compare(fingerprint, k.Lo)); {
		case d == 0:
			return kept, at, end, nil
		case d > 0:
			return nil, at, at, nil
		}
		at = end
	}
	return nil, at, at, nil
}

// records are all of a block.
func (id blockID) records(block []byte) (out []KeyRecord, err error) {
	for at := 0; at < len(block); {
		var kr KeyRecord
		var low byte
		var kept []byte
		if low, kr.Key.Lo, kept, at, err = readItem(block, at); err != nil {
			return nil, err
		}
		kr.Key.Space, kr.Key.Hi = id.space, id.no<<blockShift|uint64(low)
		if kr.Record, kr.Gaps, err = codec.DecodeRecord(kept); err != nil {
			return nil, err
		}
		out = append(out, kr)
	}
	if len(out) == 0 {
		return nil, errBlock
	}
	return out, nil
}

// appendItem appends a key to a block in which all others are lower.
func appendItem(block []byte, kr *KeyRecord) []byte {
	kept := codec.EncodeRecord(make([]byte, 0, 64), kr.Record, kr.Gaps)
	block = append(block, byte(kr.Key.Hi))
	if kr.Key.Lo == 0 {
		block = binary.AppendUvarint(block, uint64(len(kept))*2)
	} else {
		block = binary.LittleEndian.AppendUint64(binary.AppendUvarint(block, uint64(len(kept))*2+1), kr.Key.Lo)
	}
	return append(block, kept...)
}

// rewrite appends a block to dst as it is after those of the next changes that are of it.
func (id blockID) rewrite(dst, block []byte, next *changes) (_ []byte, changed int, err error) {
	for {
		c, more := next.peek()
		if !more || blockOf(c.key) != id {
			return append(dst, block...), changed, nil
		}
		kept, at, end, err := find(block, c.key)
		if err != nil {
			return nil, 0, err
		}
		kr := KeyRecord{Key: c.key}
		if kept != nil {
			if kr.Record, kr.Gaps, err = codec.DecodeRecord(kept); err != nil {
				return nil, 0, err
			}
		}
		dst, block = append(dst, block[:at]...), block[end:]
		if c.on(&kr, kept != nil) {
			dst = appendItem(dst, &kr)
		}
		next.pop(c.key)
		changed++
	}
}
