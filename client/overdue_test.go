package client_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// dialExact returns a client of a node whose uid space is exact, and which from now on takes the given
// time to reply.
func dialExact(t *testing.T, commit time.Duration) (*fakeCluster, *client.Client) {
	f := newFake("a:1")
	f.change(func() {
		f.Spaces[0].Exact = true
		f.Push()
	})
	c := dial(t, f)
	succeeds(c.Alloc(t.Context(), client.UID(99)))(t)
	f.change(func() { f.nodes["a:1"].latency = commit })
	return f, c
}

func (c *fakeCluster) arrivals() (n int) {
	c.change(func() { n = c.nodes["a:1"].arrivals })
	return n
}

func TestSlowCommitIsAwaitedAndThenNotSentTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const commit = 600 * time.Millisecond
		f, c := dialExact(t, commit)
		for want := int64(1); want <= 20; want++ {
			before, began := f.arrivals(), time.Now()
			r, err := c.Alloc(t.Context(), client.UID(1))
			if err != nil || r.First != want {
				t.Fatalf("got %+v, %v, want %d", r, err, want)
			}
			if took := time.Since(began); took != commit {
				t.Errorf("call %d took %v, although its first attempt was answered after %v", want, took, commit)
			}
			if sent := f.arrivals() - before; want > 1 && sent != 1 {
				t.Errorf("call %d was sent %d times", want, sent)
			}
		}
	})
}

func TestLateReplyKeepsTheOrderOfOneKeysRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, c := dialExact(t, 600*time.Millisecond)
		one := client.Request{Key: client.UID(1), N: 1}
		results, err := c.AllocMany(t.Context(), []client.Request{one, {Key: client.UID(2), N: 1}, one, one})
		if err != nil {
			t.Fatal(err)
		}
		for i, want := range []int64{1, 1, 2, 3} {
			if results[i].First != want {
				t.Errorf("request %d got %d, want %d", i, results[i].First, want)
			}
		}
	})
}

func TestUnansweredAttemptsReportAnUnknownResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, c := dialExact(t, time.Hour)
		if _, err := c.Alloc(t.Context(), client.UID(1)); !errors.Is(err, client.ErrUnknownResult) {
			t.Errorf("got %v", err)
		}
	})
}

func TestReadGetsMoreTimeAfterTheStoresWereTooSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1")
		f.nodes["a:1"].fail = func(string) seqpb.Code { return seqpb.Code_CODE_BUSY }
		c := dial(t, f)
		if _, err := c.Current(t.Context(), client.UID(1)); !errors.Is(err, client.ErrBusy) {
			t.Fatalf("got %v", err)
		}
		if got := f.nodes["a:1"].readTimeouts; got[0] > 400 || got[2] < 1500 {
			t.Errorf("the server was given %v ms", got[:3])
		}
	})
}
