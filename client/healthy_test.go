package client_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// healthyCase is a load that a cluster with unlimited capacity serves, however slow its disks and links are.
type healthyCase struct {
	nodes int
	exact bool
	// The round trip and the commit time take their second value at changeAt.
	roundTrip, commit [2]time.Duration
	changeAt          time.Duration
	// From pauseAt, the client's process is stopped for the time pause.
	pauseAt, pause time.Duration
	// idle is the time since the client's last call, or 0 for a new client.
	idle    time.Duration
	calls   []plannedCall
	timeout time.Duration
}

type plannedCall struct {
	at   time.Duration
	keys int
}

func drawHealthyCase(seed uint64) healthyCase {
	r := testenv.Rand(testenv.Seed(seed), 0)
	upTo := func(ms int) time.Duration { return time.Duration(r.Int64N(int64(ms)*1000)+100) * time.Microsecond }
	link := func() time.Duration { return upTo([]int{2, 50, 500}[r.IntN(3)]) }
	disk := func() time.Duration { return upTo([]int{2, 40, 180}[r.IntN(3)]) }
	const length = 3000
	c := healthyCase{nodes: 1 + 2*r.IntN(2), exact: r.IntN(2) == 0, changeAt: upTo(length)}
	c.roundTrip, c.commit = [2]time.Duration{link(), link()}, [2]time.Duration{disk(), disk()}
	if r.IntN(4) == 0 {
		c.pauseAt, c.pause = upTo(length), upTo(1500)
	}
	c.idle = []time.Duration{0, time.Second, time.Hour}[r.IntN(3)]

	sizes := [][]int{{1}, {50}, {1, 1, 20, 600}, {1, 1, 1, 1, 1, 1, 1, 2000}}[r.IntN(4)]
	for range r.IntN(150) {
		c.calls = append(c.calls, plannedCall{upTo(length), sizes[r.IntN(len(sizes))]})
	}
	burstAt := upTo(length) * time.Duration(r.IntN(2))
	size := []int{5, 100, 1000, 10_000}[r.IntN(4)]
	for left := 1 + r.IntN(10_000); left > 0; left -= size {
		// Goroutines that wake at the same instant run in any order, which can cost a burst a round trip
		// with or without flow control. A nanosecond between the calls fixes their order.
		burstAt++
		c.calls = append(c.calls, plannedCall{burstAt, min(size, left)})
	}

	slowest := slices.Max(c.roundTrip[:])
	if c.exact {
		slowest += 2 * slices.Max(c.commit[:]) // A commit may wait for the one before it.
	}
	c.timeout = []time.Duration{4*slowest + c.pause, client.DefaultBudget}[r.IntN(2)]
	return c
}

// healthyCluster plays the nodes of a healthyCase. They have the real window to the stores, unless
// flowControl is false.
type healthyCluster struct {
	*fakeCluster
	healthyCase
	flowControl bool
	began       time.Time

	mu sync.Mutex
	// The latest commit runs from commitStart to commitEnd. It takes all keys that arrive until its start.
	commitStart, commitEnd time.Time
}

type healthyConn struct {
	frames.Conn
	cluster *healthyCluster
	node    *admission.Node
}

func (h *healthyCluster) Dial(addr string, cluster func() string) (frames.Conn, error) {
	c, err := h.fakeCluster.Dial(addr, cluster)
	return healthyConn{c, h, admission.NewNode(func() {})}, err
}

func (h *healthyCluster) current(values [2]time.Duration) time.Duration {
	if time.Since(h.began) < h.changeAt {
		return values[0]
	}
	return values[1]
}

func (h *healthyCluster) awaitEndOfPause() {
	if now := time.Since(h.began); now >= h.pauseAt {
		time.Sleep(h.pauseAt + h.pause - now)
	}
}

func (h *healthyCluster) joinCommit() (ends time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if now := time.Now(); now.After(h.commitStart) {
		h.commitStart = now.Add(max(h.commitEnd.Sub(now), time.Microsecond))
		h.commitEnd = h.commitStart.Add(h.current(h.commit))
	}
	return h.commitEnd
}

func (c healthyConn) StartAlloc(deadline time.Time, q *seqpb.AllocRequest, told func(*seqpb.AllocReply, error)) frames.Started {
	h := c.cluster
	return startCall(deadline, told, func(context.Context) (*seqpb.AllocReply, error) {
		oneWay := h.current(h.roundTrip) / 2
		travel := func() {
			time.Sleep(oneWay)
			h.awaitEndOfPause()
		}
		time.Sleep(oneWay)
		var firstReply sync.WaitGroup
		defer firstReply.Wait()
		var err error
		if h.exact {
			err = c.commit(q, func() {
				first := &seqpb.AllocReply{More: true, Congested: c.node.Congested(admission.Allocation)}
				firstReply.Go(func() {
					travel()
					told(first, nil)
				})
			})
		}
		rep := &seqpb.AllocReply{First: slices.Repeat([]uint64{1}, len(q.Uids)), Congested: c.node.Congested(admission.Allocation)}
		travel()
		return rep, err
	})
}

