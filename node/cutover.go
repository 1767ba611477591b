package node

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/allocsvr/dispatch"
	"github.com/seqsvr/seqsvr/allocsvr/redis/cutover"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// cutoverState routes Redis commands while counters are being migrated from an old Redis server. It
// sends each affected key to the side that currently allocates: the old server or this cluster. See
// docs/develop/decisions.md#redis-cutover.
type cutoverState struct {
	dispatch.Remote
	guard *access.Guard
	node  string
	log   *zap.Logger
	// report is called after each check of the old Redis server, with "" or an error message.
	report func(failure string)

	open context.Context
	end  context.CancelFunc
	wg   sync.WaitGroup

	mu    sync.Mutex
	at    *access.Cutover
	marks *cutover.Marks
	calls *sync.WaitGroup
}

const (
	// oldServerConns limits the commands that a node has in flight to the old Redis server.
	oldServerConns = 64
	// oldServerTimeout is shorter than redis.Config.CallTimeout, so that the client sees the old
	// Redis server's failure instead of a generic timeout.
	oldServerTimeout = 4 * time.Second
	// joinEvery is how often the node registers again with the old Redis server, in case that
	// server has lost the registration.
	joinEvery         = 500 * time.Millisecond
	startingPause     = 20 * time.Millisecond
	deregisterTimeout = 20 * time.Second
	deregisterRetry   = 100 * time.Millisecond
)

func newCutover(here dispatch.Remote, guard *access.Guard, node string, log *zap.Logger, report func(string)) *cutoverState {
	c := &cutoverState{Remote: here, guard: guard, node: node, log: log, report: report}
	c.open, c.end = context.WithCancel(context.Background())
	c.wg.Go(c.follow)
	return c
}

// follow keeps this node registered in the old Redis server while counters are migrated from it, so
// that seqctl can tell which nodes take part in the migration.
func (c *cutoverState) follow() {
	failing := false
	for {
		changed := c.guard.Changed()
		again := (<-chan time.Time)(nil)
		m, done := c.acquireOldServer()
		failure := ""
		if m != nil {
			failure, again = c.probe(m), time.After(joinEvery)
		}
		done()
		if failure != "" && !failing && c.open.Err() == nil {
			c.log.Warn("keys of the cutover are refused", zap.String("error", failure))
		}
		failing = failure != ""
		c.report(failure)
		select {
		case <-changed:
		case <-again:
		case <-c.open.Done():
			return
		}
	}
}

// probe registers this node in the old Redis server. It returns an error message if the keys being
// migrated cannot be served, and "" otherwise.
func (c *cutoverState) probe(m *cutover.Marks) string {
	ctx, cancel := context.WithTimeout(c.open, oldServerTimeout)
	defer cancel()
	// A migration that is still starting is an error only if this node had registered before this
	// call. The state must therefore be read before registering.
	state, stateErr := m.State(ctx)
	err := cmp.Or(m.Join(c.open, c.node), stateErr)
	if err == nil && state.Starting && state.Nodes[c.node] {
		err = cutover.ErrStarting
	}
	if err == nil {
		return ""
	}
	return strings.ToValidUTF8(err.Error(), "?")
}

// acquireOldServer returns the client for the old Redis server, or nil if no cutover is active. The
// caller must call done when it has finished with the client.
func (c *cutoverState) acquireOldServer() (m *cutover.Marks, done func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	at := c.guard.Cutover()
	// Compare the settings by value, because any change to the user list also replaces the pointer.
	if at != c.at && (at == nil || c.at == nil || *at != *c.at) {
		if c.marks != nil {
			m, calls, ended := c.marks, c.calls, at == nil
			c.wg.Go(func() { c.leave(m, calls, ended) })
		}
		if c.marks = nil; at != nil {
			c.marks, c.calls = cutover.Open(*at, c.Remote, oldServerConns, oldServerTimeout), &sync.WaitGroup{}
		}
	}
	if c.at = at; at == nil {
		return nil, func() {}
	}
	c.calls.Add(1)
	return c.marks, c.calls.Done
}

// leave closes the client of the old Redis server after its calls have finished. If the migration
// has ended, it first removes this node's registration from that server.
func (c *cutoverState) leave(m *cutover.Marks, calls *sync.WaitGroup, ended bool) {
	defer m.Close()
	if calls.Wait(); !ended {
		return
	}
	// A pooled connection may have been closed since its last use, so one failure is not final.
	ctx, cancel := context.WithTimeout(c.open, deregisterTimeout)
	defer cancel()
	err := m.Leave(ctx, c.node)
	for err != nil && notify.Pause(ctx, deregisterRetry) {
		err = m.Leave(ctx, c.node)
	}
	if err != nil {
		c.log.Info("could not deregister from Redis after the cutover ended", zap.Error(err))
	}
}

