package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

const (
	// promisedWindow is how long the manual says that request IDs are kept, less the drift of the
	// stores' clocks.
	promisedWindow = time.Duration(float64(20*time.Minute) * (1 - driftMax))
	// burstKeys is the number of keys in one call. It exceeds two chunks of the stores' request log,
	// whose newest chunk is never dropped.
	burstKeys = 2100
	// walkRounds is the number of rounds in a walk. Each makes one call with the application's IDs.
	walkRounds = 4
	// walkCapacity has room for all of those, so that none may be evicted.
	walkCapacity = walkRounds * burstKeys
	// floodCalls are enough calls to evict all earlier generated IDs.
	floodCalls = 7
	// pausedCalls is the number of calls that a client has in flight when it is paused.
	pausedCalls = 16
	// walkTimeout is the deadline of each call, which is longer than any pause.
	walkTimeout = 30 * time.Second
)

// A walk is a seeded series of steps in the life of an exact space. It lasts for several request
// windows, which is too long for chaos/check, so it keeps its own accounts. After each step, every
// request ID younger than the window must replay, and no key may have skipped a number that no call
// with an unknown result explains.
type walk struct {
	*play
	x *nemesis
	// busy makes most calls, and paused is paused in the middle of its own.
	busy, paused *client.Client
	bursts       []burst

	mu   sync.Mutex
	keys map[client.Key]*account
}

// A burst is a call with one of the application's request IDs.
type burst struct {
	requests []client.Request
	results  []client.Result
	sent     time.Time
}

// account holds the last number that a key is known to have issued, and how many more it may have.
type account struct{ last, inDoubt int64 }

const pausedHost = crowdHost + "-paused"

func walkScenario(weather network.Weather) trap {
	return trap{
		tune: func(o *Options) {
			o.Sets, o.ExactKeys, o.PartKeys, o.requestIDs = 2, 1, burstKeys, walkCapacity
			o.Weather = weather
			o.TTL = 10 * time.Second // Fewer heartbeats make idle time cheaper.
		},
		play: func(p *play) {
			p.addExactSpace()
			w := &walk{play: p, x: newNemesis(p.Cluster, p.opt.Seed), keys: map[client.Key]*account{}}
			w.busy, w.paused = w.mustDial(crowdHost, 0), w.mustDial(pausedHost, 1)
			defer w.busy.Close()
			defer w.paused.Close()
			w.run()
		},
	}
}

func (w *walk) mustDial(host string, no uint64) *client.Client {
	c, err := w.dial(host, no, client.WithBudget(walkTimeout))
	w.must(err == nil, "dial: %v", err)
	// The space was just added, and the client refuses it until the new routes have arrived.
	testenv.EventuallySucceeds(w.t, walkTimeout, func() error {
		_, err := c.Current(context.Background(), client.In(exactSpace.Name, "unused"))
		return err
	})
	return c
}

func (w *walk) run() {
	steps := []func(){
		w.migrateSpace, w.migrateSpace, w.migrateSpace, w.pauseClient, w.pauseClient,
		func() { w.inject("shrink-set") },
		func() { w.inject("kill-leader") },
		func() { w.inject("restart-alloc") },
	}
	for round := range walkRounds {
		if w.x.r.Chance(0.6) {
			w.idle(w.x.r.Between(15*time.Minute, 25*time.Minute))
			w.check()
		}
		w.sendBurst(round)
		for range 3 {
			steps[w.x.r.Below(len(steps))]()
			w.check()
			if len(w.monitor.violations()) > 0 {
				return
			}
		}
	}
}

func (w *walk) idle(d time.Duration) {
	w.events.Tell("IDLE        %v", d)
	time.Sleep(d)
}

// inject injects a fault, and waits for its end.
func (w *walk) inject(fault string) {
	actions[fault].inject(w.x)
	w.x.wg.Wait()
}

func (w *walk) migrateSpace() {
	from, to, ranges := w.planMigration(sets.Whole(exactSpace))
	w.events.Tell("MIGRATE     %s to %s", from, to)
	w.migrate(from, to, ranges, 0, w.monitor.failed)
}

// requestsFor returns one request for each of n keys.
func requestsFor(prefix string, n int, id [16]byte) []client.Request {
	requests := make([]client.Request, n)
	for i := range requests {
		requests[i] = client.Request{Key: client.In(exactSpace.Name, fmt.Sprint(prefix, i)), N: 1, RequestID: id}
	}
	return requests
}

func (w *walk) sendBurst(round int) {
	b := burst{requests: requestsFor("burst-", burstKeys, [16]byte{1, byte(round)}), sent: time.Now()}
	b.results = w.mustAllocMany(b.requests)
	if len(b.results) > 0 { // Otherwise the call has failed, which is a violation already.
		w.bursts = append(w.bursts, b)
	}
}

