// Package changefeed keeps the latest committed changes of the keys in exact spaces, so that AllocSvrs
// can wake their watchers.
//
// A position in the feed is a Raft index. Every replica keeps its own log of the entries that it has
// applied, so a reader continues at a new leader from where it was. A reader either gets every change
// after its position, or is told that the feed has restarted and that it must read its keys.
package changefeed

import (
	"encoding/binary"
	"fmt"
	"sort"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const (
	// Capacity is how many changes a store keeps, in 10 MB. At the highest rate of an exact space, that
	// covers an election several times over.
	Capacity = 1 << 18
	// pageChanges is the size from which a page ends with its current entry.
	pageChanges = 16 << 10
	// changeBytes is the encoded size of a change: the space, the two halves of the key, and the value.
	changeBytes = 2 + 8 + 8 + 8
)

type change struct {
	index uint64
	key   terms.Key
	value terms.Seq
}

// Log is a ring of the latest changes. The lock of the state machine must guard all methods but Grown.
type Log struct {
	capacity int
	// ring grows up to the capacity. oldest is the position of its first change.
	ring   []change
	oldest int
	// The log has every change of the entries in (floor, applied].
	floor, applied uint64
	// index is the entry that is being applied, and added is set once it has changed a key.
	index uint64
	added bool
	grown *notify.Signal
}

// New returns an empty log for a state that includes the entries up to applied.
func New(capacity int, applied uint64) *Log {
	return &Log{capacity: capacity, floor: applied, applied: applied, grown: notify.NewSignal()}
}

// Begin starts the entry with the given index. End must follow before the log is read.
func (l *Log) Begin(index uint64) { l.index, l.added = index, false }

// Add records that the current entry has set a key's counter.
func (l *Log) Add(key terms.Key, value terms.Seq) {
	c := change{l.index, key, value}
	l.added = true
	if len(l.ring) < l.capacity {
		l.ring = append(l.ring, c)
		return
	}
	l.floor = l.ring[l.oldest].index
	l.ring[l.oldest] = c
	l.oldest = (l.oldest + 1) % l.capacity
}

// End publishes the current entry.
func (l *Log) End() {
	l.applied = l.index
	if l.added {
		l.grown.Give()
	}
}

// Skip empties the log, because a snapshot has replaced the entries up to applied.
func (l *Log) Skip(applied uint64) {
	l.ring, l.oldest = nil, 0
	l.floor, l.applied = applied, applied
	l.grown.Give()
}

// Grown returns a channel that is closed when there is something new to read.
func (l *Log) Grown() <-chan struct{} { return l.grown.Wait() }

func (l *Log) at(i int) *change { return &l.ring[(l.oldest+i)%len(l.ring)] }

// Read returns the changes after a position. Position 0 starts a feed.
func (l *Log) Read(after uint64) *seqpb.FeedPage {
	page := &seqpb.FeedPage{Position: l.applied}
	if after == 0 || after < l.floor || after > l.applied {
		page.Restarted = true
		return page
	}
	first := sort.Search(len(l.ring), func(i int) bool { return l.at(i).index > after })
	end := min(first+pageChanges, len(l.ring))
	for end < len(l.ring) && l.at(end).index == l.at(end-1).index {
		end++
	}
	if end < len(l.ring) {
		page.Position, page.More = l.at(end-1).index, true
	}
	page.Changes = make([]byte, 0, (end-first)*changeBytes)
	for i := first; i < end; i++ {
		c := l.at(i)
		page.Changes = Append(page.Changes, c.key, c.value)
	}
	return page
}

// Append encodes a change.
func Append(b []byte, key terms.Key, value terms.Seq) []byte {
	b = binary.LittleEndian.AppendUint16(b, uint16(key.Space))
	b = binary.LittleEndian.AppendUint64(b, key.Hi)
	b = binary.LittleEndian.AppendUint64(b, key.Lo)
	return binary.LittleEndian.AppendUint64(b, uint64(value))
}

// Page is a message that has encoded changes.
type Page interface{ GetChanges() []byte }

// Len returns the number of changes in a page.
func Len(page Page) int { return len(page.GetChanges()) / changeBytes }

// Each calls f for the changes of a page, in the order of their commits.
func Each(page Page, f func(terms.Key, terms.Seq)) error {
	changes := page.GetChanges()
	if len(changes)%changeBytes != 0 {
		return fmt.Errorf("a page of the change feed has %d bytes, which is no multiple of %d", len(changes), changeBytes)
	}
	for b := changes; len(b) > 0; b = b[changeBytes:] {
		key := terms.Key{
			Space: terms.SpaceID(binary.LittleEndian.Uint16(b)),
			Hi:    binary.LittleEndian.Uint64(b[2:]),
			Lo:    binary.LittleEndian.Uint64(b[10:]),
		}
		f(key, terms.Seq(binary.LittleEndian.Uint64(b[18:])))
	}
	return nil
}
