package disk

import (
	"iter"
	"math"
	"math/bits"

	"github.com/seqsvr/seqsvr/internal/prefetch"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk/files"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// lookupBatch looks up many keys together. It takes each step for all keys before the next step, so
// that their cache misses overlap. The first record found for a key is kept, so the caller must search
// the newest changes first.
type lookupBatch struct {
	lookups []lookup
	// candidates and seeks are buffers for the lookups that take part in one search.
	candidates []*lookup
	seeks      []files.Seek
}

type lookup struct {
	key   terms.Key
	hash  uint64
	found recordChange
	// chunk is the position of the search in a run.
	chunk uint64
}

func (l *lookup) isDone() bool { return l.found.kind != recordUnchanged }

func (b *lookupBatch) reset(keys iter.Seq[terms.Key]) {
	b.lookups = b.lookups[:0]
	for k := range keys {
		b.lookups = append(b.lookups, lookup{key: k, hash: hashOf(k)})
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

func (b *lookupBatch) searchTable(t *table) {
	for i := range b.lookups {
		prefetch.Line(&t.slots[b.lookups[i].hash&uint64(len(t.slots)-1)])
	}
	for i := range b.lookups {
		if l := &b.lookups[i]; !l.isDone() {
			l.found = t.find(l.key, l.hash)
		}
	}
}

func (b *lookupBatch) searchRun(r *run) {
	if r.filter != nil {
		for i := range b.lookups {
			prefetch.Line(r.filterWord(b.lookups[i].hash))
		}
	}
	b.candidates = b.candidates[:0]
	for i := range b.lookups {
		if l := &b.lookups[i]; r.mayHold(&l.key, l.hash) && !l.isDone() {
			l.chunk = 0
			b.candidates = append(b.candidates, l)
		}
	}
	// This is the binary search of run.chunkOf, without branches.
	for count := uint64(len(r.firsts)); count > 1; count -= count / 2 {
		half := count / 2
		for _, l := range b.candidates {
			first := &r.firsts[l.chunk+half]
			_, below := bits.Sub64(l.key.Lo, first.Lo, 0)
			_, below = bits.Sub64(l.key.Hi, first.Hi, below)
			_, below = bits.Sub64(uint64(l.key.Space), uint64(first.Space), below)
			l.chunk += half & (below - 1)
			prefetch.Line(&r.firsts[l.chunk+(count-half)/2])
		}
	}
	for _, l := range b.candidates {
		prefetch.Line(&r.chunks[l.chunk])
	}
	for _, l := range b.candidates {
		prefetch.Bytes(r.chunks[l.chunk])
	}
	for _, l := range b.candidates {
		if c := findInChunk(r.chunks[l.chunk], l.key); c != nil {
			l.found = c.mustDecode().recordChange
		}
	}
}

func (b *lookupBatch) searchBlocks(tx *files.Tx, fromDisk bool) {
	b.candidates = b.candidates[:0]
	b.seeks = b.seeks[:0]
	for i := range b.lookups {
		if l := &b.lookups[i]; !l.isDone() {
			b.candidates = append(b.candidates, l)
			b.seeks = append(b.seeks, seekOf(l.key))
		}
	}
	tx.ReadAhead(b.seeks, fromDisk, func(i int, entry files.Link) {
		l := b.candidates[i]
		l.found = provenBy(&entry, l.key)
	})
}

// searchInOrder reads each block once for all the consecutive keys that it covers.
func (b *lookupBatch) searchInOrder(tx *files.Tx, block *lastBlock) error {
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

func seekOf(k terms.Key) files.Seek { return files.Seek{Space: uint16(k.Space), Group: blockOf(k).no} }

// provenBy returns what one verified block proves about a key, or the zero value if it proves nothing.
// A block holds all keys from its first group to its last key, so a key that it lacks within that range
// is absent. Outside the range, only the chain of entries can show that no block is lost.
func provenBy(entry *files.Link, k terms.Key) recordChange {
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
