package client_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestCallEndsWithinItsTimeLimit(t *testing.T) {
	for _, code := range []seqpb.Code{
		seqpb.Code_CODE_NOT_OWNER, seqpb.Code_CODE_STALE_EPOCH, seqpb.Code_CODE_LEASE_EXPIRED,
		seqpb.Code_CODE_BUSY, seqpb.Code_CODE_NOT_READY, seqpb.Code_CODE_UNAVAILABLE,
	} {
		t.Run(status.CodeText(code), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFake("a:1")
				f.nodes["a:1"].fail = func(string) seqpb.Code { return code }
				c := dial(t, f, client.WithBudget(2*time.Second))
				start := time.Now()
				_, err := c.Alloc(t.Context(), client.UID(1))
				if !errors.Is(err, client.Kind(code)) || !errors.Is(err, errDeadline) {
					t.Errorf("got %v", err)
				}
				if took := time.Since(start); took > 2*time.Second || took < 1500*time.Millisecond {
					t.Errorf("the budget of 2 s became %v", took)
				}
				rpcs := f.nodes["a:1"].rpcs()
				if rpcs < 5 || rpcs > 200 {
					t.Errorf("%d attempts", rpcs)
				}

				ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
				defer cancel()
				start = time.Now()
				if _, err := c.Alloc(ctx, client.UID(1)); !errors.Is(err, client.Kind(code)) {
					t.Errorf("got %v", err)
				}
				if took := time.Since(start); took > 300*time.Millisecond {
					t.Errorf("the context's 300 ms became %v", took)
				}
			})
		})
	}
}

func TestTransientFailuresAreRetriedUntilSuccess(t *testing.T) {
	for _, code := range []seqpb.Code{
		seqpb.Code_CODE_NOT_OWNER, seqpb.Code_CODE_STALE_EPOCH, seqpb.Code_CODE_LEASE_EXPIRED,
		seqpb.Code_CODE_BUSY, seqpb.Code_CODE_NOT_READY, seqpb.Code_CODE_UNAVAILABLE,
	} {
		t.Run(status.CodeText(code), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFake("a:1")
				f.nodes["a:1"].fail = func(string) seqpb.Code { return code }
				c := dial(t, f)
				time.AfterFunc(time.Second, func() { f.change(func() { f.nodes["a:1"].fail = nil }) })
				if r, err := c.Alloc(t.Context(), client.UID(1)); err != nil || r.First != 1 {
					t.Errorf("%+v, %v", r, err)
				}
			})
		})
	}
}

func TestNonRetryableCodesFailAfterOneAttempt(t *testing.T) {
	for _, code := range []seqpb.Code{
		seqpb.Code_CODE_INVALID_ARGUMENT, seqpb.Code_CODE_EXHAUSTED, seqpb.Code_CODE_UNAUTHORIZED, seqpb.Code_CODE_UNKNOWN_RESULT, 77,
	} {
		t.Run(status.CodeText(code), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFake("a:1")
				n := f.nodes["a:1"]
				n.fail = func(string) seqpb.Code { return code }
				c := dial(t, f)
				if _, err := c.Alloc(t.Context(), client.UID(1)); !errors.Is(err, client.Kind(code)) || n.rpcs() != 1 {
					t.Errorf("a key's: %v after %d attempts", err, n.rpcs())
				}
				f.change(func() {
					n.fail = nil
					n.refuse = func([]string) error { return &status.Failure{Code: code, Message: "no"} }
				})
				if _, err := c.Alloc(t.Context(), client.UID(1)); !errors.Is(err, client.Kind(code)) || n.rpcs() != 2 {
					t.Errorf("a request's: %v after %d attempts", err, n.rpcs())
				}
			})
		})
	}
}

func TestLostReplyWithoutRequestIDIsNotRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1")
		f.nodes["a:1"].dropReplies = true
		c := dial(t, f)
		start := time.Now()
		_, err := c.Alloc(t.Context(), client.UID(1))
		var e *client.Error
		if !errors.As(err, &e) || e.Kind != client.KindUnknownResult || e.Owner != "a:1" || e.Key != client.UID(1) {
			t.Fatalf("got %v", err)
		}
		if n := f.nodes["a:1"].rpcs(); n != 1 || time.Since(start) != 0 {
			t.Errorf("%d attempts in %v", n, time.Since(start))
		}
		if f.Counters["uid/1"] != 1 {
			t.Fatalf("the fake did not execute the call")
		}
	})
}