func (w *walk) mustAllocMany(requests []client.Request) []client.Result {
	results, err := w.busy.AllocMany(context.Background(), requests)
	if err != nil {
		w.monitor.violation("not available: %v", err)
	}
	for i, r := range results {
		w.record(requests[i].Key, r.First, r.Err)
	}
	return results
}

// record enters the outcome of a new allocation into its key's account.
func (w *walk) record(key client.Key, number int64, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.keys[key] == nil {
		w.keys[key] = &account{}
	}
	a := w.keys[key]
	switch {
	case err == nil:
		w.reach(key, a, number-1)
		a.last = number
	case errors.Is(err, client.ErrUnknownResult):
		a.inDoubt++
	}
}

// reach notes that a key's counter was found at the given value.
func (w *walk) reach(key client.Key, a *account, counter int64) {
	unseen := counter - a.last
	if unseen < 0 || unseen > a.inDoubt {
		w.monitor.violation("skipped in silence: %s went from %d to %d, with %d unknown results", key, a.last, counter, a.inDoubt)
	}
	a.last, a.inDoubt = counter, max(0, a.inDoubt-unseen)
}

// pauseClient pauses a client whose calls are at all stages, for less than their deadline. Usually
// another client evicts their generated IDs meanwhile. If not, they must succeed.
func (w *walk) pauseClient() {
	evict := w.x.r.Chance(0.7)
	w.events.Tell("PAUSE       %s, with eviction: %t", pausedHost, evict)
	var calls sync.WaitGroup
	for _, q := range requestsFor("paused-", pausedCalls, [16]byte{}) {
		calls.Go(func() {
			r, err := w.paused.AllocN(context.Background(), q.Key, 1)
			if err != nil && (!evict || !errors.Is(err, client.ErrUnknownResult)) {
				w.monitor.violation("a paused call failed: %v", err)
			}
			w.record(q.Key, r.First, err)
		})
		time.Sleep(w.opt.Weather.DelayMax / 2)
	}
	w.net.Pause(pausedHost)
	if evict {
		for range floodCalls {
			w.mustAllocMany(requestsFor("flood-", burstKeys, [16]byte{}))
		}
	}
	time.Sleep(w.x.r.Between(time.Second, 10*time.Second))
	w.net.Resume(pausedHost)
	calls.Wait()
}

func (w *walk) check() {
	for _, b := range w.bursts {
		if age := time.Since(b.sent); age < promisedWindow-walkTimeout { // A retry may arrive as late as its deadline.
			w.checkReplay(b, age)
		}
	}
	w.checkCounters()
}

func (w *walk) checkReplay(b burst, age time.Duration) {
	again, err := w.busy.AllocMany(context.Background(), b.requests)
	if err != nil {
		w.monitor.violation("not available: %v", err)
		return
	}
	for i, r := range again {
		if first := b.results[i].First; r.First != first || !r.Replayed {
			w.monitor.violation("not replayed: a request ID of %s got %d, and %d after %v", r.Key, first, r.First, age)
			return
		}
	}
}

func (w *walk) checkCounters() {
	var keys []client.Key
	for key := range w.keys {
		keys = append(keys, key)
	}
	readings, err := w.busy.CurrentMany(context.Background(), keys)
	if err != nil {
		w.monitor.violation("not available: %v", err)
		return
	}
	for i, r := range readings {
		w.reach(keys[i], w.keys[keys[i]], r.Current)
	}
}

func TestRequestIDsLastTheirWindowThroughIdlePeriodsPausesAndMigrations(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for seed := *fromFlag; seed < *fromFlag+2; seed++ {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			t.Parallel()
			if violations := runPlay(t, seed, walkScenario(network.Rough()), Bugs{}); len(violations) > 0 {
				t.Errorf("violations: %q", violations)
			}
		})
	}
}

func TestSimulatorDetectsLostRequestIDs(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for want, bugs := range map[string]state.Bugs{
		"not replayed":       {ImportAtOldAge: true},
		"skipped in silence": {ForgetEvictions: true},
	} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			for seed := uint64(1); seed <= defectSeeds; seed++ {
				violations := runPlay(t, seed, walkScenario(network.Calm()), Bugs{Store: bugs})
				if slices.ContainsFunc(violations, func(v string) bool { return strings.Contains(v, want) }) {
					t.Logf("caught with seed %d: %q", seed, violations[0])
					return
				}
			}
			t.Errorf("nothing was noticed in %d runs", defectSeeds)
		})
	}
}