func (c healthyConn) commit(q *seqpb.AllocRequest, admitted func()) error {
	timeout, arrived := time.Duration(q.TimeoutMs)*time.Millisecond, time.Now()
	if stores := c.node.Stores(admission.Allocation); c.cluster.flowControl {
		room, err := stores.Wait(context.Background(), admission.Work{Keys: len(q.Uids), Timeout: timeout})
		if err != nil {
			return status.ErrOverloaded
		}
		defer room.Leave()
		defer stores.Answered(time.Now(), len(q.Uids))
	}
	admitted()
	time.Sleep(time.Until(c.cluster.joinCommit()))
	if time.Since(arrived) > timeout {
		return status.Refusef(seqpb.Code_CODE_UNKNOWN_RESULT, "not confirmed in time")
	}
	return nil
}

// run returns the sorted delays of the calls, and one of their errors.
func (c healthyCase) run(t *testing.T, flowControl bool) (delays []time.Duration, failure error) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake([]string{"a:1", "b:1", "c:1"}[:c.nodes]...)
		f.change(func() {
			f.Spaces[0].Exact = c.exact
			f.Push()
		})
		h := &healthyCluster{fakeCluster: f, healthyCase: c, flowControl: flowControl, began: time.Now().Add(c.idle)}
		cl := dial(t, f, client.WithTransport(h))
		if !flowControl { // This comes first, so that both clients learn the usual delay from the same call.
			client.OpenWindows(cl, f.Set)
		}
		if c.idle > 0 {
			succeeds(cl.AllocMany(t.Context(), groupOf(10, 0)))(t)
			time.Sleep(time.Until(h.began))
		}
		var calls sync.WaitGroup
		var mu sync.Mutex
		for i, call := range c.calls {
			calls.Go(func() {
				time.Sleep(call.at)
				h.awaitEndOfPause()
				reqs := make([]client.Request, call.keys)
				for j := range reqs {
					reqs[j] = client.Request{Key: client.UID(uint64(j) + uint64((i+j)%fakeSections)*terms.BlockSize), N: 1}
				}
				ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
				defer cancel()
				var err error
				took := timed(func() { _, err = cl.AllocMany(ctx, reqs) })
				mu.Lock()
				defer mu.Unlock()
				if delays = append(delays, took); err != nil {
					failure = err
				}
			})
		}
		calls.Wait()
		time.Sleep(time.Minute) // The requests of failed calls end.
	})
	slices.Sort(delays)
	return delays, failure
}

func TestFlowControlDoesNoHarmBelowTheCapacity(t *testing.T) {
	compareHealthyCases(t, 0, 20)
}

func TestFlowControlDoesNoHarmInHundredsOfCases(t *testing.T) {
	testenv.Long(t)
	if testenv.Race {
		t.Log("the race detector makes each case too slow, so this run has fewer")
		compareHealthyCases(t, 20, 40)
		return
	}
	compareHealthyCases(t, 20, 400)
}

// canFailWithoutFlowControl finds the cases that are too close to compare. The keys of one reply wake their calls
// in any order, so such a case succeeds in only some of its runs, with or without flow control.
func (c healthyCase) canFailWithoutFlowControl(t *testing.T) bool {
	for range 30 {
		if _, err := c.run(t, false); err != nil {
			return true
		}
	}
	return false
}

func compareHealthyCases(t *testing.T, first, end uint64) {
	cases, compared := end-first, uint64(0)
	for seed := first; seed < end; seed++ {
		c := drawHealthyCase(seed)
		without, err := c.run(t, false)
		if err != nil || slices.Max(without) > c.timeout*9/10 {
			continue
		}
		with, err := c.run(t, true)
		if err != nil && c.canFailWithoutFlowControl(t) {
			continue
		}
		compared++
		if median := len(with) / 2; err != nil || with[median] > 2*without[median] {
			c.calls = c.calls[len(c.calls)-1:]
			t.Errorf("case %d: the median delay is %v instead of %v, and the error is %v\n%+v",
				seed, with[median], without[median], err, c)
		}
	}
	if compared < cases/2 {
		t.Errorf("only %d of %d cases succeed without flow control", compared, cases)
	}
	t.Logf("compared %d cases", compared)
}
