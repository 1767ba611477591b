package disk

import (
	"encoding/binary"
	"errors"
	"math"
	"slices"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// A block is one bbolt entry that holds consecutive keys of one key space
// (docs/develop/decisions.md#block-storage). Keys are grouped by their uid or hash divided by 128,
// and a group is never split across blocks. Each key is encoded as:
//
//	lowest byte of the uid or hash
//	only if the group changes: a zero byte, then the increase in group number (uvarint)
//	length of the value times 2, plus 1 if the next field is present (uvarint)
//	optional: 8 more bytes of the key's hash
//	value: the record and its gaps
//
// A block is stored under the number of its first group. In state format 4, it has only one group.
const (
	blockShift = 7
	// blockBytes is the size above which a block of keys is split. Four blocks must fit in one
	// page, because bbolt never splits a page with four or fewer entries.
	blockBytes = 800
)

// KeyRecord is a key with its record and its gaps.
type KeyRecord struct {
	Key    terms.Key
	Record state.Record
	// Gaps lists the key's recorded gaps. The caller must not modify the slice.
	Gaps []state.Gap
}

// blockID identifies a block. Block IDs sort in the same order as the keys in the blocks.
type blockID struct {
	space terms.SpaceID
	no    uint64
}

func blockOf(k terms.Key) blockID { return blockID{space: k.Space, no: k.Hi >> blockShift} }

func (id blockID) key() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint16(make([]byte, 0, format.BlockKeyBytes), uint16(id.space)), id.no)
}

func readBlockID(key []byte) blockID {
	return blockID{space: terms.SpaceID(binary.BigEndian.Uint16(key)), no: binary.BigEndian.Uint64(key[2:])}
}

var errBlock = errors.New("truncated block")

type item struct {
	key   terms.Key
	value []byte
}

type blockReader struct {
	group blockID
	rest  []byte
}

// openBlock returns a reader for the keys in a database entry. The reader is empty if the entry
// belongs to another key space.
func openBlock(entry *format.Link, space terms.SpaceID) blockReader {
	if len(entry.Key) != format.BlockKeyBytes || readBlockID(entry.Key).space != space {
		return blockReader{}
	}
	return blockReader{readBlockID(entry.Key), entry.Value}
}

func (r *blockReader) more() bool { return len(r.rest) > 0 }

func (r *blockReader) next(it *item) error {
	low, b := r.rest[0], r.rest[1:]
	if len(b) > 0 && b[0] == 0 {
		distance, w := binary.Uvarint(b[1:])
		if w <= 0 {
			return errBlock
		}
		r.group.no, b = r.group.no+distance, b[1+w:]
	}
	n, w := binary.Uvarint(b)
	if w <= 0 || n/2+n%2*8 > uint64(len(b)-w) {
		return errBlock
	}
	b = b[w:]
	it.key = terms.Key{Space: r.group.space, Hi: r.group.no<<blockShift | uint64(low)}
	if n%2 != 0 {
		if it.key.Lo, b = binary.LittleEndian.Uint64(b), b[8:]; it.key.Lo == 0 {
			return errBlock
		}
	}
	it.value, r.rest = b[:n/2], b[n/2:]
	return nil
}

// find skips the keys below k, and returns k's value or nil.
func (r *blockReader) find(k terms.Key) ([]byte, error) {
	var it item
	for r.more() {
		group, rest := r.group.no, r.rest
		if err := r.next(&it); err != nil {
			return nil, err
		}
		if it.key.Hi < k.Hi || (it.key.Hi == k.Hi && it.key.Lo < k.Lo) {
			continue
		}
		r.group.no, r.rest = group, rest
		if it.key == k {
			return it.value, nil
		}
		break
	}
	return nil, nil
}

