package disk

import (
	"cmp"
	"slices"
	"sort"
	"sync"

	"github.com/seqsvr/seqsvr/internal/budget"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk/files"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// overlay holds the changes since the last flush in memory.
type overlay struct {
	opts Options

	mu     sync.RWMutex
	active *generation
	// flushAt is the number of changed keys at which the next flush starts.
	flushAt int
	// flushing is the number of change sets in the running flush. Its progress goes from 0 to 1.
	flushing int
	progress float64
	// frozen lists the immutable change sets that await a flush, oldest first. Only the flusher
	// removes them.
	frozen []*generation
	// requestIDs is the number of request IDs that the state holds in memory.
	requestIDs int
	// requestsFrozen is the running total of recorded request IDs when the last flush was
	// scheduled.
	requestsFrozen uint64
	// number of callers that are waiting for a flush
	awaited int
	err     error
	// progressed is closed and replaced whenever a flush makes progress or fails.
	progressed chan struct{}

	wake chan struct{}
}

func (o *overlay) written(k terms.Key) recordChange {
	o.mu.RLock()
	defer o.mu.RUnlock()
	w := o.active.records[k]
	for i := len(o.frozen) - 1; i >= 0 && w.kind == recordUnchanged; i-- {
		w = o.frozen[i].records[k]
	}
	return w
}

func (o *overlay) writtenGaps(k terms.Key) ([]state.Gap, bool) {
	o.mu.RLock()
	defer o.mu.RUnlock()
	gaps, ok := o.active.gaps[k]
	for i := len(o.frozen) - 1; i >= 0 && !ok; i-- {
		gaps, ok = o.frozen[i].gaps[k]
	}
	return gaps, ok
}

// Put changes a record in memory. A later Commit associates the change with a Raft index.
func (o *overlay) Put(k terms.Key, r state.Record) {
	o.mu.Lock()
	o.active.put(k, r)
	o.mu.Unlock()
}

// PutGaps replaces a key's gaps in memory, and retains g. If the key has no record, the caller must
// add one before the next Commit.
func (o *overlay) PutGaps(k terms.Key, g []state.Gap) {
	o.mu.Lock()
	o.active.putGaps(k, g)
	o.mu.Unlock()
}

// Delete removes a key and its gaps in memory.
func (o *overlay) Delete(k terms.Key) {
	o.mu.Lock()
	o.active.delete(k)
	o.mu.Unlock()
}

// A flush starts after flushRequests new request IDs. This bounds the size of the transaction that
// writes them.
const flushRequests = 256 << 10

// frozenMax limits the sets of unflushed changes, because a lookup may have to search them all.
// Reaching the limit starts a flush.
const frozenMax = 32

// flushable returns the oldest unflushed changes, up to the end of the last complete Raft entry.
// The caller holds o.mu.
func (o *overlay) flushable() []*generation {
	for i := len(o.frozen); i > 0; i-- {
		if o.frozen[i-1].head != nil {
			return o.frozen[:i]
		}
	}
	return nil
}

func (o *overlay) dirtyLocked() int {
	n := len(o.active.records)
	for _, g := range o.frozen {
		n += len(g.records)
	}
	return n
}

// weight estimates the memory use of change sets, in keys. A changed gap list counts as one key.
func weight(gens ...*generation) (n int) {
	for _, g := range gens {
		n += len(g.records) + len(g.gaps)
	}
	return n
}

// backlog returns the unflushed changes as a fraction of their limit. Writers block at 1. The limit
// rises as the running flush progresses, which avoids one long stall. The caller holds o.mu.
func (o *overlay) backlog() float64 {
	complete := len(o.flushable())
	if complete == 0 {
		return 0
	}
	waiting := weight(o.frozen[cmp.Or(o.flushing, complete):]...) + weight(o.active)
	return float64(waiting) / (float64(o.opts.HardKeys) * o.share() / 2 * (1 + 3*o.progress) / 4)
}

// share returns the fraction of the memory budget that unflushed keys may use. Cached request IDs
// take the rest, but never more than half. The caller holds o.mu.
func (o *overlay) share() float64 {
	return max(0.5, 1-float64(o.requestIDs/budget.IDsPerKey)/float64(o.opts.HardKeys))
}

// head holds the data that a flush writes in addition to the changed keys.
type head struct {
	// the applied index and metadata, in the format of files.EncodeHead
	encoded []byte
	// requests holds the recent request IDs. It is nil if they are already on disk.
	requests *requestLogs
}

func headOf(index uint64, meta *state.Meta) *head {
	return &head{files.EncodeStoredHead(index, meta), requestLogsOf(meta)}
}

// freeze makes the current set of changes immutable and starts a new set. It also schedules a
// flush, unless the argument is nil. The caller holds o.mu.
func (o *overlay) freeze(head *head) {
	o.active.head = head
	o.frozen = append(o.frozen, o.active)
	o.active = newGeneration()
	if head != nil {
		o.flushAt, o.requestsFrozen = flushThreshold(o.opts), head.requests.requests.End()
		notify.Ring(o.wake)
	}
}

func flushThreshold(o Options) int { return o.FlushKeys + int(o.Spread()*float64(o.FlushKeys)) }

// Dirty is the number of changed keys that are not in the file yet.
func (o *overlay) Dirty() int {
	o.mu.RLock()
	defer o.mu.RUnlock()
	return o.dirtyLocked()
}

// signal wakes all goroutines that wait for flush progress. The caller holds o.mu.
func (o *overlay) signal() {
	close(o.progressed)
	o.progressed = make(chan struct{})
}

func (o *overlay) panicIfFailedLocked() {
	if o.err != nil {
		panic(o.err)
	}
}

// A generation is a set of unflushed changes. The newest one is modified only by the goroutine that
// applies Raft entries, under overlay.mu. Older ones are immutable.
type generation struct {
	// records has an entry for every changed key. It contains no pointers, so the garbage collector
	// does not scan it.
	records map[terms.Key]recordChange
	// gaps holds the changed gap lists. Few keys have one.
	gaps map[terms.Key][]state.Gap
	// head is the Raft index and metadata to save with these changes. It is nil if the changes may
	// include only part of a Raft entry, in which case a flush must not end with them.
	head *head

	sorting sync.Once
	sorted  []keyedChange
}

// keyedChange is a change together with its key, so that sorting needs no map lookups.
type keyedChange struct {
	key terms.Key
	change
}

// byKey implements sort.Interface, because slices.SortFunc would copy two elements per comparison.
type byKey []keyedChange

func (s byKey) Len() int           { return len(s) }
func (s byKey) Less(i, j int) bool { return s[i].key.Compare(s[j].key) < 0 }
func (s byKey) Swap(i, j int)      { s[i], s[j] = s[j], s[i] }

func newGeneration() *generation {
	return &generation{records: map[terms.Key]recordChange{}, gaps: map[terms.Key][]state.Gap{}}
}

type recordChange struct {
	record state.Record
	kind   changeKind
}

type change struct {
	recordChange
	// gaps is the key's new gap list, or nil if the gaps are unchanged.
	gaps *[]state.Gap
}

type changeKind uint8

const (
	recordUnchanged changeKind = iota
	present
	absent
)

func (g *generation) put(k terms.Key, r state.Record) { g.records[k] = recordChange{r, present} }

func (g *generation) putGaps(k terms.Key, gaps []state.Gap) {
	g.gaps[k] = gaps
	if _, ok := g.records[k]; !ok {
		g.records[k] = recordChange{}
	}
}

func (g *generation) delete(k terms.Key) {
	g.records[k], g.gaps[k] = recordChange{kind: absent}, nil
}

func (g *generation) with(k terms.Key, w recordChange) change {
	c := change{recordChange: w}
	if gaps, ok := g.gaps[k]; ok {
		c.gaps = &gaps
	}
	return c
}

// inOrder sorts the changes by key and caches the result. No change may be added afterwards.
func (g *generation) inOrder() []keyedChange {
	g.sorting.Do(func() {
		g.sorted = make([]keyedChange, 0, len(g.records))
		for k, w := range g.records {
			g.sorted = append(g.sorted, keyedChange{k, g.with(k, w)})
		}
		sort.Sort(byKey(g.sorted))
	})
	return g.sorted
}

func (c change) over(old change) change {
	if c.kind == recordUnchanged {
		c.recordChange = old.recordChange
	}
	if c.gaps == nil {
		c.gaps = old.gaps
	}
	return c
}

// applyTo applies the change to a key's record, and reports whether the record exists afterwards.
func (c *change) applyTo(kr *KeyRecord, known bool) bool {
	if c.gaps != nil {
		kr.Gaps = *c.gaps
	}
	if c.kind != recordUnchanged {
		kr.Record, known = c.record, c.kind == present
	}
	return known
}

// changes is an iterator that merges several change sets in key order. Its lists hold the remaining
// changes of each set, newest set first.
type changes struct{ lists [][]keyedChange }

// changesFrom returns an iterator that starts at the given key. The change sets must be oldest
// first.
func changesFrom(gens []*generation, first terms.Key) *changes {
	c := &changes{}
	for _, g := range slices.Backward(gens) {
		list := g.inOrder()
		at, _ := slices.BinarySearchFunc(list, first, func(x keyedChange, k terms.Key) int { return x.key.Compare(k) })
		c.lists = append(c.lists, list[at:])
	}
	return c
}

// remaining returns the number of changes left. A key counts once per change set that contains it.
func (c *changes) remaining() (n int) {
	for _, l := range c.lists {
		n += len(l)
	}
	return n
}

// peek returns the combined change to the lowest remaining key, or false if none remains.
func (c *changes) peek() (first keyedChange, more bool) {
	for _, l := range c.lists {
		switch {
		case len(l) == 0:
		case !more || l[0].key.Compare(first.key) < 0:
			first, more = l[0], true
		case l[0].key == first.key:
			first.change = first.over(l[0].change)
		}
	}
	return first, more
}

// pop advances past the given key, which must be the lowest remaining one.
func (c *changes) pop(first terms.Key) {
	for i, l := range c.lists {
		if len(l) > 0 && l[0].key == first {
			c.lists[i] = l[1:]
		}
	}
}
