package disk

import (
	"cmp"
	"slices"

	"github.com/seqsvr/seqsvr/internal/prefetch"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// mergeRuns combines runs, which must be oldest first, into one.
func mergeRuns(runs []*run) *run {
	if !followEachOther(runs) {
		return interleave(runs)
	}
	merged := runs[0]
	for _, r := range runs[1:] {
		merged = join(merged, r)
	}
	return merged
}

// interleave merges runs by copying every change.
func interleave(runs []*run) *run {
	b := newRunBuilder(countOf(runs))
	for all := changesFrom(runs, terms.Key{}); all.more(); all.advance() {
		b.add(all.key, all.encoded)
	}
	return b.finish()
}

// followEachOther reports whether most of each run lies after the end of the one before, as in bulk work.
// Some overlap is usual even then, because concurrent batches overtake each other.
func followEachOther(runs []*run) bool {
	for i := 1; i < len(runs); i++ {
		older, newer := runs[i-1], runs[i]
		if older.count == 0 || newer.count == 0 {
			return false
		}
		if from, to := overlap(older, newer); from <= len(older.chunks)/2 || to > len(newer.chunks)/2 {
			return false
		}
	}
	return true
}

// overlap returns the chunks in which two runs may interleave: older.chunks[from:] and newer.chunks[:to].
// Neither run may be empty.
func overlap(older, newer *run) (from, to int) {
	return older.chunkOf(newer.firsts[0]), newer.chunkOf(older.last) + 1
}

// join merges two runs by copying only their overlap, and shares the other chunks. The result has no
// filter. Building one would take a pass over all keys, and bulk work leaves few keys in its range that a
// filter could rule out.
func join(older, newer *run) *run {
	from, to := overlap(older, newer)
	var b runBuilder
	all := changesFrom([]*run{older.slice(from, len(older.chunks)), newer.slice(0, to)}, terms.Key{})
	for ; all.more(); all.advance() {
		b.add(all.key, all.encoded)
	}
	middle := b.finish()
	repeated := all.passed - middle.count
	joined := &run{
		chunks: slices.Concat(older.chunks[:from], middle.chunks, newer.chunks[to:]),
		firsts: slices.Concat(older.firsts[:from], middle.firsts, newer.firsts[to:]),
		last:   middle.last,
		count:  older.count + newer.count - repeated,
	}
	if to < len(newer.chunks) {
		joined.last = newer.last
	}
	return joined
}

// slice returns a range of chunks as a run that can only be iterated over.
func (r *run) slice(from, to int) *run {
	return &run{chunks: r.chunks[from:to], firsts: r.firsts[from:to]}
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

// runCursor reads one run.
type runCursor struct {
	// The current change is chunk[from:to].
	key      terms.Key
	from, to int
	chunk    []byte
	// chunks holds the chunks after the current one.
	chunks [][]byte
	// age is 0 for the newest of the runs that are read together.
	age int
}

func (c *runCursor) change() encodedChange { return c.chunk[c.from:c.to] }

// advance moves to the next change, and reports whether there is one.
func (c *runCursor) advance() bool {
	if c.to == len(c.chunk) {
		if len(c.chunks) == 0 {
			return false
		}
		c.chunk, c.chunks, c.to = c.chunks[0], c.chunks[1:], 0
		if len(c.chunks) > 0 {
			prefetch.Bytes(c.chunks[0])
		}
	}
	next := firstChange(c.chunk[c.to:])
	c.key, c.from, c.to = next.key(), c.to, c.to+len(next)
	return true
}

func (c *runCursor) precedes(other *runCursor) bool {
	if c.key.Space == other.key.Space && c.key.Hi != other.key.Hi {
		return c.key.Hi < other.key.Hi
	}
	return cmp.Or(c.key.Compare(other.key), c.age-other.age) < 0
}

// changes reads several runs in key order, and combines the changes to each key.
type changes struct {
	// cursors holds the runs that have changes left, with the lowest key first, and the newest run first
	// among equal keys.
	cursors []*runCursor
	// key and encoded are the current key and its change. At the end, encoded is nil.
	key     terms.Key
	encoded encodedChange
	// passed counts the runs' changes that have been read.
	passed int
}

// changesFrom returns an iterator that starts at the given key. The runs must be oldest first.
func changesFrom(runs []*run, first terms.Key) *changes {
	all := &changes{}
	for i, r := range runs {
		c := &runCursor{chunks: r.chunks[r.chunkOf(first):], age: len(runs) - 1 - i}
		for c.advance() {
			if c.key.Compare(first) >= 0 {
				all.cursors = slices.Insert(all.cursors, 0, c)
				all.sortFirst()
				break
			}
		}
	}
	all.advance()
	return all
}

func (all *changes) more() bool { return all.encoded != nil }

func (all *changes) current() keyedChange { return keyedChange{all.key, all.encoded} }

// advance moves to the next key.
func (all *changes) advance() {
	if len(all.cursors) == 0 {
		all.encoded = nil
		return
	}
	all.key, all.encoded = all.cursors[0].key, all.cursors[0].change()
	for {
		all.passed++
		if all.cursors[0].advance() {
			all.sortFirst()
		} else {
			all.cursors = all.cursors[1:]
		}
		if len(all.cursors) == 0 || all.cursors[0].key != all.key {
			return
		}
		all.encoded = all.encoded.over(all.cursors[0].change())
	}
}

// sortFirst moves the first cursor to its place among the others.
func (all *changes) sortFirst() {
	cursors := all.cursors
	for i := 1; i < len(cursors) && cursors[i].precedes(cursors[i-1]); i++ {
		cursors[i], cursors[i-1] = cursors[i-1], cursors[i]
	}
}
