package keywatch

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"

	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// Config configures an Index.
type Config struct {
	Sections int
	Source   Source
	Feed     Feed
	// Throttle paces the reads from the stores.
	Throttle *admission.Throttle
	// Watched counts the keys of all subscriptions.
	Watched *atomic.Int64
}

// Source reads the values of keys. Each method makes one attempt, and sets every Read's outcome.
type Source interface {
	// Peek uses only the node's memory, and does not block.
	Peek([]Read)
	// Fetch also asks the stores.
	Fetch(context.Context, []Read)
}

// Read is a key and the result of reading it.
type Read struct {
	Key     terms.Key
	Outcome Outcome
	Value   terms.Seq
	// Failure is set if the outcome is Refused or Moving.
	Failure *status.Failure
}

// Outcome is how a read ended.
type Outcome uint8

const (
	// NeedsStores means that the stores were not asked, or did not answer.
	NeedsStores Outcome = iota
	// Found means that the value includes every number issued before the read began.
	Found
	// Refused means that this node cannot watch the key.
	Refused
	// Moving means that the key is between two owners, and that the next one is not known yet.
	Moving
)

// Index holds the watched keys of one node.
type Index struct {
	cfg    Config
	shards []shard // one for each section
	reader reader
	closed *notify.Failure
	// pace counts the messages of all subscriptions.
	pace     Pace
	progress progress

	mu sync.Mutex
	// spaces counts the watchers of each space that has any.
	spaces        map[terms.SpaceID]int
	spacesChanged chan struct{}
}

type shard struct {
	// size is len(entries). It spares the allocations of an unwatched section the lock.
	size atomic.Int32

	// mu also guards the entries, and the links of the watchers in their idle lists.
	mu      sync.Mutex
	entries map[terms.Key]*entry
}

// An entry is a key that has watchers.
type entry struct {
	key terms.Key
	// value is the highest number that Reached has reported.
	value terms.Seq
	// idle lists the watchers that have seen value and invalidations. A change moves them to their
	// subscriptions, so further changes cost nothing until a subscription has caught up.
	idle *watcher
	// invalidations counts the calls of Invalidate.
	invalidations uint32
	watchers      int32
}

// New returns an empty index. Its subscriptions need Run.
func New(cfg Config) *Index {
	return &Index{
		cfg: cfg, shards: make([]shard, cfg.Sections), closed: notify.NewFailure(),
		reader: reader{source: cfg.Source, throttle: cfg.Throttle, wake: make(chan struct{}, 1)},
		spaces: map[terms.SpaceID]int{}, spacesChanged: make(chan struct{}, 1),
	}
}

// Run reads keys from the stores until ctx ends.
func (x *Index) Run(ctx context.Context) { x.reader.run(ctx) }

// Close ends all present and future subscriptions with an error.
func (x *Index) Close(why error) { x.closed.Set(why) }

// Closed reports whether Close has been called.
func (x *Index) Closed() bool { return x.closed.Err() != nil }

// Spaces returns the spaces that have watched keys.
func (x *Index) Spaces() map[terms.SpaceID]int {
	x.mu.Lock()
	defer x.mu.Unlock()
	return maps.Clone(x.spaces)
}

// SpacesChanged signals that a space has got its first watched key, or lost its last. It must have
// only one receiver.
func (x *Index) SpacesChanged() <-chan struct{} { return x.spacesChanged }

func (x *Index) countWatcher(space terms.SpaceID, delta int) {
	x.cfg.Watched.Add(int64(delta))
	x.mu.Lock()
	defer x.mu.Unlock()
	before := x.spaces[space]
	x.spaces[space] += delta
	if x.spaces[space] == 0 {
		delete(x.spaces, space)
	}
	if before == 0 || before+delta == 0 {
		notify.Ring(x.spacesChanged)
	}
}

func (x *Index) shardOf(k terms.Key) *shard { return &x.shards[k.Section(uint32(len(x.shards)))] }

// Reached reports that a key's counter has reached a value. Call it after a read would return that value.
func (x *Index) Reached(k terms.Key, value terms.Seq) {
	sh := x.shardOf(k)
	if sh.size.Load() == 0 {
		return
	}
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if e := sh.entries[k]; e != nil && value > e.value {
		e.value = value
		e.wake()
	}
}

// Invalidate makes a key's watchers read it again.
func (x *Index) Invalidate(k terms.Key) {
	sh := x.shardOf(k)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if e := sh.entries[k]; e != nil {
		e.invalidate()
	}
}

// InvalidateSection calls Invalidate for the keys of a section that match.
func (x *Index) InvalidateSection(no terms.Section, match func(terms.Key) bool) {
	sh := &x.shards[no]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	for k, e := range sh.entries {
		if match(k) {
			e.invalidate()
		}
	}
}

// InvalidateAll calls Invalidate for the keys that match.
func (x *Index) InvalidateAll(match func(terms.Key) bool) {
	for no := range x.shards {
		x.InvalidateSection(terms.Section(no), match)
	}
}

func (e *entry) invalidate() {
	e.invalidations++
	e.wake()
}

func (e *entry) wake() {
	for e.idle != nil {
		w := e.idle
		e.unlink(w)
		w.sub.push(w)
	}
}

func (e *entry) link(w *watcher) {
	w.idle, w.prev, w.next = true, nil, e.idle
	if e.idle != nil {
		e.idle.prev = w
	}
	e.idle = w
}

func (e *entry) unlink(w *watcher) {
	if w.prev == nil {
		e.idle = w.next
	} else {
		w.prev.next = w.next
	}
	if w.next != nil {
		w.next.prev = w.prev
	}
	w.idle, w.prev, w.next = false, nil, nil
}

// join adds a watcher to its key's entry.
func (x *Index) join(k terms.Key, w *watcher) {
	x.countWatcher(k.Space, 1)
	sh := x.shardOf(k)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	e := sh.entries[k]
	if e == nil {
		if sh.entries == nil {
			sh.entries = map[terms.Key]*entry{}
		}
		e = &entry{key: k}
		sh.entries[k] = e
		sh.size.Add(1)
	}
	e.watchers++
	w.entry, w.value, w.invalidations = e, e.value, e.invalidations
	e.link(w)
}

func (x *Index) leave(w *watcher) {
	e := w.entry
	x.countWatcher(e.key.Space, -1)
	sh := x.shardOf(e.key)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if w.idle {
		e.unlink(w)
	}
	e.watchers--
	if e.watchers > 0 {
		return
	}
	delete(sh.entries, e.key)
	if sh.size.Add(-1) == 0 {
		sh.entries = nil // A map never shrinks.
	}
}

// rejoin makes a woken watcher idle again, and returns its entry's state in the same step, so that it
// misses no change.
func (x *Index) rejoin(w *watcher) (value terms.Seq, invalidations uint32) {
	e := w.entry
	sh := x.shardOf(e.key)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	e.link(w)
	return e.value, e.invalidations
}