func TestLostReplyWithRequestIDIsRetried(t *testing.T) {
	id := [16]byte{1, 2, 3}
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1")
		f.nodes["a:1"].dropReplies = true
		c := dial(t, f)
		time.AfterFunc(500*time.Millisecond, func() { f.change(func() { f.nodes["a:1"].dropReplies = false }) })
		r, err := c.AllocN(t.Context(), client.UID(1), 3, client.WithRequestID(id))
		if err != nil || r.First != 1 || r.Count != 3 || !r.Replayed || !r.Repeated || !r.WindowSince.Equal(time.UnixMilli(1000)) {
			t.Fatalf("%+v, %v", r, err)
		}
		if f.Counters["uid/1"] != 3 {
			t.Errorf("%d numbers were issued, want 3", f.Counters["uid/1"])
		}
		results, err := c.AllocMany(t.Context(), []client.Request{
			{Key: client.UID(1), N: 1},
			{Key: client.UID(1), N: 3, RequestID: id},
		})
		if err != nil || results[0].Replayed || results[0].Repeated || results[1].Repeated || results[0].First != 4 || !results[1].Replayed || results[1].First != 1 {
			t.Errorf("%+v, %v", results, err)
		}
	})
}

func TestCallReportsUnknownResultWhenRetryAfterLostReplyFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1")
		n := f.nodes["a:1"]
		n.dropReplies = true
		c := dial(t, f)
		time.AfterFunc(time.Millisecond, func() {
			f.change(func() { n.dropReplies, n.fail = false, func(string) seqpb.Code { return seqpb.Code_CODE_EXHAUSTED } })
		})
		_, err := c.Alloc(t.Context(), client.UID(1), client.WithRequestID([16]byte{9}))
		if !errors.Is(err, client.ErrUnknownResult) {
			t.Fatalf("the first attempt may have been executed, but: %v", err)
		}
		if !strings.HasSuffix(err.Error(), "repeat the call with the same request id") {
			t.Errorf("the call has a request ID, but the advice is: %v", err)
		}
	})
}

func TestReadIsRetriedAndNeverReturnsUnknownResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1")
		f.nodes["a:1"].dropReplies = true
		f.Counters["uid/1"] = 7
		c := dial(t, f)
		time.AfterFunc(500*time.Millisecond, func() { f.change(func() { f.nodes["a:1"].dropReplies = false }) })
		if n, err := c.Current(t.Context(), client.UID(1)); err != nil || n != 7 {
			t.Fatalf("%d, %v", n, err)
		}
		f.change(func() { f.nodes["a:1"].dropReplies = true })
		if _, err := c.Current(t.Context(), client.UID(1)); !errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrUnknownResult) {
			t.Fatalf("got %v", err)
		}
	})
}

func TestUnsentCallIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1")
		c := dial(t, f)
		f.change(func() { f.nodes["a:1"].down = true })
		time.AfterFunc(time.Second, func() { f.change(func() { f.nodes["a:1"].down = false }) })
		if r, err := c.Alloc(t.Context(), client.UID(1)); err != nil || r.First != 1 {
			t.Fatalf("%+v, %v", r, err)
		}
		gaps, err := c.Gaps(t.Context(), client.UID(1))
		if err != nil || len(gaps) != 0 {
			t.Fatalf("%v, %v", gaps, err)
		}
	})
}

func TestGapQueryIsRetriedUntilCallTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1")
		c := dial(t, f)
		f.change(func() { f.nodes["a:1"].down = true })
		start := time.Now()
		if _, err := c.Gaps(t.Context(), client.UID(1)); !errors.Is(err, client.ErrUnavailable) || !errors.Is(err, errDeadline) {
			t.Fatalf("got %v", err)
		}
		// Like every call, it ends once its next retry would come after the deadline.
		if left := client.DefaultBudget - time.Since(start); left < 0 || left > 50*time.Millisecond {
			t.Errorf("gave up %v before the deadline", left)
		}
		f.change(func() { f.nodes["a:1"].down = false; f.Gaps["uid/1"] = []*seqpb.Gap{{From: 3, To: 1}} })
		if _, err := c.Gaps(t.Context(), client.UID(1)); !errors.Is(err, client.ErrUnavailable) {
			t.Fatalf("a malformed reply: %v", err)
		}
	})
}

