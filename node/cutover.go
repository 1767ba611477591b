package node

import (
	"context"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/allocsvr/redis"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/marks"
)

// cutover is the Redis port's forward. While a cut-over is on it has its keys counted where
// they count: docs/develop/decisions.md#redis-cutover.
type cutover struct {
	// here counts in this cluster.
	here  redis.Forward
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

func newCutover(here redis.Forward, guard *access.Guard, node string, log *zap.Logger) *cutover {
	c := &cutover{here: here, guard: guard, node: node, log: log}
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

// Alloc implements redis.Forward, as those that follow. It has each key counted by the old server, or takes numbers here that it confirms.
func (c *cutover) Alloc(ctx context.Context, calls []redis.Call) {
	m, done := c.old()
	defer done()
	left := split(calls, func(k *redis.Call) bool { return m.Has(k.Space, k.Key) }, func(own []redis.Call) { c.here.Alloc(ctx, own) })
	for len(left) > 0 {
		left = c.allocOld(ctx, m, left)
	}
}

// allocOld makes one attempt, and answers those that found the old server on its turn again.
func (c *cutover) allocOld(ctx context.Context, m *marks.Marks, calls []*redis.Call) (again []*redis.Call) {
	counts := make([]marks.Count, len(calls))
	for i, k := range calls {
		counts[i] = marks.Count{Key: k.Key, N: k.N}
	}
	turn, err := m.Count(ctx, counts)
	if err != nil {
		return failAll(calls, err)
	}
	var here []redis.Call
	var from []*redis.Call
	var raise []redis.Advance
	for i, k := range calls {
		switch n := &counts[i]; {
		case n.Err != nil || !n.Here:
			k.Value, k.Err = n.Last, n.Err
		default:
			here, from = append(here, redis.Call{Space: k.Space, Key: k.Key, N: k.N}), append(from, k)
			if n.Raise > 0 {
				raise = append(raise, redis.Advance{Space: k.Space, Key: k.Key, To: n.Raise})
			}
		}
	}
	if len(here) == 0 {
		return nil
	}
	if len(raise) > 0 {
		c.here.Advance(ctx, raise)
		for i := range raise {
			if raise[i].Err != nil {
				return failAll(from, raise[i].Err)
			}
		}
	}
	c.here.Alloc(ctx, here)
	numbers := make([]marks.Number, 0, len(here))
	var given []*redis.Call
	for i, k := range from {
		if k.Value, k.Err = here[i].Value, here[i].Err; k.Err == nil {
			numbers, given = append(numbers, marks.Number{Key: k.Key, Last: k.Value}), append(given, k)
		}
	}
	if len(numbers) == 0 {
		return nil
	}
	if err := m.Confirm(ctx, turn, numbers); err != nil {
		return failAll(given, err)
	}
	for i, k := range given {
		if !numbers[i].Confirmed {
			again = append(again, k)
		}
	}
	return again
}

// Current reads the old server, which knows the last number of each key wherever it counts.
func (c *cutover) Current(ctx context.Context, calls []redis.Call) {
	m, done := c.old()
	defer done()
	left := split(calls, func(k *redis.Call) bool { return m.Has(k.Space, k.Key) }, func(own []redis.Call) { c.here.Current(ctx, own) })
	if len(left) == 0 {
		return
	}
	keys := make([]string, len(left))
	for i, k := range left {
		keys[i] = k.Key
	}
	values, err := m.Read(ctx, keys)
	if err != nil {
		failAll(left, err)
		return
	}
	for i, k := range left {
		k.Value, k.Err = values[i].Last, values[i].Err
	}
}

// Advance raises at the old server. Where the key counts here its mark says so, and whoever
// takes the next number raises the counter first.
func (c *cutover) Advance(ctx context.Context, to []redis.Advance) {
	m, done := c.old()
	defer done()
	for _, a := range split(to, func(a *redis.Advance) bool { return m.Has(a.Space, a.Key) }, func(own []redis.Advance) { c.here.Advance(ctx, own) }) {
		if a.Value, a.Raised, a.Err = m.Raise(ctx, a.Key, a.To, a.IfNone); a.Raised {
			a.Value = a.To
		}
	}
}

// split answers the items that are of the old server, and has the others done.
func split[T any](items []T, old func(*T) bool, do func([]T)) (left []*T) {
	var own []T
	var from []int
	for i := range items {
		if old(&items[i]) {
			left = append(left, &items[i])
		} else {
			own, from = append(own, items[i]), append(from, i)
		}
	}
	if len(own) > 0 {
		do(own)
		for i, at := range from {
			items[at] = own[i]
		}
	}
	return left
}

func failAll(calls []*redis.Call, err error) []*redis.Call {
	for _, k := range calls {
		k.Value, k.Err = 0, err
	}
	return nil
}
