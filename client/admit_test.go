package client_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func groupOf(members int, first uint64) []client.Request {
	reqs := make([]client.Request, members)
	for i := range reqs {
		reqs[i] = client.Request{Key: client.UID(first + uint64(i)), N: 1}
	}
	return reqs
}

// offerThriceTheCapacity makes 600 calls of 20 keys a second for 5 s, to a node that serves 200. It counts
// the calls that were served, and those that failed other than whole and as busy.
func offerThriceTheCapacity(t *testing.T, reportsCongestion bool) (served, wasted, numbered uint64) {
	synctest.Test(t, func(t *testing.T) {
		// Two batches of 100 keys in 50 ms make 200 calls a second.
		f := newFake("a:1")
		f.nodes["a:1"].latency, f.nodes["a:1"].congested = 50*time.Millisecond, reportsCongestion
		c := dial(t, f, client.WithMaxBatch(100), client.WithBudget(time.Second))
		var wg sync.WaitGroup
		for range 3000 {
			wg.Go(func() {
				_, err := c.AllocMany(t.Context(), groupOf(20, 0))
				if err == nil {
					atomic.AddUint64(&served, 1)
				} else if p, _ := errors.AsType[*client.PartialError](err); p.Failed != 20 || !errors.Is(err, client.ErrBusy) {
					atomic.AddUint64(&wasted, 1)
				}
			})
			time.Sleep(time.Second / 600)
		}
		wg.Wait()
		numbered = f.Counters["uid/0"]
	})
	return served, wasted, numbered
}

func TestCallsBeyondTheCapacityFailAsBusyUnsentAndWhole(t *testing.T) {
	if served, wasted, numbered := offerThriceTheCapacity(t, true); served < 900 || wasted > 0 || numbered != served {
		t.Errorf("%d calls were served in 5 s, %d numbered, and %d not refused whole", served, numbered, wasted)
	}
}

// The client's own link is the limit here, so the only evidence is that the first late batches time out.
func TestTimeoutsBesideFullBatchesAreEvidenceOfCongestion(t *testing.T) {
	if served, wasted, _ := offerThriceTheCapacity(t, false); served < 900 || wasted > 20 {
		t.Errorf("%d calls were served in 5 s, and %d not refused whole", served, wasted)
	}
}

func TestOverloadedNodeGetsFewRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1")
		n := f.nodes["a:1"]
		n.refuse = func([]string) error { return status.ErrOverloaded }
		_, err := dial(t, f, client.WithBudget(500*time.Millisecond)).AllocMany(t.Context(), groupOf(100, 0))
		if !errors.Is(err, client.ErrBusy) || n.rpcs() < 2 || n.rpcs() > 4 {
			t.Errorf("%d requests, then %v", n.rpcs(), err)
		}
	})
}

func TestTimeoutAtAnOverloadedNodeCausesNoRoutePolls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1")
		n := f.nodes["a:1"]
		n.refuse = func([]string) error {
			return status.BecauseOverloaded(&status.Failure{Code: seqpb.Code_CODE_UNKNOWN_RESULT})
		}
		c := dial(t, f)
		f.change(func() { n.fetches = nil })
		_, err := c.Alloc(t.Context(), client.UID(1), client.WithRequestID([16]byte{1}))
		f.change(func() {
			if !errors.Is(err, client.ErrUnknownResult) || len(n.fetches) > 0 {
				t.Errorf("%d polls, then %v", len(n.fetches), err)
			}
		})
	})
}

