// Package requestlog records the numbers allocated for each request ID in exact
// spaces, so that a retry gets the same numbers.
//
// A Log is replicated state: the same calls in the same order give the same Log on every replica.
// Entries are appended in chunks, and the oldest chunk is dropped when it is older than RetentionMax or
// when the Log is over its capacity. Written entries never change, so a Clone is cheap, and a flush
// writes only the chunks that are new.
//
// # Age
//
// An entry's age is the time that its Set's leaders have measured, each on its own monotonic clock,
// since the entry was added to this Log. It is never more than the time since the request was first
// sent, so an ID expires late but never early. Two rules make that so:
//
//   - The Log's clock (Header.AgeMS) moves only by the time between two readings of one leader. It
//     stands still across elections and restarts, and no wall clock and no other Set affects it.
//   - Entries are added only just after a reading: an allocation's by the round that carries it, and a
//     migration's after an empty round. A migrated entry thus starts again at age 0.
//
// Below cluster version 5 the clock follows the wall clock instead; see Log.Tick. Unix times serve
// only to tell users how far back the Log is complete.
package requestlog

import (
	"encoding/binary"
	"slices"
	"sort"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
)

const (
	// RetentionMax is how long entries are kept, unless the log reaches its capacity first.
	RetentionMax = 20 * time.Minute
	// ChunkEntries is the number of log entries per chunk. Only the newest chunk may have fewer.
	ChunkEntries = 1024
	// tickMax limits how far the log's clock advances in one step, so that a jump of the system
	// clock does not expire entries early.
	tickMax = time.Minute
)

// Request identifies an allocation.
type Request struct {
	Space    terms.SpaceID
	Position terms.Position
	// ID is the client's request ID, mixed with part of the key. This tells apart requests that
	// have the same ID but are for different keys with the same hash.
	ID [2]uint64
}

// RequestOf returns the value under which the log stores a client's request ID for a key.
func RequestOf(k terms.Key, id [16]byte) Request {
	return Request{k.Space, k.Position(), [2]uint64{binary.BigEndian.Uint64(id[:]) ^ k.Lo, binary.BigEndian.Uint64(id[8:])}}
}

// Entry is a Request and the numbers allocated for it. It repeats the Request's fields so that it
// packs into 40 bytes.
type Entry struct {
	Position terms.Position
	ID       [2]uint64
	First    terms.Seq
	Count    uint32
	Space    terms.SpaceID
	// Counted is set if Evicted must mark the ID when it is dropped. Cluster version 6 introduced it.
	Counted bool
}

// Request returns the request for which the entry's numbers were allocated.
func (e *Entry) Request() Request { return Request{e.Space, e.Position, e.ID} }

// Answered returns a log entry which records that the request received count numbers, starting at
// first.
func (r Request) Answered(first terms.Seq, count uint32) Entry {
	return Entry{Position: r.Position, ID: r.ID, First: first, Count: count, Space: r.Space}
}

// Chunk is a group of consecutive entries. Its timestamps record when its newest entry was added.
type Chunk struct {
	NowMS, AgeMS int64
	Entries      []Entry
}

// Header holds the request log's clock, capacity and other metadata.
type Header struct {
	// First is the number of the oldest chunk. Chunks are numbered from 0.
	First uint64
	// NowMS is the leader's Unix time in milliseconds at the last call to Advance. AgeMS is the
	// clock on which entries age.
	NowMS, AgeMS int64
	// SinceMS is a Unix time in milliseconds. Requests older than that may be missing from the log.
	SinceMS int64
	// EvictedMS is the Unix time, in milliseconds, of the newest entry dropped to stay within
	// Capacity.
	EvictedMS int64
	// Capacity is the maximum number of entries to keep, or 0 if no limit has been set.
	Capacity uint64
}

// Log remembers recent request IDs and their results, so that a retry gets the same numbers. The
// zero value is an empty log. It is not safe for concurrent use.
type Log struct {
	Header
	Chunks []Chunk
	// index is built on first use. larger is its successor while that is being filled.
	index, larger *index
}

// Clone returns an independent copy of the Log.
func (l *Log) Clone() Log {
	c := Log{Header: l.Header, Chunks: slices.Clone(l.Chunks)}
	if n := len(c.Chunks); n > 0 {
		c.Chunks[n-1].Entries = slices.Clip(c.Chunks[n-1].Entries)
	}
	return c
}

// Used reports whether the log has any entries or metadata to store.
func (l *Log) Used() bool { return l.Header != Header{} || len(l.Chunks) > 0 }

