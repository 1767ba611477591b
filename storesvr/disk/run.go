package disk

import (
	"math/bits"
	"math/rand/v2"
	"slices"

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
	// out costs one cache miss.
	filter []uint64
	count  int
}

const (
	// runChunkBytes limits a chunk, unless one change is larger. A lookup reads half a chunk.
	runChunkBytes = 512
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

// mayHold reports false if the run has no key with the given hash.
func (r *run) mayHold(hash uint64) bool { return filterMask(hash)&^*r.filterWord(hash) == 0 }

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
	if !r.mayHold(hash) {
		return nil
	}
	return findInChunk(r.chunks[r.chunkOf(k)], k)
}

func findInChunk(chunk []byte, k terms.Key) encodedChange {
	for rest := chunk; len(rest) > 0; {
		var c encodedChange
		c, rest = cutChange(rest)
		if c.key() == k {
			return c
		}
	}
	return nil
}

// runBuilder collects changes, which must come in ascending order of their keys.
type runBuilder struct {
	run *run
	// hashes holds the keys that the filter still lacks. Adding many at once overlaps the cache misses.
	hashes []uint64
}

// newRunBuilder returns a builder for up to the given number of changes.
func newRunBuilder(most int) *runBuilder {
	return &runBuilder{run: &run{filter: make([]uint64, most/keysPerFilterWord+1)}, hashes: make([]uint64, 0, 256)}
}

func (b *runBuilder) add(k terms.Key, c encodedChange) {
	r := b.run
	if n := len(r.chunks); n == 0 || len(r.chunks[n-1])+len(c) > runChunkBytes {
		r.chunks = append(r.chunks, make([]byte, 0, max(runChunkBytes, len(c))))
		r.firsts = append(r.firsts, k)
	}
	chunk := &r.chunks[len(r.chunks)-1]
	*chunk = append(*chunk, c...)
	b.noteKey(k)
}

// addRun adds all changes of a run by sharing its chunks. No single change may follow, because add
// would write to a shared chunk.
func (b *runBuilder) addRun(r *run) {
	b.run.chunks = append(b.run.chunks, r.chunks...)
	b.run.firsts = append(b.run.firsts, r.firsts...)
	for c := newRunCursor(r.chunks); c.at != nil; c.advance() {
		b.noteKey(c.key)
	}
}

func (b *runBuilder) noteKey(k terms.Key) {
	b.run.last = k
	b.run.count++
	b.hashes = append(b.hashes, hashOf(k))
	if len(b.hashes) == cap(b.hashes) {
		b.fillFilter()
	}
}

func (b *runBuilder) fillFilter() {
	for _, hash := range b.hashes {
		*b.run.filterWord(hash) |= filterMask(hash)
	}
	b.hashes = b.hashes[:0]
}

func (b *runBuilder) finish() *run {
	b.fillFilter()
	return b.run
}

func countOf(runs []*run) (n int) {
	for _, r := range runs {
		n += r.count
	}
	return n
}

// mergeRuns combines runs, which must be oldest first, into one.
func mergeRuns(runs []*run) *run {
	if len(runs) == 1 {
		return runs[0]
	}
	b := newRunBuilder(countOf(runs))
	if followEachOther(runs) {
		for _, r := range runs {
			b.addRun(r)
		}
		return b.finish()
	}
	for all := changesFrom(runs, terms.Key{}); all.more(); all.advance() {
		b.add(all.key, all.encoded)
	}
	return b.finish()
}

// followEachOther reports whether each run begins after the end of the one before, as in bulk work.
func followEachOther(runs []*run) bool {
	for i := 1; i < len(runs); i++ {
		if runs[i].count == 0 || runs[i].firsts[0].Compare(runs[i-1].last) <= 0 {
			return false
		}
	}
	return true
}

// withRun returns a list with one more run, in which each run is more than twice as large as the next.
// N changes are thus in at most log2(N) runs, and each change is copied about as often.
func withRun(runs []*run, added *run) []*run {
	keep, count := len(runs), added.count
	for keep > 0 && runs[keep-1].count <= 2*count {
		keep--
		count += runs[keep].count
	}
	merged := mergeRuns(append(slices.Clone(runs[keep:]), added))
	return append(slices.Clone(runs[:keep]), merged)
}

// runCursor reads one run. At its end, at is nil.
type runCursor struct {
	key    terms.Key
	at     encodedChange
	rest   []byte
	chunks [][]byte
}

// newRunCursor returns a cursor at the first change of the given chunks.
func newRunCursor(chunks [][]byte) runCursor {
	c := runCursor{chunks: chunks}
	c.advance()
	return c
}

func (c *runCursor) advance() {
	if len(c.rest) == 0 && len(c.chunks) > 0 {
		c.rest, c.chunks = c.chunks[0], c.chunks[1:]
	}
	c.at, c.rest = cutChange(c.rest)
	if c.at != nil {
		c.key = c.at.key()
	}
}

// changes reads several runs in key order, and combines the changes to each key.
type changes struct {
	// cursors holds the newest run first.
	cursors []runCursor
	// key and encoded are the current key and its change. At the end, encoded is nil.
	key     terms.Key
	encoded encodedChange
	// passed counts the runs' changes that have been read.
	passed int
}

// changesFrom returns an iterator that starts at the given key. The runs must be oldest first.
func changesFrom(runs []*run, first terms.Key) *changes {
	all := &changes{}
	for _, r := range slices.Backward(runs) {
		c := newRunCursor(r.chunks[r.chunkOf(first):])
		for c.at != nil && c.key.Compare(first) < 0 {
			c.advance()
		}
		all.cursors = append(all.cursors, c)
	}
	all.advance()
	return all
}

func (all *changes) more() bool { return all.encoded != nil }

func (all *changes) current() keyedChange { return keyedChange{all.key, all.encoded.mustDecode()} }

// advance moves to the next key.
func (all *changes) advance() {
	all.encoded = nil
	var lowest *runCursor
	for i := range all.cursors {
		if c := &all.cursors[i]; c.at != nil && (lowest == nil || c.key.Compare(lowest.key) < 0) {
			lowest = c
		}
	}
	if lowest == nil {
		return
	}
	all.key = lowest.key
	for i := range all.cursors {
		c := &all.cursors[i]
		if c.at == nil || c.key != all.key {
			continue
		}
		if all.encoded == nil {
			all.encoded = c.at
		} else {
			all.encoded = all.encoded.over(c.at)
		}
		all.passed++
		c.advance()
	}
}