func TestRetriesOfUnknownResultsNeedTheBudget(t *testing.T) {
	const unknown = seqpb.Code_CODE_UNKNOWN_RESULT
	alloc := func(ctx context.Context, c *client.Client) error {
		_, err := c.Alloc(ctx, client.UID(1), client.WithRequestID([16]byte{1}))
		return err
	}
	gaps := func(ctx context.Context, c *client.Client) error {
		_, err := c.Gaps(ctx, client.UID(1))
		return err
	}
	slow := &status.Failure{Code: unknown}
	// In 20 s, the budget pays for under 60 retries, and at most 160 others follow a rest.
	for name, test := range map[string]struct {
		call            func(context.Context, *client.Client) error
		refusal         error
		requests, polls int
	}{
		"Alloc/slow batch": {alloc, slow, 220, 60},
		"Alloc/slow key":   {alloc, nil, 220, 60},
		"Alloc/overloaded": {alloc, status.BecauseOverloaded(slow), 160, 0},
		"Gaps/slow":        {gaps, slow, 220, 60},
		"Gaps/overloaded":  {gaps, status.BecauseOverloaded(slow), 160, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFake("a:1")
			n := f.nodes["a:1"]
			n.refuse = func([]string) error { return test.refusal }
			n.fail = func(string) seqpb.Code { return unknown }
			c := dial(t, f, client.WithBudget(20*time.Second))
			f.change(func() { n.fetches = nil })
			err := test.call(t.Context(), c)
			f.change(func() {
				requests := n.arrivals + n.gapsAsked
				if err == nil || requests < 80 || requests > test.requests || len(n.fetches) > test.polls {
					t.Errorf("%s: %d requests and %d polls, then %v", name, requests, len(n.fetches), err)
				}
			})
		})
	}
}

func TestOneRetryOfAnUnknownResultSkipsARestThatIsTooLong(t *testing.T) {
	timedOut := status.BecauseOverloaded(&status.Failure{Code: seqpb.Code_CODE_UNKNOWN_RESULT})
	for refusal, want := range map[error]int{timedOut: 2, status.ErrOverloaded: 1} {
		synctest.Test(t, func(t *testing.T) {
			f := newFake("a:1")
			n := f.nodes["a:1"]
			n.refuse = func([]string) error { return refusal }
			c := dial(t, f, client.WithBudget(100*time.Millisecond))
			_, err := c.Alloc(t.Context(), client.UID(1), client.WithRequestID([16]byte{1}))
			if err == nil || n.rpcs() != want {
				t.Errorf("%d requests, want %d, then %v", n.rpcs(), want, err)
			}
		})
	}
}

func TestSlowNodeCausesNoRoutePolls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1")
		n := f.nodes["a:1"]
		n.latency = 300 * time.Millisecond
		c := dial(t, f)
		for i := range 20 {
			if i == 5 { // The client has learned the delay.
				f.change(func() { n.fetches = nil })
			}
			succeeds(c.Alloc(t.Context(), client.UID(1)))(t)
		}
		f.change(func() {
			if len(n.fetches) > 0 {
				t.Errorf("%d polls", len(n.fetches))
			}
		})
	})
}

func TestRoutePollEndsWithTheLateReply(t *testing.T) {
	for _, refusal := range []error{nil, status.ErrOverloaded} {
		synctest.Test(t, func(t *testing.T) {
			f := newFake("a:1", "b:1")
			owner := f.nodes["a:1"]
			owner.refuse = func([]string) error { return refusal }
			c := dial(t, f)
			synctest.Wait()
			f.change(func() { owner.fetches = nil })
			defer close(f.block("b:1")) // The poll starts here, and times out after the reply.
			stuck := f.block("a:1")
			time.AfterFunc(400*time.Millisecond, func() { close(stuck) })
			if _, err := c.Alloc(t.Context(), client.UID(inSection(0))); (err == nil) != (refusal == nil) {
				t.Errorf("got %v, want %v", err, refusal)
			}
			time.Sleep(2 * time.Second)
			f.change(func() {
				if len(owner.fetches) > 0 {
					t.Errorf("%d polls followed the reply (refusal: %v)", len(owner.fetches), refusal)
				}
			})
		})
	}
}

func TestCallsForAHungNodeLeaveTheWindowToOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1", "b:1")
		c := dial(t, f)
		defer close(f.block("a:1"))
		for range 300 {
			go c.AllocMany(t.Context(), groupOf(50, inSection(0)))
			time.Sleep(5 * time.Millisecond)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		succeeds(c.Alloc(ctx, client.UID(inSection(1))))(t)
	})
}