// Len is the number of entries.
func (l *Log) Len() int {
	if n := len(l.Chunks); n > 0 {
		return (n-1)*ChunkEntries + len(l.Chunks[n-1].Entries)
	}
	return 0
}

// LenSince returns the number of entries in the chunks that were added to at or after the given age.
func (l *Log) LenSince(ageMS int64) int {
	older := sort.Search(len(l.Chunks), func(i int) bool { return l.Chunks[i].AgeMS >= ageMS })
	return max(0, l.Len()-older*ChunkEntries)
}

// Start returns the index of the oldest log entry. The first entry ever added has index 0.
func (l *Log) Start() uint64 { return l.First * ChunkEntries }

// End returns the index after the newest log entry.
func (l *Log) End() uint64 { return l.Start() + uint64(l.Len()) }

// At returns the log entry with the given index, which must be in [Start, End).
func (l *Log) At(number uint64) *Entry {
	return &l.Chunks[number/ChunkEntries-l.First].Entries[number%ChunkEntries]
}

// Advance sets the log's clocks and returns the chunks that this drops. The age never goes back. A
// nonzero capacity replaces the current limit.
func (l *Log) Advance(nowMS, ageMS int64, capacity uint64) (dropped []Chunk) {
	l.NowMS, l.AgeMS = nowMS, max(l.AgeMS, ageMS)
	if capacity != 0 {
		l.Capacity = capacity
	}
	return l.trim()
}

// Tick is Advance for log entries from before cluster version 5, which age by the wall clock.
func (l *Log) Tick(nowMS int64, capacity uint64) {
	step := min(max(nowMS-l.NowMS, 0), tickMax.Milliseconds())
	l.Advance(nowMS, l.AgeMS+step, capacity)
}

func (l *Log) trim() (dropped []Chunk) {
	for len(l.Chunks) > 1 {
		oldest := l.Chunks[0]
		if expired := l.AgeMS-oldest.AgeMS > RetentionMax.Milliseconds(); !expired {
			if l.Capacity == 0 || uint64(l.Len()-ChunkEntries) < l.Capacity {
				break
			}
			l.EvictedMS = oldest.NowMS
		}
		dropped = append(dropped, oldest)
		l.Chunks[0] = Chunk{}
		l.Chunks, l.First, l.SinceMS = l.Chunks[1:], l.First+1, max(l.SinceMS, oldest.NowMS+1)
	}
	return dropped
}

// CompleteSinceMS returns the Unix time from which the log has every request.
func (l *Log) CompleteSinceMS() int64 { return l.corrected(l.SinceMS) }

// corrected returns the time of a dropped entry. If that is far in the future, the clock has been set
// back since. The entry is then dated by the age of the oldest chunk, which is newer.
func (l *Log) corrected(droppedMS int64) int64 {
	if droppedMS <= l.NowMS+RetentionMax.Milliseconds() || len(l.Chunks) == 0 {
		return droppedMS
	}
	return l.NowMS - (l.AgeMS - l.Chunks[0].AgeMS) + 1
}

// Retention returns how long entries are currently kept: RetentionMax, or less after an eviction.
func (l *Log) Retention(now time.Time) time.Duration {
	if l.EvictedMS == 0 {
		return RetentionMax
	}
	return min(max(now.Sub(time.UnixMilli(l.corrected(l.EvictedMS))), time.Millisecond), RetentionMax)
}

// Find returns the entry of a request, or nil.
func (l *Log) Find(r Request) *Entry {
	x := l.indexed()
	head, mask := x.head(r)
	if *head&mask != mask {
		return nil
	}
	// The search stops at the first entry that has expired.
	for at, start := *head>>filterBits, l.Start(); at > start; {
		if e := l.At(at - 1); e.Request() == r {
			return e
		}
		back := uint64(*x.link(at - 1))
		if back == 0 {
			break
		}
		at -= back
	}
	return nil
}

// Add appends an entry, and returns the chunks that this drops. Its request must not be in the log
// already.
func (l *Log) Add(e Entry) (dropped []Chunk) {
	x := l.indexed()
	if n := len(l.Chunks); n == 0 || len(l.Chunks[n-1].Entries) == ChunkEntries {
		l.Chunks = append(l.Chunks, Chunk{Entries: make([]Entry, 0, ChunkEntries)})
		dropped = l.trim()
	}
	x.add(e.Request(), l.Start())
	last := &l.Chunks[len(l.Chunks)-1]
	last.Entries, last.NowMS, last.AgeMS = append(last.Entries, e), l.NowMS, l.AgeMS
	l.growIndex()
	return dropped
}
