package dispatch

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestSurgeIsRefusedBeforeItReachesTheStores(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stores := make(chan struct{}, 1) // They commit 100 requests a second.
		p := pipeline(func(r *Request) {
			err := r.AwaitStores(len(r.Items), &r.Items[0])
			if err == nil {
				stores <- struct{}{}
				time.Sleep(10 * time.Millisecond)
				<-stores
			}
			for i := range r.Items {
				r.Items[i].Finish(err)
			}
		}, nil)
		var wg sync.WaitGroup
		var served, bad atomic.Int32
		for range 1000 {
			wg.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				if err := alloc(ctx, p, GRPC, 100); err == nil && ctx.Err() == nil {
					served.Add(1)
				} else if !status.IsOverloaded(err) {
					bad.Add(1)
				}
			})
			time.Sleep(3 * time.Millisecond)
		}
		wg.Wait()
		if served.Load() < 290 || bad.Load() > 0 || !p.Congested(Alloc) {
			t.Errorf("%d requests were served in 3 s, and %d neither in time nor refused", served.Load(), bad.Load())
		}
		if load := p.Admission().Stores(admission.Allocation).Load(); load != 0 {
			t.Errorf("%v of the window stays occupied", load)
		}
	})
}

func TestEmptyFirstReplyIsSentOnlyIfTheCommitIsLate(t *testing.T) {
	for _, c := range []struct {
		commit    time.Duration
		congested bool
		replies   int
	}{{time.Millisecond, false, 1}, {50 * time.Millisecond, false, 2}, {50 * time.Millisecond, true, 1}, {time.Second, true, 2}} {
		synctest.Test(t, func(t *testing.T) {
			sent := make(chan *seqpb.AllocReply, 2)
			empty := seqpb.AllocReply{More: true, Congested: c.congested, Prefer: "leader:1"}
			send := withLateFirstReply(empty, 0, func(rep *seqpb.AllocReply) { sent <- rep })
			time.Sleep(c.commit)
			send(&seqpb.AllocReply{})
			time.Sleep(time.Second)
			if n, first := len(sent), <-sent; n != c.replies || first.Prefer != empty.Prefer {
				t.Errorf("%+v: %d replies, the first %+v", c, n, first)
			}
		})
	}
}

func TestBatchGetsAPromptFirstReplyUnlessTheNodeIsCongested(t *testing.T) {
	for _, c := range []struct {
		keys                       int
		exact, congested, withheld bool
	}{{1, true, false, true}, {1, false, false, false}, {2, true, false, false}, {100, true, true, true}} {
		items := make([]Item, c.keys)
		items[0].Space = &terms.Space{Exact: c.exact}
		if withholdsFirstReply(items, &seqpb.AllocReply{Congested: c.congested}) != c.withheld {
			t.Errorf("want %+v", c)
		}
	}
}

func TestUnconfirmedCommitIsBlamedOnOverloadOnlyInASurge(t *testing.T) {
	for others, want := range map[int]bool{1: false, 100: true} {
		synctest.Test(t, func(t *testing.T) {
			p := pipeline(func(r *Request) {
				err := r.AwaitStores(len(r.Items), &r.Items[0])
				time.Sleep(50 * time.Millisecond)
				if len(r.Items) == 2 {
					time.Sleep(300 * time.Millisecond)
					err = status.Refusef(seqpb.Code_CODE_UNKNOWN_RESULT, "not confirmed")
				}
				for i := range r.Items {
					r.Items[i].Finish(err)
				}
			}, nil)
			var wg sync.WaitGroup
			for range others {
				wg.Go(func() { _ = alloc(t.Context(), p, GRPC, 100) })
			}
			synctest.Wait()
			err := alloc(t.Context(), p, GRPC, 2)
			wg.Wait()
			if status.IsOverloaded(err) != want || status.CodeOf(err) != seqpb.Code_CODE_UNKNOWN_RESULT {
				t.Errorf("beside %d requests: %v", others, err)
			}
		})
	}
}

func TestLackOfRoomIsBlamedOnOverloadOnlyInASurge(t *testing.T) {
	for others, want := range map[int]bool{1: false, 100: true} {
		synctest.Test(t, func(t *testing.T) {
			p := pipeline(func(r *Request) {
				if !r.CanWait() {
					return
				}
				err := r.AwaitStores(len(r.Items), &r.Items[0])
				time.Sleep(50 * time.Millisecond)
				for i := range r.Items {
					r.Items[i].Finish(err)
				}
			}, nil)
			var wg sync.WaitGroup
			for range others {
				wg.Go(func() { _ = alloc(t.Context(), p, GRPC, 100) })
			}
			wg.Wait()
			p.inFlight.forwarding.small.Add(DefaultMaxKeysInFlight)
			p.inFlight.forwarding.large.Add(DefaultMaxKeysInFlight)
			for _, keys := range []int{largeKeys, largeKeys + 1} {
				err := alloc(t.Context(), p, HTTP, keys)
				if status.IsOverloaded(err) != want || !strings.Contains(fmt.Sprint(err), "max_keys_in_flight") {
					t.Errorf("%d keys after %d requests: %v", keys, others, err)
				}
			}
		})
	}
}

// timedOut is a deferred commit of one key that the stores do not confirm.
type timedOut struct{ item *Item }

func (timedOut) Cancel() {}

func (d timedOut) Park(report func([]int, bool)) {
	time.Sleep(350 * time.Millisecond)
	d.item.Finish(status.Refusef(seqpb.Code_CODE_UNKNOWN_RESULT, "not confirmed"))
	report([]int{0}, true)
}

func TestDeferredReplyNamesTheOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := pipeline(func(r *Request) {
			err := r.AwaitStores(len(r.Items), &r.Items[0])
			if r.Incremental {
				r.Deferred = timedOut{&r.Items[0]}
				return
			}
			time.Sleep(50 * time.Millisecond)
			for i := range r.Items {
				r.Items[i].Finish(err)
			}
		}, nil)
		p.cfg.Routes = noRoutes{}
		var wg sync.WaitGroup
		defer wg.Wait()
		for range 100 {
			wg.Go(func() { _ = alloc(t.Context(), p, GRPC, 100) })
		}
		synctest.Wait()
		last := new(seqpb.AllocReply)
		rest, err := p.Seq(Frames).AllocIncremental(nil, lastCold(1), last, t.Context)
		testenv.Must(t, err)
		rest(func(rep *seqpb.AllocReply) { last = rep })
		if f := last.Failures[0]; !status.IsOverloaded(&status.Failure{Code: f.Code, Message: f.Message}) {
			t.Errorf("the failure is %v", f)
		}
	})
}

// A command that is answered from memory never blocks, so only the end of its command frees its turn.
func TestLargeCommandsLeaveTheirTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := pipeline(func(r *Request) {
			for i := range r.Items {
				r.Items[i].Finish(nil)
			}
		}, nil)
		for range runtime.GOMAXPROCS(0) + 1 {
			r := p.Begin(Alloc, CallerOf(t.Context(), Redis))
			testenv.Must(t, r.decodeAlloc(&seqpb.AllocRequest{Uids: make([]uint64, 600)}))
			r.TryRun()
			r.End(nil)
		}
		if p.Admission().NeedsTurn(1) {
			t.Error("the idle node makes requests take turns")
		}
	})
}
