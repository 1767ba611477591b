package disk

import (
	"math/bits"
	"math/rand/v2"
	"slices"

	"github.com/seqsvr/seqsvr/internal/prefetch"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// A run holds changes in key order, at about 30 bytes each. It is immutable. Its chunks are also the
// entries of the journal.
type run struct {
	chunks [][]byte
	// firsts holds the first key of each chunk, and last the run's last key.
	firsts []terms.Key
	last   terms.Key
	// filter is a Bloom filter of the keys. All bits of a key are in one word, so that ruling a key
	// out costs one cache miss. A run that bulk work produced has none.
	filter []uint64
	count  int
}

const (
	// runChunkBytes limits a chunk, unless one change is larger. A lookup reads half a chunk.
	runChunkBytes = 512
	// chunksPerBuffer is how many chunks of a long run share an allocation.
	chunksPerBuffer = 64
	// keysPerFilterWord gives about 1% of false positives.
	keysPerFilterWord = 5
)

// hashSeed keeps clients from choosing uids that collide.
var hashSeed = rand.Uint64()

// hashOf mixes a key's bits, because uids are not hashed.
func hashOf(k terms.Key) uint64 {
	hi, lo := bits.Mul64(k.Hi^hashSeed, (k.Lo+uint64(k.Space))^0xd6e8feb86659fd93)
	hi, lo = bits.Mul64(hi^lo, 0xa0761d6478bd642f)
	return hi ^ lo
}

func (r *run) filterWord(hash uint64) *uint64 {
	at, _ := bits.Mul64(hash, uint64(len(r.filter)))
	return &r.filter[at]
}

func filterMask(hash uint64) uint64 {
	return 1<<(hash&63) | 1<<(hash>>6&63) | 1<<(hash>>12&63) | 1<<(hash>>18&63)
}

// mayHold reports false if the run certainly lacks a key with the given hash.
func (r *run) mayHold(k *terms.Key, hash uint64) bool {
	if r.filter == nil {
		return k.Compare(r.firsts[0]) >= 0 && k.Compare(r.last) <= 0
	}
	return filterMask(hash)&^*r.filterWord(hash) == 0
}

// chunkOf returns the index of the only chunk that can hold a key, or 0 if the key precedes them all.
func (r *run) chunkOf(k terms.Key) int {
	at, found := slices.BinarySearchFunc(r.firsts, k, terms.Key.Compare)
	if found {
		return at
	}
	return max(at-1, 0)
}

// find returns the change to a key with the given hash, or nil.
func (r *run) find(k terms.Key, hash uint64) encodedChange {
	if k.Compare(r.last) > 0 { // spares an import the cache miss
		return nil
	}
	if !r.mayHold(&k, hash) {
		return nil
	}
	for chunk := r.chunks[r.chunkOf(k)]; len(chunk) > 0; {
		c := firstChange(chunk)
		if c.key() == k {
			return c
		}
		chunk = chunk[len(c):]
	}
	return nil
}

// runBuilder collects changes, which must come in ascending order of their keys. The zero value builds a
// run without a filter.
type runBuilder struct {
	run run
	// free is the unused part of a buffer for several chunks. Its first used bytes are the chunk that is
	// being filled.
	free []byte
	used int
	// hashes holds the keys that the filter still lacks, while their words are loaded.
	hashes []uint64
}

// newRunBuilder returns a builder with a filter for up to the given number of changes.
func newRunBuilder(most int) *runBuilder {
	return &runBuilder{run: run{filter: make([]uint64, most/keysPerFilterWord+1)}, hashes: make([]uint64, 0, 256)}
}

func (b *runBuilder) add(k terms.Key, c encodedChange) {
	r := &b.run
	if b.used == 0 || b.used+len(c) > runChunkBytes {
		b.beginChunk(k, len(c))
	}
	b.used += copy(b.free[b.used:], c)
	r.last = k
	r.count++
	if r.filter == nil {
		return
	}
	if len(b.hashes) == cap(b.hashes) {
		b.fillFilter()
	}
	hash := hashOf(k)
	prefetch.Line(r.filterWord(hash))
	b.hashes = append(b.hashes, hash)
}

func (b *runBuilder) beginChunk(first terms.Key, firstBytes int) {
	b.endChunk()
	if size := max(runChunkBytes, firstBytes); len(b.free) < size {
		b.free = make([]byte, max(size, min(len(b.run.chunks), chunksPerBuffer)*runChunkBytes))
	}
	b.run.firsts = append(b.run.firsts, first)
}

func (b *runBuilder) endChunk() {
	if b.used > 0 {
		b.run.chunks = append(b.run.chunks, b.free[:b.used:b.used])
		b.free, b.used = b.free[b.used:], 0
	}
}

func (b *runBuilder) fillFilter() {
	for _, hash := range b.hashes {
		*b.run.filterWord(hash) |= filterMask(hash)
	}
	b.hashes = b.hashes[:0]
}

func (b *runBuilder) finish() *run {
	b.endChunk()
	b.fillFilter()
	return new(b.run)
}

func countOf(runs []*run) (n int) {
	for _, r := range runs {
		n += r.count
	}
	return n
}
