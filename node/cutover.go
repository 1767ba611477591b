package node

import (
	"context"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/dispatch"
	"github.com/seqsvr/seqsvr/internal/marks"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// cutover is the Redis port's dispatch.Remote. While a cut-over is on it has its keys counted where
// they count: docs/develop/decisions.md#redis-cutover.
type cutover struct {
	// Remote counts in this cluster.
	dispatch.Remote
	guard *access.Guard
	node  string
	log   *zap.Logger

	open context.Context
	end  context.CancelFunc
	wg   sync.WaitGroup

	mu    sync.Mutex
	at    *access.Cutover
	marks *marks.Marks
	// calls are those that ask marks.
	calls *sync.WaitGroup
}

const (
	// oldServerConns is how many commands a node has under way at the old server.
	oldServerConns = 64
	// oldServerPatience is less than what a command has (redis.Config.CallTimeout), so that it is told why.
	oldServerPatience = 4 * time.Second
	// joinAgain is the pause after a failure to report at the old server.
	joinAgain = 500 * time.Millisecond
)

func newCutover(here dispatch.Remote, guard *access.Guard, node string, log *zap.Logger) *cutover {
	c := &cutover{Remote: here, guard: guard, node: node, log: log}
	c.open, c.end = context.WithCancel(context.Background())
	c.wg.Go(c.follow)
	return c
}

// follow reports at the old server of each cut-over, which shows that this node knows of it
// and reaches that server.
func (c *cutover) follow() {
	for {
		changed := c.guard.Changed()
		again := (<-chan time.Time)(nil)
		m, done := c.old()
		if m != nil {
			if err := m.Join(c.open, c.node); err != nil && c.open.Err() == nil {
				c.log.Warn("keys of the cut-over are refused: its old server cannot be asked", zap.Error(err))
				again = time.After(joinAgain)
			}
		}
		done()
		select {
		case <-changed:
		case <-again:
		case <-c.open.Done():
			return
		}
	}
}

// old is the old server of the cut-over that is on; nil for none. It is asked until done.
func (c *cutover) old() (m *marks.Marks, done func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	at := c.guard.Cutover()
	// A list that changed in other ways has a cut-over that is equal.
	if at != c.at && (at == nil || c.at == nil || *at != *c.at) {
		if c.marks != nil {
			m, calls := c.marks, c.calls
			c.wg.Go(func() { c.leave(m, calls) })
		}
		if c.marks = nil; at != nil {
			c.marks, c.calls = marks.Open(*at, oldServerConns, oldServerPatience), &sync.WaitGroup{}
		}
	}
	if c.at = at; at == nil {
		return nil, func() {}
	}
	c.calls.Add(1)
	return c.marks, c.calls.Done
}

// leave reports that this node asks no more, once that is so.
func (c *cutover) leave(m *marks.Marks, calls *sync.WaitGroup) {
	defer m.Close()
	calls.Wait()
	if err := m.Leave(c.open, c.node); err != nil {
		c.log.Info("the old server of a cut-over that has ended was not told", zap.Error(err))
	}
}

// close comes when no commands are under way.
func (c *cutover) close() {
	c.end()
	c.wg.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.marks != nil {
		c.marks.Close()
		c.marks = nil
	}
}

// Alloc has each key counted by the old server, or allocates here and has the old server confirm.
func (c *cutover) Alloc(ctx context.Context, items []*dispatch.Item) error {
	m, done := c.old()
	defer done()
	for left := split(ctx, m, items, c.Remote.Alloc); len(left) > 0; {
		left = c.allocOld(ctx, m, left)
	}
	return nil
}

// allocOld makes one attempt. It returns the items to retry because counting moved back to the old server.
func (c *cutover) allocOld(ctx context.Context, m *marks.Marks, items []*dispatch.Item) (again []*dispatch.Item) {
	counts := make([]marks.Count, len(items))
	for i, it := range items {
		counts[i] = marks.Count{Key: it.Text(), N: it.N}
	}
	turn, err := m.Count(ctx, counts)
	if err != nil {
		return failAll(items, err)
	}
	var here, raise []*dispatch.Item
	for i, it := range items {
		n := &counts[i]
		if n.Err != nil || !n.Here {
			it.Before, it.Value, it.Err = terms.Seq(n.Last)-terms.Seq(it.N), terms.Seq(n.Last), n.Err
			continue
		}
		here = append(here, it)
		if n.Raise > 0 {
			raise = append(raise, &dispatch.Item{Space: it.Space, Key: it.Key, Name: it.Name, To: terms.Seq(n.Raise)})
		}
	}
	runAll(ctx, raise, c.Remote.Advance)
	for _, it := range raise {
		if it.Err != nil {
			return failAll(here, it.Err)
		}
	}
	runAll(ctx, here, c.Remote.Alloc)
	given := slices.DeleteFunc(here, func(it *dispatch.Item) bool { return it.Err != nil })
	if len(given) == 0 {
		return nil
	}
	numbers := make([]marks.Number, len(given))
	for i, it := range given {
		numbers[i] = marks.Number{Key: it.Text(), Last: int64(it.Value)}
	}
	if err := m.Confirm(ctx, turn, numbers); err != nil {
		return failAll(given, err)
	}
	for i, it := range given {
		if !numbers[i].Confirmed {
			again = append(again, it)
		}
	}
	return again
}

// Current reads the old server, which knows the last number of each key wherever it counts.
func (c *cutover) Current(ctx context.Context, items []*dispatch.Item) error {
	m, done := c.old()
	defer done()
	left := split(ctx, m, items, c.Remote.Current)
	if len(left) == 0 {
		return nil
	}
	keys := make([]string, len(left))
	for i, it := range left {
		keys[i] = it.Text()
	}
	values, err := m.Read(ctx, keys)
	if err != nil {
		return err
	}
	for i, it := range left {
		it.Value, it.Err = terms.Seq(values[i].Last), values[i].Err
	}
	return nil
}

// Advance raises at the old server. Where the key counts here its mark says so, and whoever
// takes the next number raises the counter first.
func (c *cutover) Advance(ctx context.Context, items []*dispatch.Item) error {
	m, done := c.old()
	defer done()
	for _, it := range split(ctx, m, items, c.Remote.Advance) {
		before, raised, err := m.Raise(ctx, it.Text(), int64(it.To), it.IfNone)
		if it.Before, it.Value, it.Err = terms.Seq(before), terms.Seq(before), err; raised {
			it.Value = it.To
		}
	}
	return nil
}

// remoteOp is an operation of a dispatch.Remote.
type remoteOp func(context.Context, []*dispatch.Item) error

// split returns the items that are under cutover, and runs op on the others.
func split(ctx context.Context, m *marks.Marks, items []*dispatch.Item, op remoteOp) (old []*dispatch.Item) {
	own := make([]*dispatch.Item, 0, len(items))
	for _, it := range items {
		if m != nil && m.Has(it.Space.Name, it.Text()) {
			old = append(old, it)
		} else {
			own = append(own, it)
		}
	}
	runAll(ctx, own, op)
	return old
}

// runAll leaves every failure of op in the items.
func runAll(ctx context.Context, items []*dispatch.Item, op remoteOp) {
	if len(items) == 0 {
		return
	}
	if err := op(ctx, items); err != nil {
		failAll(items, err)
	}
}

func failAll(items []*dispatch.Item, err error) []*dispatch.Item {
	for _, it := range items {
		it.Err = err
	}
	return nil
}
