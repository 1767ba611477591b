package deploytest_test

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
)

const keyCount = 30

// uid spreads the test keys evenly over the 1024 sections.
func uid(i int) uint64 { return 1000 + uint64(i)*35<<terms.BlockShift }

func (s *shell) dial(servers string, opts ...client.Option) (c *client.Client) {
	s.await("a connection to "+servers, func() bool {
		c, _ = client.Dial(s.Context(), strings.Split(servers, ","), append(opts, client.WithBudget(waitTimeout/2))...)
		return c != nil
	})
	s.Cleanup(func() { _ = c.Close() })
	return c
}

// awaitOwners waits until the test keys are spread over n nodes.
func (s *shell) awaitOwners(c *client.Client, n int) {
	s.Helper()
	defer func() {
		if s.Failed() {
			s.Logf("routes: %v", *c.Routes().Sets[0])
		}
	}()
	s.await("keys on every node", func() bool {
		owners := map[string]bool{}
		for i := range keyCount {
			if r, _ := c.Route(s.Context(), client.UID(uid(i))); r.Owner != "" {
				owners[r.Owner] = true
			}
		}
		return len(owners) == n
	})
}

// awaitShares waits until each of three nodes owns at least a quarter of the sections; an even
// split is not guaranteed under load. It returns one key per section, grouped by owner.
func (s *shell) awaitShares(c *client.Client) (keys map[string][]client.Key) {
	s.Helper()
	const sections = 1024
	s.await("a share of the sections on every node", func() bool {
		keys = map[string][]client.Key{}
		for i := range uint64(sections) {
			key := client.UID(i<<terms.BlockShift + 1)
			r, err := c.Route(s.Context(), key)
			if err != nil {
				return false
			}
			keys[r.Owner] = append(keys[r.Owner], key)
		}
		return min(len(keys["n1"]), len(keys["n2"]), len(keys["n3"])) >= sections/4
	})
	return keys
}

func (s *shell) allocate(c *client.Client, key client.Key) (number int64) {
	s.Helper()
	s.await("a number", func() bool {
		r, err := c.Alloc(s.Context(), key)
		number = r.First
		return err == nil
	})
	return number
}

// load runs one caller per key. It checks that numbers always increase and, unless lossy is set,
// are consecutive.
type load struct {
	s      *shell
	lossy  atomic.Bool
	served [keyCount]atomic.Int64
	stop   func()
}

func (s *shell) startLoad(c *client.Client) *load {
	ctx, cancel := context.WithCancel(s.Context())
	var callers sync.WaitGroup
	l := &load{s: s, stop: func() { cancel(); callers.Wait() }}
	s.Cleanup(l.stop)
	for i := range keyCount {
		callers.Go(func() {
			for last := int64(0); notify.Pause(ctx, 20*time.Millisecond); {
				r, err := c.Alloc(s.Context(), client.UID(uid(i)))
				switch {
				case err != nil:
					// The call's context ends a moment before ctx, which derives from it.
					if !l.lossy.Load() && ctx.Err() == nil && s.Context().Err() == nil {
						s.Errorf("key %d: %v", uid(i), err)
					}
					continue
				case r.First <= last, last != 0 && r.First != last+1 && !l.lossy.Load():
					s.Errorf("key %d: got %d after %d", uid(i), r.First, last)
				}
				last = r.First
				l.served[i].Add(1)
			}
		})
	}
	l.awaitAll()
	return l
}

// awaitAll waits until a new call has succeeded for every key, and returns the time taken.
func (l *load) awaitAll() time.Duration {
	l.s.Helper()
	began := time.Now()
	var before [keyCount]int64
	for i := range before {
		before[i] = l.served[i].Load()
	}
	for i := range before {
		l.s.await("every key to be served", func() bool { return l.served[i].Load() > before[i]+1 })
	}
	return time.Since(began).Round(10 * time.Millisecond)
}
