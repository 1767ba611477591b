package disk

import (
	"encoding/binary"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

type changeKind uint8

const (
	recordUnchanged changeKind = iota
	present
	absent
)

type recordChange struct {
	record state.Record
	kind   changeKind
}

// change is what has happened to one key. It holds absolute values, so applying it twice is harmless.
type change struct {
	recordChange
	// gaps is the key's new gap list, or nil if the gaps are unchanged.
	gaps *[]state.Gap
}

type keyedChange struct {
	key     terms.Key
	encoded encodedChange
}

// over combines a change with an older one.
func (c change) over(old change) change {
	if c.kind == recordUnchanged {
		c.recordChange = old.recordChange
	}
	if c.gaps == nil {
		c.gaps = old.gaps
	}
	return c
}

// applyTo applies the change to a key's record, and reports whether the record exists afterwards.
func (c change) applyTo(kr *KeyRecord, known bool) bool {
	if c.gaps != nil {
		kr.Gaps = *c.gaps
	}
	if c.kind != recordUnchanged {
		kr.Record, known = c.record, c.kind == present
	}
	return known
}

// encodedChange is a change in the form that runs and the journal share:
//
//	key (18 bytes) · kind of change · 1 if the gaps change · length (uvarint) · record and gaps
//
// Its methods assume valid bytes. The journal validates them when it is read.
type encodedChange []byte

const changeHeadBytes = format.KeyBytes + 2

func appendChange(dst []byte, k terms.Key, c change) []byte {
	var gaps []state.Gap
	var gapsChange byte
	if c.gaps != nil {
		gaps, gapsChange = *c.gaps, 1
	}
	value := codec.EncodeRecord(make([]byte, 0, 64), c.record, gaps)
	dst = append(format.AppendKey(dst, k), byte(c.kind), gapsChange)
	return append(binary.AppendUvarint(dst, uint64(len(value))), value...)
}

// cutChange splits off the first change of a chunk. It returns nil if the chunk is cut short.
func cutChange(chunk []byte) (first encodedChange, rest []byte) {
	n, w := binary.Uvarint(chunk[min(changeHeadBytes, len(chunk)):])
	if w <= 0 || n > uint64(len(chunk)-changeHeadBytes-w) {
		return nil, nil
	}
	end := changeHeadBytes + w + int(n)
	return chunk[:end], chunk[end:]
}

// firstChange returns the first change of a valid chunk that is not empty.
func firstChange(chunk []byte) encodedChange {
	if n := chunk[changeHeadBytes]; n < 0x80 {
		return chunk[:changeHeadBytes+1+int(n)]
	}
	first, _ := cutChange(chunk)
	return first
}

func (e encodedChange) key() terms.Key { return format.KeyAt(e) }

// value returns the record and the gaps, encoded as in a block.
func (e encodedChange) value() []byte {
	_, w := binary.Uvarint(e[changeHeadBytes:])
	return e[changeHeadBytes+w:]
}

func (e encodedChange) kind() changeKind    { return changeKind(e[format.KeyBytes]) }
func (e encodedChange) changesRecord() bool { return e.kind() != recordUnchanged }
func (e encodedChange) changesGaps() bool   { return e[format.KeyBytes+1] != 0 }

func (e encodedChange) decode() (c change, err error) {
	record, gaps, err := codec.DecodeRecord(e.value())
	c.recordChange = recordChange{record, e.kind()}
	if e.changesGaps() {
		c.gaps = new(gaps)
	}
	return c, err
}

// mustDecode decodes a change that this process has encoded or validated.
func (e encodedChange) mustDecode() change {
	c, err := e.decode()
	if err != nil {
		panic(err)
	}
	return c
}

// over combines a change with an older one to the same key.
func (e encodedChange) over(old encodedChange) encodedChange {
	if e.changesRecord() && (e.changesGaps() || !old.changesGaps()) {
		return e
	}
	return appendChange(nil, e.key(), e.mustDecode().over(old.mustDecode()))
}
