//go:build linux

package conformance

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"
)

// healthyCase is traffic to a node that is slow or distant, but never congested.
type healthyCase struct {
	// delay returns how long the node takes for a request that arrives at the given time of the case.
	delay func(at time.Duration) time.Duration
	// needs is the median delay that the link causes. An SDK has at most two requests of
	// 1,000 keys in flight, so a call of a steady load waits for half a round trip before it is sent.
	needs   time.Duration
	timeout time.Duration
	bursts  []burst
	// The client's process is stopped for pauseFor from pauseAt.
	pauseAt, pauseFor time.Duration
}

// burst is a number of calls that start together, each with the same number of keys.
type burst struct {
	at          time.Duration
	calls, keys int
}

var healthyCases = []struct {
	name string
	draw func(*rand.Rand) healthyCase
}{
	{"RisingRoundTrip", func(r *rand.Rand) healthyCase {
		far := between(r, 300, 450)
		delay := func(at time.Duration) time.Duration {
			if at < time.Second {
				return 2 * time.Millisecond
			}
			return far
		}
		return healthyCase{delay: delay, needs: far * 3 / 2, timeout: 4 * far, bursts: steady(r, 5*time.Second, 8)}
	}},
	{"BurstOfANewClient", func(r *rand.Rand) healthyCase {
		far := between(r, 200, 300) // The burst takes five round trips, and half of it is answered in the third.
		return healthyCase{delay: constant(far), needs: 3 * far, timeout: 9 * far, bursts: []burst{{0, 2000, 5}}}
	}},
	{"SlowCommits", func(r *rand.Rand) healthyCase {
		commit := between(r, 150, 250) // A request waits for the running commit, and then for its own.
		delay := func(at time.Duration) time.Duration { return 2*commit - at%commit }
		return healthyCase{delay: delay, needs: 3 * commit, timeout: 8 * commit, bursts: steady(r, 3*time.Second, 8)}
	}},
	{"MixedSizes", func(r *rand.Rand) healthyCase {
		far, bursts := between(r, 150, 250), steady(r, 3*time.Second, 1)
		for at := time.Duration(0); at < 3*time.Second; at += between(r, 500, 700) {
			bursts = append(bursts, burst{at, 2, 500 + r.IntN(300)})
		}
		return healthyCase{delay: constant(far), needs: far * 3 / 2, timeout: 6 * far, bursts: bursts}
	}},
	{"IdleClient", func(r *rand.Rand) healthyCase {
		far, bursts := between(r, 200, 300), append(steady(r, 500*time.Millisecond, 1), burst{between(r, 2000, 2500), 800, 5})
		return healthyCase{delay: constant(far), needs: 2 * far, timeout: 6 * far, bursts: bursts}
	}},
	{"PausedClient", func(r *rand.Rand) healthyCase {
		far, pause := between(r, 150, 250), between(r, 500, 900)
		return healthyCase{
			delay: constant(far), needs: far * 3 / 2, timeout: 4*far + pause, bursts: steady(r, 3*time.Second, 8),
			pauseAt: time.Second, pauseFor: pause,
		}
	}},
}

func between(r *rand.Rand, leastMs, mostMs int) time.Duration {
	return time.Duration(leastMs+r.IntN(mostMs-leastMs)) * time.Millisecond
}

func constant(delay time.Duration) func(time.Duration) time.Duration {
	return func(time.Duration) time.Duration { return delay }
}

// steady returns about 200 calls a second.
func steady(r *rand.Rand, length time.Duration, keys int) (bursts []burst) {
	for at := time.Duration(0); at < length; at += between(r, 10, 31) {
		bursts = append(bursts, burst{at, 4, keys})
	}
	return bursts
}

// TestHealthyTrafficIsServed checks that delay alone makes no SDK refuse or hold back calls. The node is a
// stub, because a real node on a busy machine may rightly report congestion.
func TestHealthyTrafficIsServed(t *testing.T) {
	needSDKs(t)
	drivers := startDriverOfEachLanguage(t)
	for seed, c := range healthyCases {
		forEach(t, c.name, drivers, func(t *testing.T, d *driver) {
			// A stall of the machine can spoil one run, but a wrong rule spoils all of them.
			for range 3 {
				err := c.draw(rand.New(rand.NewPCG(uint64(seed), 0))).check(t, d)
				if err == nil {
					return
				}
				t.Log(err)
			}
			t.Error("no run has passed")
		})
	}
}

// check first runs the calls without any delay at the node. That measures what the machine and the driver
// add, and the limits allow for it.
func (c healthyCase) check(t *testing.T, d *driver) error {
	control := c
	control.delay, control.timeout = constant(0), patience
	own, err := control.run(t, d)
	if err != nil {
		return err
	}
	c.timeout += 2 * own
	median, err := c.run(t, d)
	t.Logf("the median delay is %v; the link needs %v, and the machine %v", median, c.needs, own)
	if err == nil && median > 2*(c.needs+own) {
		return fmt.Errorf("the median delay exceeds %v", 2*(c.needs+own))
	}
	return err
}

// run makes the calls with a new client, and returns their median delay.
func (c healthyCase) run(t *testing.T, d *driver) (time.Duration, error) {
	s := openStubSets(t, d, "127.0.0.1", fields{"discovery": false, "attempt_timeout_ms": nil, "timeout_ms": c.timeout.Milliseconds()})
	s.ok("alloc", fields{"key": "0", "timeout_ms": patience.Milliseconds()}, nil) // The first handshake loads the SDK's TLS.
	requests := c.requests(s.session)
	began := time.Now()
	s.seed.follow(func(http.ResponseWriter, *http.Request) bool {
		time.Sleep(c.delay(time.Since(began)))
		return false
	})
	var running sync.WaitGroup
	if c.pauseFor > 0 {
		running.Go(func() {
			time.Sleep(c.pauseAt)
			d.process.Signal(syscall.SIGSTOP)
			time.Sleep(c.pauseFor)
			d.process.Signal(syscall.SIGCONT)
		})
	}
	sent, replies := make([]time.Time, len(c.bursts)), make([][]message, len(c.bursts))
	for i, b := range c.bursts {
		running.Go(func() {
			time.Sleep(time.Until(began.Add(b.at)))
			sent[i] = time.Now()
			replies[i] = d.send(requests[i]...)
		})
	}
	running.Wait()

	var delays []time.Duration
	var failures []message
	for i := range replies {
		for _, m := range replies[i] {
			delays = append(delays, m.arrived.Sub(sent[i]))
			results := []message{m}
			if m.Error == nil {
				results = nil
				must(t, json.Unmarshal(m.OK, &results))
			}
			failures = append(failures, slices.DeleteFunc(results, func(r message) bool { return r.Error == nil })...)
		}
	}
	slices.Sort(delays)
	if len(failures) > 0 {
		return delays[len(delays)/2], fmt.Errorf("%d keys have failed, the first with %v", len(failures), failures[0])
	}
	return delays[len(delays)/2], nil
}

// requests returns the calls of each burst. All keys differ, so that no call waits for another's key.
func (c healthyCase) requests(s session) [][]fields {
	requests, uid := make([][]fields, len(c.bursts)), 0
	for i, b := range c.bursts {
		for range b.calls {
			keys := make([]string, b.keys)
			for k := range keys {
				uid++
				keys[k] = strconv.Itoa(uid)
			}
			requests[i] = append(requests[i], s.request("alloc_many", fields{"keys": keys}))
		}
	}
	return requests
}