func appendItem(block []byte, group blockID, it *item) []byte {
	block = append(block, byte(it.key.Hi))
	if distance := blockOf(it.key).no - group.no; distance != 0 {
		block = binary.AppendUvarint(append(block, 0), distance)
	}
	if n := uint64(len(it.value)) * 2; it.key.Lo == 0 {
		block = binary.AppendUvarint(block, n)
	} else {
		block = binary.LittleEndian.AppendUint64(binary.AppendUvarint(block, n+1), it.key.Lo)
	}
	return append(block, it.value...)
}

type packer struct {
	items         []item
	values, block []byte
}

func (p *packer) add(kr *KeyRecord) {
	at := len(p.values)
	p.values = codec.EncodeRecord(p.values, kr.Record, kr.Gaps)
	p.items = append(p.items, item{kr.Key, p.values[at:]})
}

// merge applies changes, sorted by key, to a block's keys and collects the result.
func (p *packer) merge(old blockReader, changed []keyedChange) error {
	var it item
	for old.more() {
		if err := old.next(&it); err != nil {
			return err
		}
		for len(changed) > 0 && changed[0].key.Hi <= it.key.Hi && changed[0].key.Compare(it.key) < 0 {
			p.insert(&changed[0])
			changed = changed[1:]
		}
		if len(changed) == 0 || changed[0].key != it.key {
			p.items = append(p.items, it)
			continue
		}
		if err := p.update(it.value, &changed[0]); err != nil {
			return err
		}
		changed = changed[1:]
	}
	for i := range changed {
		p.insert(&changed[i])
	}
	return nil
}

// insert applies a change to a key that has no record. The change then holds the whole value.
func (p *packer) insert(c *keyedChange) {
	if c.encoded.kind() == present {
		p.items = append(p.items, item{c.key, c.encoded.value()})
	}
}

// update applies a change to a key's stored value. It decodes them only if a part of that value remains.
func (p *packer) update(old []byte, c *keyedChange) (err error) {
	if c.encoded.changesRecord() && (c.encoded.changesGaps() || !codec.HasGaps(old)) {
		p.insert(c)
		return nil
	}
	kr := KeyRecord{Key: c.key}
	if kr.Record, kr.Gaps, err = codec.DecodeRecord(old); err != nil {
		return err
	}
	if c.encoded.mustDecode().applyTo(&kr, true) {
		p.add(&kr)
	}
	return nil
}

// pack encodes the collected keys as database entries (blocks) and passes each to the callback,
// which must not retain it. The first block has the given ID and may be empty.
func (p *packer) pack(id blockID, put func(blockID, []byte) error) error {
	items := p.items
	p.items, p.values = p.items[:0], p.values[:0]
	for {
		n := slices.IndexFunc(items, func(it item) bool { return it.key.Lo == 0 && blockOf(it.key) != id })
		if n < 0 {
			return p.split(id, items, put)
		}
		for n > 0 && blockOf(items[n-1].key) == blockOf(items[n].key) {
			n-- // keys that differ only in the low 7 bits of their uid or hash must share a block
		}
		if err := p.split(id, items[:n], put); err != nil {
			return err
		}
		id, items = blockOf(items[n].key), items[n:]
	}
}

func (p *packer) split(id blockID, items []item, put func(blockID, []byte) error) error {
	p.encode(id, items, math.MaxInt)
	if len(p.block) <= blockBytes {
		return put(id, p.block)
	}
	size := len(p.block) / (len(p.block)/blockBytes + 1)
	for {
		items = p.encode(id, items, size)
		if err := put(id, p.block); err != nil || len(items) == 0 {
			return err
		}
		id = blockOf(items[0].key)
	}
}

// encode encodes items until the block reaches about the given size, and returns the remaining
// items. It never splits an aligned range of 128 uids or hashes.
func (p *packer) encode(group blockID, items []item, size int) []item {
	p.block = p.block[:0]
	for i := range items {
		next := blockOf(items[i].key)
		if len(p.block) >= size && next != group {
			return items[i:]
		}
		p.block, group = appendItem(p.block, group, &items[i]), next
	}
	return nil
}