func TestBatchTimeoutIsSetByEarliestCallerDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1")
		f.nodes["a:1"].cold = func(string) bool { return true }
		c := dial(t, f)
		// ask makes one call with each of the given timeouts, and returns the timeouts that the
		// server received, in milliseconds.
		ask := func(timeouts ...time.Duration) (told []uint32) {
			synctest.Wait()
			f.change(func() { f.nodes["a:1"].timeouts = nil })
			var wg sync.WaitGroup
			for _, timeout := range timeouts {
				ctx, cancel := context.WithTimeout(t.Context(), timeout*time.Millisecond)
				defer cancel()
				wg.Go(func() {
					if _, err := c.Alloc(ctx, client.UID(1)); err == nil {
						t.Error("a cold key got a number")
					}
				})
				synctest.Wait()
			}
			wg.Wait()
			f.change(func() { told = slices.Clone(f.nodes["a:1"].timeouts) })
			return told
		}
		// The server's timeout is slightly shorter than the caller's, so that the server's timeout
		// error arrives before the caller gives up.
		if got := ask(1000); len(got) == 0 || got[0] != 360 {
			t.Errorf("timeouts %v ms, want 360 first", got)
		}
		if got := ask(50); len(got) == 0 || got[0] != 45 {
			t.Errorf("timeouts %v ms, want 45 first", got)
		}
		// Add latency so that three calls queue while the first is in flight.
		f.change(func() { f.nodes["a:1"].latency = time.Millisecond })
		// A shared batch uses the earliest deadline of its callers.
		if got := ask(40, 30, 10, 20); !slices.ContainsFunc(got, func(ms uint32) bool { return ms > 1 && ms < 10 }) {
			t.Errorf("timeouts %v ms, want less than 10 for the batch of three", got)
		}
	})
}

// Advance stands for a node whose stores never confirm an advance.
func (f *fakeConn) Advance(ctx context.Context, req *seqpb.AdvanceRequest) (*seqpb.AdvanceReply, error) {
	f.n.c.change(func() { f.n.arrivals++ })
	if err := f.arrive(ctx); err != nil {
		return nil, err
	}
	if f.n.c.provisional { // The Set has opened since it sent its routes.
		return &seqpb.AdvanceReply{Before: []uint64{0}, Current: req.To}, nil
	}
	return nil, status.Refusef(seqpb.Code_CODE_UNKNOWN_RESULT, "the stores did not confirm")
}

func TestUnconfirmedAdvanceAdvisesToRepeatIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, err := dial(t, newFake("a:1")).Advance(t.Context(), client.UID(1), 5)
		if !errors.Is(err, client.ErrUnknownResult) || !strings.HasSuffix(err.Error(), "may or may not have been advanced; repeat the call") {
			t.Errorf("an advance takes no request ID, but the advice is: %v", err)
		}
	})
}

func TestRetriesOfALargeAdvanceAreSentOneAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1")
		f.nodes["a:1"].latency = 200 * time.Millisecond
		targets := make([]client.Target, 20_000)
		for i := range targets {
			targets[i] = client.Target{Key: client.UID(uint64(i)), To: 5}
		}
		_, err := dial(t, f, client.WithBudget(1900*time.Millisecond)).AdvanceMany(t.Context(), targets)
		if err == nil || f.arrivals() != 10 {
			t.Errorf("%d requests in the time of 10, then %v", f.arrivals(), err)
		}
	})
}

func TestOneRequestIDCannotCoverAKeyTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, id := dial(t, newFake("a:1")), [16]byte{1}
		reqs := []client.Request{{Key: client.UID(1), N: 1, RequestID: id}, {Key: client.UID(2), N: 1, RequestID: id}, {Key: client.In("uid", "1"), N: 1, RequestID: id}}
		if _, err := c.AllocMany(t.Context(), reqs); !errors.Is(err, client.ErrInvalidArgument) {
			t.Errorf("got %v", err)
		}
		results, err := c.AllocMany(admission.WithOrigin(t.Context(), admission.Origin{}), reqs)
		if err != nil || results[0].Replayed || results[2].First != 1 {
			t.Errorf("forwarded: %+v, %v", results, err)
		}
		reqs[2].RequestID[0]++
		if results, err = c.AllocMany(t.Context(), reqs); err != nil || results[2].First != 2 {
			t.Errorf("with another ID: %+v, %v", results, err)
		}
	})
}
