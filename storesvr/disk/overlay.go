package disk

import (
	"cmp"
	"slices"
	"sync"

	"github.com/seqsvr/seqsvr/internal/budget"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk/files"
	"github.com/seqsvr/seqsvr/storesvr/internal/requestlog"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// overlay is what has changed since the last flush.
type overlay struct {
	opts Options

	mu     sync.RWMutex
	active *generation
	// flushAt is the number of changed keys with which a flush starts.
	flushAt int
	// flushing is how many of the frozen generations are being flushed, and progress how far, from 0 to 1.
	flushing int
	progress float64
	// frozen, oldest first, waits for the flusher. The flusher alone removes from it.
	frozen []*generation
	// requestIDs is how many the state has in memory.
	requestIDs int
	// requestsFrozen is where they ended at the last generation with a head.
	requestsFrozen uint64
	// awaited is how many wait for a flush.
	awaited int
	err     error
	// moved is closed and replaced whenever a flush progresses or err is set.
	moved chan struct{}

	// wake has room for one: a generation was frozen.
	wake chan struct{}
}

// written is what the changes in memory say of a record.
func (o *overlay) written(k terms.Key) written {
	o.mu.RLock()
	defer o.mu.RUnlock()
	w := o.active.records[k]
	for i := len(o.frozen) - 1; i >= 0 && w.said == unknown; i-- {
		w = o.frozen[i].records[k]
	}
	return w
}

// writtenGaps is the same for a ledger; false: they say nothing of it.
func (o *overlay) writtenGaps(k terms.Key) ([]state.Gap, bool) {
	o.mu.RLock()
	defer o.mu.RUnlock()
	gaps, ok := o.active.gaps[k]
	for i := len(o.frozen) - 1; i >= 0 && !ok; i-- {
		gaps, ok = o.frozen[i].gaps[k]
	}
	return gaps, ok
}

// Put changes a record in memory; Commit says up to which entry.
func (o *overlay) Put(k terms.Key, r state.Record) {
	o.mu.Lock()
	o.active.put(k, r)
	o.mu.Unlock()
}

// PutGaps changes the ledger of a key in memory, which gets a record before the next Commit if it has none. It keeps g.
func (o *overlay) PutGaps(k terms.Key, g []state.Gap) {
	o.mu.Lock()
	o.active.putGaps(k, g)
	o.mu.Unlock()
}

// Delete forgets a key in memory, with its ledger.
func (o *overlay) Delete(k terms.Key) {
	o.mu.Lock()
	o.active.delete(k)
	o.mu.Unlock()
}

// flushRequests new request IDs start a flush, which bounds the size of its first transaction.
const flushRequests = 256 << 10

// frozenMax is how many generations wait at most for enough changes to be worth a flush: each lookup asks all.
const frozenMax = 32

// complete are the frozen generations that can be flushed together: up to the last with a head. o.mu is held.
func (o *overlay) complete() []*generation {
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

// weight measures memory in keys. A changed list of gaps counts as another key.
func weight(gens ...*generation) (n int) {
	for _, g := range gens {
		n += len(g.records) + len(g.gaps)
	}
	return n
}

// backlog is how much of their allowance the changes behind the running flush
// use; at 1, applying waits. The allowance grows to half of HardKeys as the flush
// progresses, so that a slow disk causes many short waits, not one long one. o.mu is held.
func (o *overlay) backlog() float64 {
	complete := len(o.complete())
	if complete == 0 {
		return 0
	}
	waiting := weight(o.frozen[cmp.Or(o.flushing, complete):]...) + weight(o.active)
	return float64(waiting) / (float64(o.opts.HardKeys) * o.share() / 2 * (1 + 3*o.progress) / 4)
}

// share is the part of the memory for changed keys that request IDs leave. o.mu is held.
func (o *overlay) share() float64 {
	return max(0.5, 1-float64(o.requestIDs/budget.IDsPerKey)/float64(o.opts.HardKeys))
}

// head is the state besides the keys, as of the end of a generation.
type head struct {
	// encoded is from files.EncodeHead.
	encoded []byte
	// requests is nil if the file has them already.
	requests *requestlog.Log
}

func headOf(index uint64, meta *state.Meta) *head {
	requests := meta.Requests.Clone()
	return &head{files.EncodeStoredHead(index, meta), &requests}
}

// freeze ends the active generation. One with a head goes to the flusher. o.mu is held.
func (o *overlay) freeze(head *head) {
	o.active.head = head
	o.frozen = append(o.frozen, o.active)
	o.active = newGeneration()
	if head != nil {
		o.flushAt, o.requestsFrozen = spread(o.opts), head.requests.End()
		notify.Ring(o.wake)
	}
}

// spread is when to flush next.
func spread(o Options) int { return o.FlushKeys + int(o.Spread()*float64(o.FlushKeys)) }

// Dirty is the number of changed keys that are not in the file yet.
func (o *overlay) Dirty() int {
	o.mu.RLock()
	defer o.mu.RUnlock()
	return o.dirtyLocked()
}

// signal wakes whoever waits for moved. o.mu is held.
func (o *overlay) signal() {
	close(o.moved)
	o.moved = make(chan struct{})
}

func (o *overlay) mustLocked() {
	if o.err != nil {
		panic(o.err)
	}
}

// generation is a set of changes that are not in the file yet. While it is the active
// one only the apply goroutine changes it, under overlay.mu; frozen, it never changes.
type generation struct {
	// records has every changed key. It is free of pointers: the garbage collector does not look
	// into it, however large it is.
	records map[terms.Key]written
	// gaps are the new ledgers, which few keys have.
	gaps map[terms.Key][]state.Gap
	// head is the rest of the state after all of these changes. It is nil if they may end
	// within an entry: then they reach the file together with the next generation.
	head *head

	sorting sync.Once
	sorted  []keyed
}

// keyed is a change with its key, so that sorting does not look for either.
type keyed struct {
	key terms.Key
	change
}

func newGeneration() *generation {
	return &generation{records: map[terms.Key]written{}, gaps: map[terms.Key][]state.Gap{}}
}

// written is what has happened to a record.
type written struct {
	record state.Record
	// said is what record says.
	said said
}

// change is what has happened to a key.
type change struct {
	written
	// gaps is the new ledger; nil: it is the old one.
	gaps *[]state.Gap
}

type said uint8

const (
	unknown said = iota // the record is the old one
	present
	absent
)

func (g *generation) put(k terms.Key, r state.Record) { g.records[k] = written{r, present} }

func (g *generation) putGaps(k terms.Key, gaps []state.Gap) {
	g.gaps[k] = gaps
	if _, ok := g.records[k]; !ok {
		g.records[k] = written{}
	}
}

func (g *generation) delete(k terms.Key) {
	g.records[k], g.gaps[k] = written{said: absent}, nil
}

// with completes what has happened to a key.
func (g *generation) with(k terms.Key, w written) change {
	c := change{written: w}
	if gaps, ok := g.gaps[k]; ok {
		c.gaps = &gaps
	}
	return c
}

// inOrder is for a frozen generation: the flush and whoever reads meanwhile share the work.
func (g *generation) inOrder() []keyed {
	g.sorting.Do(func() {
		g.sorted = make([]keyed, 0, len(g.records))
		for k, w := range g.records {
			g.sorted = append(g.sorted, keyed{k, g.with(k, w)})
		}
		slices.SortFunc(g.sorted, func(a, b keyed) int { return a.key.Compare(b.key) })
	})
	return g.sorted
}

// over is a change after an older one.
func (c change) over(old change) change {
	if c.said == unknown {
		c.written = old.written
	}
	if c.gaps == nil {
		c.gaps = old.gaps
	}
	return c
}

// on changes what an older state has of the key, if it knows it. It answers whether there is a record then.
func (c *change) on(kr *KeyRecord, known bool) bool {
	if c.gaps != nil {
		kr.Gaps = *c.gaps
	}
	if c.said != unknown {
		kr.Record, known = c.record, c.said == present
	}
	return known
}

// changes are those of several frozen generations, the newest first, in the order of keys.
type changes struct{ lists [][]keyed }

// changesFrom are those of a key and the keys after it. gens are in order of their age, the oldest first.
func changesFrom(gens []*generation, first terms.Key) *changes {
	c := &changes{}
	for _, g := range slices.Backward(gens) {
		list := g.inOrder()
		at, _ := slices.BinarySearchFunc(list, first, func(x keyed, k terms.Key) int { return x.key.Compare(k) })
		c.lists = append(c.lists, list[at:])
	}
	return c
}

// remaining counts a key once for each generation that changes it.
func (c *changes) remaining() (n int) {
	for _, l := range c.lists {
		n += len(l)
	}
	return n
}

// peek is what has happened to the first key that is left; false: none is.
func (c *changes) peek() (first keyed, more bool) {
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

// pop goes on after a key, which is the first.
func (c *changes) pop(first terms.Key) {
	for i, l := range c.lists {
		if len(l) > 0 && l[0].key == first {
			c.lists[i] = l[1:]
		}
	}
}
