package disk

import (
	"cmp"
	"slices"
	"sync"

	"github.com/seqsvr/seqsvr/internal/prefetch"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// A table holds the newest changes, in a form that is quick to modify. Only the goroutine that applies
// Raft entries writes to it, under overlay.mu. A frozen table is immutable.
//
// It is not a Go map, because most lookups are for keys that it lacks. Its index is small enough to
// stay in the processor's cache, and new entries are written in sequence.
type table struct {
	// entries has one element for every changed key. It contains no pointers, so the garbage collector
	// does not scan it.
	entries []tableEntry
	// slots is a hash table with linear probing, which is at most half full. A slot is 0, or holds 8
	// bits of a key's hash above 1 + the key's index in entries.
	slots []uint32
	// gaps holds the changed gap lists. Few keys have one.
	gaps map[terms.Key][]state.Gap
	// head is the Raft index and metadata to save with a frozen table. It is nil if the table may
	// end within a Raft entry, in which case a checkpoint must not end with it.
	head *head

	sorting sync.Once
	sorted  *run
}

type tableEntry struct {
	key terms.Key
	recordChange
}

const (
	slotIndexBits = 24
	slotIndexMask = 1<<slotIndexBits - 1
	tableSlotsMin = 64
)

// newTable returns a table with room for about the given number of keys. It grows if necessary.
func newTable(keys int) *table {
	t := &table{entries: make([]tableEntry, 0, keys), gaps: map[terms.Key][]state.Gap{}}
	t.reindex(keys)
	return t
}

func (t *table) len() int { return len(t.entries) }

// reindex builds an index with room for the given number of keys.
func (t *table) reindex(keys int) {
	size := tableSlotsMin
	for size < 2*keys {
		size *= 2
	}
	t.slots = make([]uint32, size)
	for i := range t.entries {
		hash := hashOf(t.entries[i].key)
		*t.slotOf(t.entries[i].key, hash) = slotTag(hash) | uint32(i+1)
	}
}

func slotTag(hash uint64) uint32 { return uint32(hash>>32) &^ slotIndexMask }

// slotOf returns the key's slot, or the empty one in which it belongs.
func (t *table) slotOf(k terms.Key, hash uint64) *uint32 {
	for at := hash; ; at++ {
		slot := &t.slots[at&uint64(len(t.slots)-1)]
		if *slot == 0 || (*slot&^slotIndexMask == slotTag(hash) && t.entries[*slot&slotIndexMask-1].key == k) {
			return slot
		}
	}
}

func (t *table) prefetch(hash uint64) { prefetch.Line(&t.slots[hash&uint64(len(t.slots)-1)]) }

// find returns the change to the record of a key with the given hash, or the zero value.
func (t *table) find(k terms.Key, hash uint64) recordChange {
	if slot := *t.slotOf(k, hash); slot != 0 {
		return t.entries[slot&slotIndexMask-1].recordChange
	}
	return recordChange{}
}

func (t *table) set(k terms.Key, c recordChange) {
	hash := hashOf(k)
	slot := t.slotOf(k, hash)
	if *slot != 0 {
		t.entries[*slot&slotIndexMask-1].recordChange = c
		return
	}
	if t.len() == slotIndexMask {
		panic("disk: too many keys were changed without a Commit")
	}
	t.entries = append(t.entries, tableEntry{k, c})
	*slot = slotTag(hash) | uint32(t.len())
	if 2*t.len() > len(t.slots) {
		t.reindex(t.len())
	}
}

func (t *table) put(k terms.Key, r state.Record) { t.set(k, recordChange{r, present}) }

// putGaps gives the key an entry if it has none, because inOrder visits only the entries.
func (t *table) putGaps(k terms.Key, gaps []state.Gap) {
	t.set(k, t.find(k, hashOf(k)))
	t.gaps[k] = gaps
}

func (t *table) delete(k terms.Key) {
	t.set(k, recordChange{kind: absent})
	t.gaps[k] = nil
}

// inOrder converts a frozen table to a run, once.
func (t *table) inOrder() *run {
	t.sorting.Do(func() {
		b := newRunBuilder(t.len())
		var encoded []byte
		for _, p := range t.placesInOrder() {
			e := &t.entries[p.entry]
			c := change{recordChange: e.recordChange}
			if gaps, ok := t.gaps[e.key]; ok {
				c.gaps = new(gaps)
			}
			encoded = appendChange(encoded[:0], e.key, c)
			b.add(e.key, encoded)
		}
		t.sorted = b.finish()
	})
	return t.sorted
}

// A place is the part of an entry's key that nearly always decides its order. Sorting places moves far
// less memory than sorting entries.
type place struct {
	hi    uint64
	entry uint32
	space terms.SpaceID
}

func (t *table) placesInOrder() []place {
	places := make([]place, t.len())
	for i := range t.entries {
		places[i] = place{t.entries[i].key.Hi, uint32(i), t.entries[i].key.Space}
	}
	slices.SortFunc(places, func(a, b place) int {
		if a.space == b.space && a.hi != b.hi {
			return cmp.Compare(a.hi, b.hi)
		}
		return t.entries[a.entry].key.Compare(t.entries[b.entry].key)
	})
	return places
}