// close must be called only when no commands are in flight.
func (c *cutoverState) close() {
	c.end()
	c.wg.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.marks != nil {
		c.marks.Close()
		c.marks = nil
	}
}

// Alloc allocates numbers while counters are being migrated from Redis. If this cluster allocates
// on such a key, it records the number in the old Redis server before returning it.
func (c *cutoverState) Alloc(ctx context.Context, items []*dispatch.Item) error {
	m, done := c.acquireOldServer()
	defer done()
	for left := split(ctx, m, items, c.Remote.Alloc); len(left) > 0; {
		left = c.allocOld(ctx, m, left)
	}
	return nil
}

// allocOld allocates on keys that are being migrated from Redis. If the migration is rolled back
// during the call, it returns the items that the caller must retry.
func (c *cutoverState) allocOld(ctx context.Context, m *cutover.Marks, items []*dispatch.Item) (again []*dispatch.Item) {
	turn := exchange(ctx, m, items, func(it *dispatch.Item) (cutover.Op, terms.Seq) { return cutover.Count, terms.Seq(it.N) })
	if !turn.Here() {
		return nil
	}
	here := slices.DeleteFunc(items, func(it *dispatch.Item) bool { return it.Err != nil })
	runAll(ctx, here, c.Remote.Alloc)
	given := slices.DeleteFunc(here, func(it *dispatch.Item) bool { return it.Err != nil })
	if len(given) == 0 {
		return nil
	}
	numbers := make([]cutover.Number, len(given))
	for i, it := range given {
		numbers[i] = cutover.Number{Key: it.RedisKey(), Last: int64(it.Value)}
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

// Current reads counters. For a key that is being migrated from Redis, it returns the Redis value
// or this cluster's value, whichever is higher.
func (c *cutoverState) Current(ctx context.Context, items []*dispatch.Item) error {
	m, done := c.acquireOldServer()
	defer done()
	exchange(ctx, m, split(ctx, m, items, c.Remote.Current), func(*dispatch.Item) (cutover.Op, terms.Seq) { return cutover.Read, 0 })
	return nil
}

// Advance increases the counter in the old Redis server or in this cluster, whichever is active.
func (c *cutoverState) Advance(ctx context.Context, items []*dispatch.Item) error {
	m, done := c.acquireOldServer()
	defer done()
	exchange(ctx, m, split(ctx, m, items, c.Remote.Advance), func(it *dispatch.Item) (cutover.Op, terms.Seq) {
		if it.IfNone {
			return cutover.Seed, it.To
		}
		return cutover.Advance, it.To
	})
	return nil
}

func exchange(ctx context.Context, m *cutover.Marks, items []*dispatch.Item, op func(*dispatch.Item) (cutover.Op, terms.Seq)) cutover.Turn {
	if len(items) == 0 {
		return 0
	}
	keys := make([]cutover.Key, len(items))
	for i, it := range items {
		keys[i].Name = it.RedisKey()
		keys[i].Op, keys[i].Arg = op(it)
	}
	turn, err := m.Exchange(ctx, keys)
	for end := time.Now().Add(oldServerTimeout); errors.Is(err, cutover.ErrStarting) && time.Now().Before(end) && notify.Pause(ctx, startingPause); {
		turn, err = m.Exchange(ctx, keys)
	}
	for i, it := range items {
		k := &keys[i]
		it.Before, it.Value, it.Presence, it.Err = k.Before, k.After, terms.PresenceOf(k.Existed, k.Before), cmp.Or(err, k.Err)
	}
	return turn
}

type remoteOp func(context.Context, []*dispatch.Item) error

// split returns the items whose keys are being migrated from Redis. It runs op on all other items.
func split(ctx context.Context, m *cutover.Marks, items []*dispatch.Item, op remoteOp) (old []*dispatch.Item) {
	if m == nil {
		runAll(ctx, items, op)
		return nil
	}
	db, err := m.Database(ctx)
	if err != nil {
		return failAll(items, err)
	}
	own := make([]*dispatch.Item, 0, len(items))
	for _, it := range items {
		key := it.RedisKey()
		switch counter, _ := db.Key([]byte(key)); {
		case !m.Matches(key):
			own = append(own, it)
		case it.Derived != nil && it.Derived.Hash && it.Space.ID == db.Names.ID:
			it.Err = status.Refusef(seqpb.Code_CODE_INVALID_ARGUMENT, "hash %q matches the pattern of a cutover, which moves only string keys", key)
		case counter.Key == it.Key:
			old = append(old, it)
		default:
			own = append(own, it)
		}
	}
	runAll(ctx, own, op)
	return old
}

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
