package ids

import (
	"context"
	"errors"
	"sync"
	"testing"
)

type cluster struct {
	mu       sync.Mutex
	counters map[string]uint64
	calls    int
	down     error
}

func newCluster() *cluster { return &cluster{counters: map[string]uint64{}} }

var errDown = errors.New("nobody answers")

func (c *cluster) Alloc(_ context.Context, key string, n uint32) (uint64, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.calls++
	if c.down != nil {
		return 0, c.down
	}
	first := c.counters[key] + 1
	c.counters[key] += uint64(n)
	return first, nil
}

func (c *cluster) set(down error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.down = down
}

// loseMachine adds a gap to every counter, as the loss of an AllocSvr's machine would.
func (c *cluster) loseMachine(step uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for key := range c.counters {
		c.counters[key] += step
	}
}

func must[T any](t testing.TB) func(T, error) T {
	return func(v T, err error) T {
		if err != nil {
			t.Helper() // called only on failure, because Helper is slow
			t.Fatal(err)
		}
		return v
	}
}
