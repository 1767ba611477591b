package keywatch

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/changefeed"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// rig is an index whose keys are all in the stores, unless inMemory is set.
type rig struct {
	*Index
	t        *testing.T
	ctx      context.Context
	throttle admission.Throttle
	watched  atomic.Int64
	pool     *Pool
	wg       sync.WaitGroup

	mu     sync.Mutex
	values map[terms.Key]terms.Seq
	// A read takes perKey for each key, and fails after timeout, or at once while down is set.
	perKey, timeout time.Duration
	down, inMemory  bool
	// pieces has the sizes of the reads that were answered, and timeouts counts the others.
	pieces   []int
	timeouts int
	feed     testFeed
}

func inRig(t *testing.T, f func(r *rig)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		ctx, end := context.WithCancel(t.Context())
		r := &rig{t: t, ctx: ctx, pool: NewKeyPool(1 << 20), values: map[terms.Key]terms.Seq{}, perKey: 10 * time.Microsecond, timeout: 2 * time.Second}
		r.Index = New(Config{Sections: 8, Source: r, Feed: &r.feed, Throttle: &r.throttle, Watched: &r.watched})
		r.wg.Go(func() { r.Run(ctx) })
		defer func() {
			end()
			r.wg.Wait()
			time.Sleep(time.Second) // for the throttle's rest
			if n := r.watched.Load(); n != 0 || r.pool.total != 0 || len(r.Spaces()) != 0 {
				t.Errorf("at the end, %d keys are watched and %d are charged", n, r.pool.total)
			}
			for i := range r.shards {
				if r.shards[i].entries != nil {
					t.Errorf("section %d still has entries", i)
				}
			}
		}()
		f(r)
	})
}

func (r *rig) locked(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
}

func (r *rig) Peek(reads []Read) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range reads {
		if r.inMemory {
			reads[i].Outcome, reads[i].Value = Found, r.values[reads[i].Key]
		}
	}
}

func (r *rig) Fetch(ctx context.Context, reads []Read) {
	r.mu.Lock()
	took, timeout, down := time.Duration(len(reads))*r.perKey, r.timeout, r.down
	if took > timeout {
		r.timeouts++
	} else if !down {
		r.pieces = append(r.pieces, len(reads))
		for i := range reads {
			reads[i].Outcome, reads[i].Value = Found, r.values[reads[i].Key]
		}
	}
	r.mu.Unlock()
	notify.Pause(ctx, min(took, timeout))
}

// keysRead returns how many keys the stores have answered.
func (r *rig) keysRead() (n int) {
	r.locked(func() {
		for _, size := range r.pieces {
			n += size
		}
	})
	return n
}

func (r *rig) set(k terms.Key, v terms.Seq) {
	r.locked(func() { r.values[k] = v })
	r.Reached(k, v)
}

func key(i int) terms.Key { return terms.Key{Space: 1, Hi: uint64(i)} }

func keys(from, to int) (all []terms.Key) {
	for i := from; i < to; i++ {
		all = append(all, key(i))
	}
	return all
}

// client records what a subscription sends.
type client struct {
	r     *rig
	ctx   context.Context
	edits chan Edit
	ended chan error

	mu       sync.Mutex
	values   map[uint32]terms.Seq
	failures map[uint32]*seqpb.Failure
	sent     int
	applied  uint64
	position uint64
	// changes has those of the whole space.
	changes map[terms.Key]terms.Seq
	// Send blocks until hold is closed.
	hold chan struct{}
}

func (r *rig) subscribe(keys []terms.Key, edits chan Edit) *client {
	return r.subscribeAs(nil, keys, edits)
}

func (r *rig) subscribeAs(resumable *Resumable, keys []terms.Key, edits chan Edit) *client {
	c := &client{r: r, ctx: r.ctx, edits: edits, ended: make(chan error, 1), values: map[uint32]terms.Seq{}, failures: map[uint32]*seqpb.Failure{}}
	c.changes = map[terms.Key]terms.Seq{}
	r.wg.Go(func() {
		c.ended <- r.Subscribe(keys, 0, Subscriber{Context: c.ctx, Send: c.Send, Account: r.pool.Account(""), Edits: edits, Resumable: resumable})
	})
	return c
}

func (c *client) Send(m *seqpb.KeyValues) error {
	c.mu.Lock()
	for j, i := range m.Index {
		if old, ok := c.values[i]; ok && terms.Seq(m.Current[j]) <= old {
			c.r.t.Errorf("key %d: %d follows %d", i, m.Current[j], old)
		}
		c.values[i] = terms.Seq(m.Current[j])
	}
	for _, f := range m.Failures {
		c.failures[f.Index] = f
	}
	c.sent, c.applied = c.sent+len(m.Index), m.Edits
	if m.Position != nil {
		c.position = m.Position.Index
	}
	changefeed.Each(m, func(k terms.Key, v terms.Seq) { c.changes[k] = v })
	hold := c.hold
	c.mu.Unlock()
	if hold != nil {
		select {
		case <-hold:
		case <-c.ctx.Done():
		}
	}
	return c.ctx.Err()
}

// block makes the next Send wait until release is called.
func (c *client) block() (release func()) {
	hold := make(chan struct{})
	c.mu.Lock()
	defer c.mu.Unlock()
	c.hold = hold
	return func() { close(hold) }
}

// get returns the last value of a key, or -1.
func (c *client) get(index int) int {
	synctest.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	if v, ok := c.values[uint32(index)]; ok {
		return int(v)
	}
	return -1
}

func (c *client) want(index, value int) {
	c.r.t.Helper()
	if got := c.get(index); got != value {
		c.r.t.Errorf("key %d is at %d, want %d", index, got, value)
	}
}

func (c *client) valuesSent() int {
	synctest.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.sent
}

// known returns how many keys have a value.
func (c *client) known() int {
	synctest.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.values)
}

func adding(keys ...terms.Key) (e Edit) {
	for _, k := range keys {
		e.Add = append(e.Add, NewKey{Key: k})
	}
	return e
}
