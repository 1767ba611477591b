package chaos

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/cluster"
)

type conversation struct {
	key  client.Key
	mu   sync.Mutex
	got  []client.Result
	many atomic.Int64
}

// runCallers allocates from the key on concurrent goroutines until the play callback returns. Each
// goroutine models a chat member who sends one message at a time, with a unique request ID.
func (c *conversation) runCallers(t *testing.T, clients []*client.Client, callers int, play func()) {
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var wg sync.WaitGroup
	for i := range callers {
		wg.Go(func() {
			var mine []client.Result
			for n := int64(1); ctx.Err() == nil; n = n%3 + 1 {
				var id [16]byte
				_, _ = rand.Read(id[:])
				call, cancel := context.WithTimeout(t.Context(), 30*time.Second) // not derived from ctx, so that stopping the callers cancels no call
				r, err := clients[i%len(clients)].AllocN(call, c.key, n, client.WithRequestID(id))
				cancel()
				if err != nil {
					t.Errorf("caller %d: %v", i, err)
					break
				}
				mine = append(mine, r)
				c.many.Add(1)
			}
			c.mu.Lock()
			defer c.mu.Unlock()
			c.got = append(c.got, mine...)
		})
	}
	play()
	stop()
	wg.Wait()
}

func (c *conversation) awaitResults(t *testing.T, n int64) {
	t.Helper()
	until := c.many.Load() + n
	testenv.EventuallySucceeds(t, 30*time.Second, func() error {
		if got := c.many.Load(); got < until {
			return fmt.Errorf("%d answers, want %d", got-until+n, n)
		}
		return nil
	})
}

// Checks that no number was issued twice. The missing numbers are returned in two lists: reported
// gaps, and numbers whose reply was lost.
func (c *conversation) chain(t *testing.T) (last, missing int64, declared, stray []client.Hole) {
	t.Helper()
	got := slices.Clone(c.got)
	slices.SortFunc(got, func(a, b client.Result) int { return int(a.First - b.First) })
	for _, r := range got {
		if r.Prev != r.First-1 || r.Count < 1 || r.Count > 3 {
			t.Fatalf("%+v is no link", r)
		}
		if h := r.Discontinuity; h != nil {
			if h.To != r.Prev || h.From < 1 || h.From > h.To {
				t.Fatalf("%+v declares %+v", r, *h)
			}
			declared = append(declared, *h)
		}
		switch gap := r.Prev - last; {
		case gap < 0:
			t.Fatalf("%+v follows %d: a number came twice", r, last)
		case gap > 0 && r.Discontinuity == nil:
			stray = append(stray, client.Hole{From: last + 1, To: r.Prev})
		case gap > 0 && r.Discontinuity.From > last+1:
			stray = append(stray, client.Hole{From: last + 1, To: r.Discontinuity.From - 1})
		}
		missing += r.Prev - last
		last = r.Last()
	}
	return last, missing, declared, stray
}

// Thousands of callers share one key while its owner is killed and restarted, and then while the
// owner's machine is lost.
func TestHotKeyNumbersAreAllAccountedForAfterKillAndMachineLoss(t *testing.T) {
	testenv.Long(t)
	const callers, step = 2000, 5000
	settings := func(node string) map[string]string {
		if node[0] != 'a' {
			return nil
		}
		return map[string]string{"space_settings": "['conv:step_policy=adaptive:step_max=5000:step_target=1s']"}
	}
	f := startProcesses(t, cluster.ProcessOptions{LeaseTTL: productionLease, Stores: 3, Allocs: 2, Settings: settings})
	var clients []*client.Client
	for range 4 {
		clients = append(clients, dialClient(t, f.p.Addrs()...))
	}
	c := &conversation{key: client.Name("conv", "si_hot")}
	owner := func() string {
		r, err := f.client.Route(t.Context(), c.key)
		must(t, err)
		return r.Owner
	}
	answers := int64(5000 * (1 + 9*long()))

	begin := time.Now()
	c.runCallers(t, clients, callers, func() {
		c.awaitResults(t, answers)
		node := owner()
		must(t, f.Kill(node))
		must(t, f.process(node).StartReady(t.Context()))
		c.awaitResults(t, answers)
		if now := owner(); now != node {
			t.Errorf("killed and started again, %s lost the conversation to %s", node, now)
		}
	})
	last, missing, declared, stray := c.chain(t)
	t.Logf("%d answers to %d callers through a kill, up to %d, in %v", len(c.got), callers, last, time.Since(begin).Round(time.Millisecond))
	if missing != 0 || len(declared) != 0 || len(stray) != 0 {
		t.Fatalf("%d numbers are missing, declared %v, stray %v: a process that comes back loses none", missing, declared, stray)
	}

	before := last
	c.runCallers(t, clients, callers, func() {
		c.awaitResults(t, answers)
		node := owner()
		must(t, f.Kill(node))
		must(t, f.LoseMemory(node))
		c.awaitResults(t, answers)
		must(t, f.process(node).StartReady(t.Context()))
	})
	last, missing, declared, stray = c.chain(t)
	t.Logf("%d answers in all, up to %d; %d numbers missing, declared %v, stray %v", len(c.got), last, missing, declared, stray)
	// An in-flight call may have been executed and its reply lost with the machine.
	if most := int64(step + 3*callers); len(declared) != 1 || declared[0].From <= before || missing > most {
		t.Fatalf("%d numbers are missing of at most %d, declared %v", missing, most, declared)
	}
	lost := int64(0)
	for _, h := range stray {
		lost += h.To - h.From + 1
		if h.From <= before || h.To > declared[0].To {
			t.Errorf("%v is missing, and no answer to it was lost: the machine was lost between %d and %v", h, before, declared[0])
		}
	}
	if most := int64(3 * callers); lost > most {
		t.Errorf("%d numbers are stray, %d calls in flight can have had no more than %d", lost, callers, most)
	}
	now, err := f.client.Current(t.Context(), c.key)
	must(t, err)
	if now != last {
		t.Errorf("current is %d, the last link ends at %d", now, last)
	}
}
