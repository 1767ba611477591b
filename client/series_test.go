package client_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// repeatedKeys returns n requests that cycle over a few keys.
func repeatedKeys(n, keys int) []client.Request {
	requests := make([]client.Request, n)
	for i := range requests {
		requests[i] = client.Request{Key: client.UID(uint64(i % keys)), N: int64(1 + i%2)}
	}
	return requests
}

func expectAscending(t *testing.T, results []client.Result) {
	t.Helper()
	last := map[client.Key]int64{}
	for i, r := range results {
		if r.Err != nil {
			continue
		}
		if r.First <= last[r.Key] {
			t.Fatalf("request %d got %d for key %v, after %d", i, r.First, r.Key, last[r.Key])
		}
		last[r.Key] = r.Last()
	}
}

func TestRepeatedKeyIsNumberedInRequestOrder(t *testing.T) {
	for name, fault := range map[string]func(f *fakeCluster, a *fakeNode){
		"no fault": func(*fakeCluster, *fakeNode) {},
		"the owner returns": func(f *fakeCluster, a *fakeNode) {
			f.change(func() { a.down = true })
			time.AfterFunc(300*time.Millisecond, func() { f.change(func() { a.down = false }) })
		},
		"the keys move": func(f *fakeCluster, a *fakeNode) {
			f.change(func() { a.down = true })
			time.AfterFunc(300*time.Millisecond, func() { f.change(func() { f.moveAll("b:1"); f.Push() }) })
		},
		"batches are refused at random": func(f *fakeCluster, a *fakeNode) {
			random := testenv.Rand(1, 2)
			f.change(func() {
				a.refuse = func([]string) error {
					if random.IntN(3) == 0 {
						return status.Refusef(seqpb.Code_CODE_BUSY, "not now")
					}
					return nil
				}
			})
		},
		"the node takes small batches": func(f *fakeCluster, a *fakeNode) {
			f.change(func() {
				a.refuse = func(keys []string) error {
					if len(keys) > 3 {
						return status.Refusef(seqpb.Code_CODE_INVALID_ARGUMENT, "too many keys")
					}
					return nil
				}
			})
		},
	} {
		for _, keys := range []int{1, 3, 40} {
			t.Run(fmt.Sprint(name, ", keys ", keys), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					f := newFake("a:1", "b:1")
					f.nodes["a:1"].latency = 3 * time.Millisecond
					c := dial(t, f, client.WithMaxBatch(16), client.WithBudget(time.Minute))
					for range 2 {
						fault(f, f.nodes["a:1"])
						results, err := c.AllocMany(t.Context(), repeatedKeys(200, keys))
						if err != nil {
							t.Fatal(err)
						}
						expectAscending(t, results)
						time.Sleep(time.Second)
					}
				})
			})
		}
	}
}

func TestRepeatsOfAKeyShareABatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1")
		succeeds(dial(t, f).AllocMany(t.Context(), repeatedKeys(100, 3)))(t)
		if got := fmt.Sprint(f.nodes["a:1"].batches); got != "[100]" {
			t.Errorf("batches of %s", got)
		}
	})
}

func TestRequestIsNotRetriedAfterALaterOneForItsKeyHasSucceeded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1")
		items := 0
		f.nodes["a:1"].fail = func(string) seqpb.Code {
			items++
			if items == 2 {
				return seqpb.Code_CODE_NOT_READY
			}
			return seqpb.Code_CODE_OK
		}
		results, _ := dial(t, f).AllocMany(t.Context(), repeatedKeys(3, 1))
		if results[0].Err != nil || !errors.Is(results[1].Err, client.ErrNotReady) || results[2].Err != nil {
			t.Errorf("%+v", results)
		}
		expectAscending(t, results)
	})
}

func TestRepeatedKeyFailsWholeWhenTheCallEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1")
		c := dial(t, f, client.WithMaxBatch(4))
		for _, fault := range []func(){
			func() { f.block("a:1") },
			func() { f.change(func() { f.nodes["a:1"].down = true }) },
		} {
			fault()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			_, err := c.AllocMany(ctx, repeatedKeys(30, 2))
			cancel()
			var partial *client.PartialError
			if !errors.As(err, &partial) || partial.Failed != 30 {
				t.Errorf("got %v", err)
			}
		}
	})
}
