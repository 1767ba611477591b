package disk

import (
	"iter"
	"math"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// lookupBatch looks up many keys together, so that their cache misses in the file overlap. The first
// record found for a key is kept, so the caller must search the memory before the file.
type lookupBatch struct {
	lookups []lookup
	// candidates and seeks are buffers for the lookups that take part in one search.
	candidates []*lookup
	seeks      []format.Seek
}

type lookup struct {
	key   terms.Key
	found recordChange
}

func (l *lookup) isDone() bool { return l.found.kind != recordUnchanged }

func (b *lookupBatch) reset(keys iter.Seq[terms.Key]) {
	b.lookups = b.lookups[:0]
	for k := range keys {
		b.lookups = append(b.lookups, lookup{key: k})
	}
}

// records returns how many lookups have found a record so far.
func (b *lookupBatch) records() (n int64) {
	for i := range b.lookups {
		if b.lookups[i].found.kind == present {
			n++
		}
	}
	return n
}

// isDense reports whether most keys probably share a block with the key before them, as in bulk work.
// searchInOrder is faster than searchBlocks then.
func (b *lookupBatch) isDense(fileBytes int64) bool {
	hashesPerBlock := math.MaxUint64 / uint64(fileBytes) * blockBytes
	neighbours := 0
	for i := 1; i < len(b.lookups); i++ {
		before, k := &b.lookups[i-1].key, &b.lookups[i].key
		span := hashesPerBlock
		if k.Lo == 0 { // a uid that is not hashed
			span = 1 << blockShift
		}
		if k.Hi-before.Hi < span {
			neighbours++
		}
	}
	return neighbours > len(b.lookups)/2
}

func (b *lookupBatch) searchBlocks(tx *format.Tx, fromDisk bool) {
	b.candidates = b.candidates[:0]
	b.seeks = b.seeks[:0]
	for i := range b.lookups {
		if l := &b.lookups[i]; !l.isDone() {
			b.candidates = append(b.candidates, l)
			b.seeks = append(b.seeks, seekOf(l.key))
		}
	}
	tx.ReadAhead(b.seeks, fromDisk, func(i int, entry format.Link) {
		l := b.candidates[i]
		l.found = provenBy(&entry, l.key)
	})
}

// searchInOrder reads each block once for all the consecutive keys that it covers.
func (b *lookupBatch) searchInOrder(tx *format.Tx, block *lastBlock) error {
	for i := range b.lookups {
		l := &b.lookups[i]
		if l.isDone() {
			continue
		}
		if id := blockOf(l.key); !block.covers(id) {
			if err := block.load(tx, id); err != nil {
				return err
			}
		}
		value, err := block.find(l.key)
		if err != nil {
			return err
		}
		l.found = changeTo(value)
	}
	return nil
}

func seekOf(k terms.Key) format.Seek {
	return format.Seek{Space: uint16(k.Space), Group: blockOf(k).no}
}

// provenBy returns what one verified block proves about a key, or the zero value if it proves nothing.
// A block holds all keys from its first group to its last key, so a key that it lacks within that range
// is absent. Outside the range, only the chain of entries can show that no block is lost.
func provenBy(entry *format.Link, k terms.Key) recordChange {
	block := openBlock(entry, k.Space)
	if block.group.no > blockOf(k).no {
		return recordChange{}
	}
	value, err := block.find(k)
	if err != nil || !block.more() {
		return recordChange{}
	}
	return changeTo(value)
}

// changeTo returns the change that leaves a key with its stored value, which is nil if it has none. It
// returns the zero change if the value is damaged.
func changeTo(value []byte) recordChange {
	if value == nil {
		return recordChange{kind: absent}
	}
	record, _, err := codec.DecodeRecord(value)
	if err != nil {
		return recordChange{}
	}
	return recordChange{record, present}
}
