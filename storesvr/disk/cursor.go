package disk

import (
	"bytes"
	"slices"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// cursor iterates over the keys of a readView in order. It decodes a record only on request, because a
// scan of some sections passes most keys by.
type cursor struct {
	path    string
	changes *changes
	blocks  *format.Chain
	// block holds the rest of the current block, and stored its next key if hasStored is set.
	block     blockReader
	stored    item
	hasStored bool
	// The current key, with its value in the file and its unflushed change. Either may be nil.
	key    terms.Key
	value  []byte
	change encodedChange
}

// from returns a cursor positioned before the first key at or after the given key.
func (m *readView) from(first terms.Key) (*cursor, error) {
	runs := slices.Clip(m.runs)
	for _, t := range m.tables {
		runs = append(runs, t.inOrder())
	}
	c := &cursor{path: m.path, changes: changesFrom(runs, first), blocks: format.ReadChain(m.tx)}
	err := c.blocks.SeekFloor(blockOf(first).key())
	if err == nil && bytes.Equal(c.blocks.At.Key, format.ChainStart) {
		err = c.blocks.Next()
	}
	for err == nil {
		err = c.nextStored()
		if !c.hasStored || c.stored.key.Compare(first) >= 0 {
			break
		}
	}
	if err != nil {
		return nil, corruptRecords(m.path, err)
	}
	return c, nil
}

func (c *cursor) nextStored() error {
	if !c.block.more() {
		at := &c.blocks.At
		c.hasStored = at.Key != nil
		if !c.hasStored {
			return nil
		}
		if len(at.Value) == 0 {
			return errBlock
		}
		c.block = blockReader{readBlockID(at.Key), at.Value}
		if err := c.blocks.Next(); err != nil {
			return err
		}
	}
	return c.block.next(&c.stored)
}

// each visits the records from a key on, in order.
func (m *readView) each(first terms.Key, visit func(terms.Key, state.Record, []state.Gap) error) error {
	c, err := m.from(first)
	if err != nil {
		return err
	}
	for {
		if more, err := c.nextKey(); !more {
			return err
		}
		kr, exists, err := c.record()
		if exists {
			err = visit(kr.Key, kr.Record, kr.Gaps)
		}
		if err != nil {
			return err
		}
	}
}

// nextKey moves to the next key, and reports whether there is one.
func (c *cursor) nextKey() (more bool, err error) {
	changed := c.changes.more()
	c.value, c.change = nil, nil
	switch {
	case c.hasStored && (!changed || c.stored.key.Compare(c.changes.key) <= 0):
		c.key, c.value = c.stored.key, c.stored.value
		if err := c.nextStored(); err != nil {
			return false, corruptRecords(c.path, err)
		}
	case changed:
		c.key = c.changes.key
	default:
		return false, nil
	}
	if changed && c.key == c.changes.key {
		c.change = c.changes.encoded
		c.changes.advance()
	}
	return true, nil
}

// record decodes the current key's record. A deleted key has none.
func (c *cursor) record() (kr KeyRecord, exists bool, err error) {
	kr.Key, exists = c.key, c.value != nil
	if exists {
		kr.Record, kr.Gaps, err = codec.DecodeRecord(c.value)
		if err != nil {
			return kr, false, corruptRecords(c.path, err)
		}
	}
	if c.change != nil {
		exists = c.change.mustDecode().applyTo(&kr, exists)
	}
	return kr, exists, nil
}

func corruptRecords(path string, err error) error {
	return &format.CorruptError{Path: path, What: "records", Err: err}
}
