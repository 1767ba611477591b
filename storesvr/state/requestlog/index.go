package requestlog

import (
	"hash/maphash"
	"math/bits"
	"slices"

	"github.com/seqsvr/seqsvr/internal/prefetch"
)

// index is a hash table with chaining. Each chain lists the newest entry first, so lookups stop at
// the first expired entry and nothing has to be removed.
type index struct {
	seed maphash.Seed
	// heads has one word per hash bucket. The high bits hold 1 + the index of the bucket's newest
	// log entry. The low bits are a Bloom filter of the bucket's requests.
	heads []uint64
	// links is a ring buffer that holds, for each entry, the distance to the next older entry in
	// the same hash chain.
	links []uint32
	// end is the index after the newest log entry in the table.
	end uint64
}

const (
	// filterBits is the size, in bits, of the Bloom filter that each hash bucket has.
	filterBits = 16
	// Indexing millions of entries at once would stall commits. A larger index is therefore begun
	// when only 1/growShare of the old one is free, and gets 2*growShare entries with each new one.
	growShare = 16
	// prefetchRequests is about how many cache misses a processor can wait for at once.
	prefetchRequests = 32
)

// newIndex returns an empty table with room for more than the given number of entries.
func (l *Log) newIndex(entries int) *index {
	size := 1 << bits.Len(uint(max(entries, ChunkEntries-1)))
	return &index{seed: maphash.MakeSeed(), heads: make([]uint64, size/2), links: make([]uint32, size), end: l.Start()}
}

// indexed returns the hash index, and builds it first if it has no room for another entry.
func (l *Log) indexed() *index {
	if l.index == nil || l.Len() >= len(l.index.links) {
		l.index, l.larger = l.newIndex(l.Len()), nil
		l.fill(l.index, l.Len())
	}
	return l.index
}

// growIndex does one step of replacing an index that is nearly full.
func (l *Log) growIndex() {
	size := len(l.index.links)
	if l.larger == nil {
		atCapacity := l.Capacity != 0 && l.Capacity+2*ChunkEntries <= uint64(size)
		if atCapacity || l.Len() < size-size/growShare {
			return
		}
		l.larger = l.newIndex(size)
	}
	l.fill(l.larger, 2*growShare)
	if l.larger.end == l.End() {
		l.index, l.larger = l.larger, nil
	}
}

// fill adds up to limit of the entries that a table lacks.
func (l *Log) fill(x *index, limit int) {
	start := l.Start()
	x.end = max(x.end, start)
	for end := min(l.End(), x.end+uint64(limit)); x.end < end; {
		group := make([]Request, 0, prefetchRequests)
		for number := x.end; number < end && len(group) < cap(group); number++ {
			group = append(group, l.At(number).Request())
		}
		x.prefetch(group)
		for _, r := range group {
			x.add(r, start)
		}
	}
}

// Prefetch speeds up finding and adding the given requests. A large index is not in the processor's
// cache, and this lets the misses overlap.
func (l *Log) Prefetch(requests []Request) {
	if l.index == nil || l.Len() == 0 {
		return
	}
	for group := range slices.Chunk(requests, prefetchRequests) {
		l.index.prefetch(group)
	}
}

// prefetch loads the buckets of at most prefetchRequests requests.
func (x *index) prefetch(requests []Request) {
	var heads [prefetchRequests]*uint64
	for i, r := range requests {
		heads[i], _ = x.head(r)
	}
	for _, head := range heads[:len(requests)] {
		prefetch.Line(head)
	}
}

// head returns a request's bucket, which the low bits of its hash select. The two highest groups of four
// bits select the request's two bits in the bucket's Bloom filter, which are returned as mask.
func (x *index) head(r Request) (head *uint64, mask uint64) {
	hash := maphash.Comparable(x.seed, [3]uint64{uint64(r.Position), r.ID[0], r.ID[1]})
	mask = 1<<(hash>>56%filterBits) | 1<<(hash>>60%filterBits)
	return &x.heads[hash&uint64(len(x.heads)-1)], mask
}

// link returns the place of an entry in the ring, whose size is a power of two.
func (x *index) link(number uint64) *uint32 { return &x.links[number&uint64(len(x.links)-1)] }

// add indexes the request of the next log entry. start is the index of the oldest one.
func (x *index) add(r Request, start uint64) {
	number := x.end
	x.end++
	head, filter := x.head(r)
	back := uint64(0) // A distance of 0 ends the chain.
	afterNewest, oldFilter := *head>>filterBits, *head&(1<<filterBits-1)
	// If the bucket's newest entry has expired, so has its whole chain, and the filter starts afresh.
	if afterNewest > start {
		back, filter = number+1-afterNewest, filter|oldFilter
	}
	*x.link(number) = uint32(back)
	*head = (number+1)<<filterBits | filter
}
