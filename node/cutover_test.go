package node

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/allocsvr/dispatch"
	"github.com/seqsvr/seqsvr/allocsvr/redis/cutover"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/servers"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// counters is a fake cluster whose counters never decrease.
type counters struct {
	dispatch.Remote
	mu sync.Mutex
	at map[string]terms.Seq
}

// randomDelay sleeps briefly, so that concurrent calls interleave. It uses the global generator, because
// a seeded one would need a lock, which could hide a data race from the detector.
func randomDelay() { time.Sleep(rand.N(300 * time.Microsecond)) }

func (c *counters) Alloc(_ context.Context, items []*dispatch.Item) error {
	c.mu.Lock()
	for _, it := range items {
		c.at[it.Text()] += terms.Seq(it.N)
		it.Value = c.at[it.Text()]
	}
	c.mu.Unlock()
	randomDelay()
	return nil
}

func (c *counters) Advance(_ context.Context, items []*dispatch.Item) error {
	randomDelay()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, it := range items {
		c.at[it.Text()] = max(c.at[it.Text()], it.To)
	}
	return nil
}

func (c *counters) Spaces(context.Context) ([]terms.Space, error) { return terms.DefaultSpaces(), nil }

func (c *counters) Current(_ context.Context, items []*dispatch.Item) error {
	defer randomDelay()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, it := range items {
		it.Value = c.at[it.Text()]
	}
	return nil
}

func allocOf(name string, n uint32) *dispatch.Item {
	conv := &terms.DefaultSpaces()[1]
	key, _ := conv.NameKey(name)
	return &dispatch.Item{Space: conv, Key: key, Name: []byte(name), N: n}
}

type callerGroup struct {
	mu    sync.Mutex
	got   map[string][]int64
	calls []atomic.Int64
	// refused counts the direct calls that the old server rejected because it had stopped
	// allocating.
	refused atomic.Int64
}

func (c *callerGroup) record(key string, last int64, n uint32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range int64(n) {
		c.got[key] = append(c.got[key], last-i)
	}
}

// awaitProgress waits until each caller has started and finished another call.
func (c *callerGroup) awaitProgress(t *testing.T) {
	for i := range c.calls {
		want := c.calls[i].Load() + 2
		testenv.Eventually(t, time.Minute, "the caller makes progress", func() bool {
			if t.Failed() {
				t.FailNow()
			}
			return c.calls[i].Load() >= want
		})
	}
}

func TestNumbersStayConsecutiveDuringMigrationFromRedisAndRollback(t *testing.T) {
	testenv.Slow(t)
	old := servers.StartRedis(t)
	ctx := t.Context()
	at := access.Cutover{ID: "1", Addr: old.Addr, Pattern: "seq:*", Names: "conv"}
	users, err := access.Users{}.Begin(at, "key")
	if err != nil {
		t.Fatal(err)
	}
	here := &counters{at: map[string]terms.Seq{}}
	operator := cutover.Open(at, here, 2, time.Minute)
	defer operator.Close()
	if err := errors.Join(operator.Begin(ctx, "c"), operator.Turn(ctx, false)); err != nil {
		t.Fatal(err)
	}
	direct := goredis.NewClient(&goredis.Options{Addr: old.Addr})
	defer direct.Close()
	if err := direct.Set(ctx, "seq:0", 57, 0).Err(); err != nil {
		t.Fatal(err)
	}

	const keys, callers, rounds = 3, 12, 20
	c := &callerGroup{got: map[string][]int64{}, calls: make([]atomic.Int64, callers)}
	var nodes []*cutoverState
	for i := range 2 {
		guard := access.NewGuard()
		guard.Learn(users)
		n := newCutover(here, guard, fmt.Sprint("a", i), zap.NewNop(), func(string) {})
		defer n.close()
		nodes = append(nodes, n)
	}
	var wg sync.WaitGroup
	var over atomic.Bool
	for i := range callers {
		wg.Go(func() {
			rng := testenv.Rand(1, uint64(i))
			for !over.Load() {
				key := fmt.Sprint("seq:", rng.IntN(keys))
				if i%3 == 2 {
					if n, err := direct.Incr(ctx, key).Result(); err == nil {
						c.record(key, n, 1)
					} else {
						c.refused.Add(1)
					}
				} else {
					calls := []*dispatch.Item{allocOf(key, 1+rng.Uint32N(3)), allocOf(key, 1), allocOf("own", 1)}
					nodes[i%3].Alloc(ctx, calls)
					for _, k := range calls {
						if k.Err != nil {
							t.Error(k.Err)
							over.Store(true)
							return
						}
						c.record(k.Text(), int64(k.Value), k.N)
					}
				}
				c.calls[i].Add(1)
			}
		})
	}
	for round := range rounds {
		c.awaitProgress(t)
		refused := c.refused.Load()
		if err := operator.Turn(ctx, round%2 == 0); err != nil {
			t.Fatal(err)
		}
		if err := operator.ExchangeAll(ctx, func([]cutover.Key) {}); err != nil {
			t.Fatal(err)
		}
		c.awaitProgress(t)
		if round%2 == 0 && c.refused.Load() == refused {
			t.Error("the old server counts on for those who have not switched")
		}
	}
	over.Store(true)
	wg.Wait()
	for key, got := range c.got {
		slices.Sort(got)
		next := int64(1)
		if key == "seq:0" {
			next = 58
		}
		for _, n := range got {
			if n != next {
				t.Fatalf("%s: %d instead of %d", key, n, next)
			}
			next++
		}
		t.Logf("%s: %d numbers", key, len(got))
	}
}
