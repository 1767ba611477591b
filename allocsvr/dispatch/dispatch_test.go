package dispatch

import (
	"cmp"
	"context"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

type fakeLocal struct {
	Local
	alloc func(*Request)
}

func (fakeLocal) Spaces(*Request) ([]terms.Space, error) { return terms.DefaultSpaces(), nil }
func (l fakeLocal) Alloc(r *Request) error               { l.alloc(r); return nil }

type fakeRemote struct {
	Remote
	alloc func(context.Context, []*Item) error
}

func (f fakeRemote) Alloc(ctx context.Context, items []*Item) error { return f.alloc(ctx, items) }

func pipeline(local func(*Request), remote func(context.Context, []*Item) error) *Pipeline {
	return New(Config{
		Local: fakeLocal{alloc: local}, Remote: fakeRemote{alloc: remote}, Metrics: NewMetrics(),
		MaxKeys: 1000, MaxCount: 10, MaxWait: 5 * time.Second,
	})
}

func alloc(ctx context.Context, p *Pipeline, over Protocol, keys int) error {
	return p.Serve(Alloc, CallerOf(ctx, over), func(r *Request) error {
		return cmp.Or(r.decodeAlloc(&seqpb.AllocRequest{Uids: make([]uint64, keys)}), r.runBatch(), r.Err())
	})
}

func failWith(code seqpb.Code) func(*Request) {
	return func(r *Request) { r.Items[0].Finish(status.Refusef(code, "no")) }
}

func TestMisconfiguredOperationsPanic(t *testing.T) {
	for want, mistake := range map[string]func(){
		"no access rule":    func() { register(Operation{name: "reset", check: checkRead}) },
		"no check function": func() { register(Operation{name: "alloc"}) },
		"higher role":       func() { New(Config{}).Begin(Current, Caller{}).Step(Advance) },
	} {
		t.Run(want, func(t *testing.T) {
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
					t.Errorf("recovered %s", got)
				}
			}()
			mistake()
		})
	}
}

func TestEveryEndpointThatTakesKeysUsesTheRequestPipeline(t *testing.T) {
	for _, name := range access.Names("") {
		if access.RuleOf("", name).Scope == access.Keys && OperationOf("", name) == nil {
			t.Errorf("%s bypasses the pipeline", name)
		}
	}
	if len(seqpb.Code_name) != int(codeCount) {
		t.Error("codeCount does not cover every seqpb.Code")
	}
}

func TestRequestIsForwardedOnlyAfterRoutingError(t *testing.T) {
	var forwarded []string
	for code := seqpb.Code(1); code < codeCount; code++ {
		alloc(t.Context(), pipeline(failWith(code), func(context.Context, []*Item) error {
			forwarded = append(forwarded, status.CodeText(code))
			return nil
		}), GRPC, 1)
	}
	if got := strings.Join(forwarded, ", "); got != "not owner, stale epoch, lease expired, not ready, unavailable" {
		t.Errorf("forwarded after: %s", got)
	}
}

// unknownResult imitates the error that the SDK returns when a reply is lost and the retry is then
// rejected.
type unknownResult struct{ error }

func (e unknownResult) Unwrap() error     { return e.error }
func (unknownResult) SeqCode() seqpb.Code { return seqpb.Code_CODE_UNKNOWN_RESULT }

func TestFailedForwardingReturnsUnavailableOrUnknownResult(t *testing.T) {
	refusal := status.Refusef(seqpb.Code_CODE_LEASE_EXPIRED, "no")
	for cause, want := range map[error]seqpb.Code{refusal: seqpb.Code_CODE_UNAVAILABLE, unknownResult{refusal}: seqpb.Code_CODE_UNKNOWN_RESULT} {
		p := pipeline(failWith(seqpb.Code_CODE_NOT_OWNER), func(context.Context, []*Item) error { return cause })
		for _, over := range []Protocol{GRPC, HTTP} {
			if got := status.CodeOf(alloc(t.Context(), p, over, 1)); got != want {
				t.Errorf("%v: %v, want %v", over, got, want)
			}
		}
	}
}

func TestForwardingMayExceedDefaultTimeoutButNotCallerDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := pipeline(func(r *Request) { notify.Pause(r.Context(), r.Timeout) }, func(ctx context.Context, _ []*Item) error { return ctx.Err() })
		if err := alloc(t.Context(), p, GRPC, 2); err != nil {
			t.Errorf("no time was left to forward: %v", err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := alloc(ctx, p, GRPC, 2); err == nil || ctx.Err() != nil {
			t.Errorf("want a failure before the caller's deadline, got %v and %v", err, ctx.Err())
		}
	})
}

func TestConcurrentLargeRequestsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
		var working, waiting atomic.Int32
		work, arrive := make(chan struct{}), make(chan struct{})
		p := pipeline(func(r *Request) {
			working.Add(1)
			<-work
			r.Context() // Simulate waiting for the stores, which lets another large request run.
			working.Add(-1)
			waiting.Add(1)
			<-arrive
		}, nil)
		for range 10 {
			go alloc(t.Context(), p, Frames, largeKeys+1)
		}
		for done := int32(0); done <= 8; done += 2 {
			synctest.Wait()
			if working, waiting := working.Load(), waiting.Load(); working != 2 || waiting != done {
				t.Errorf("%d requests run and %d wait; want 2 and %d", working, waiting, done)
			}
			work <- struct{}{}
			work <- struct{}{}
		}
		close(arrive)
	})
}

func TestMetricsCountEachPipelinedRequestButTimeTheWholeBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := pipeline(func(*Request) { time.Sleep(250 * time.Millisecond) }, nil)
		r := p.Begin(Alloc, CallerOf(t.Context(), Frames))
		r.Independent = true
		for _, n := range []uint32{1, 11, 2, 3} {
			r.Add(&terms.DefaultSpaces()[0], terms.Key{}, nil).N = n
		}
		r.End(r.Run())
		want := Series{Protocol: "frames", Operation: "alloc", Seconds: 1}
		want.Codes[seqpb.Code_CODE_OK], want.Codes[seqpb.Code_CODE_INVALID_ARGUMENT] = 3, 1
		want.Buckets[slices.Index(LatencyBounds[:], 250*time.Millisecond)] = 4
		if got := p.Metrics().Snapshot()[0]; got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	})
}

func TestAllocationIsNotForwardedAfterALaterOneForItsKeyWasServed(t *testing.T) {
	expired := status.Refusef(seqpb.Code_CODE_LEASE_EXPIRED, "no")
	var forwarded []*Item
	p := pipeline(func(r *Request) {
		r.Items[0].Finish(expired)
		r.Items[1].Finish(expired)
		r.Items[2].Finish(nil)
		r.Items[3].Finish(expired)
	}, func(_ context.Context, items []*Item) error {
		forwarded = items
		return nil
	})
	_ = p.Serve(Alloc, CallerOf(t.Context(), GRPC), func(r *Request) error {
		if err := cmp.Or(r.decodeAlloc(&seqpb.AllocRequest{Uids: []uint64{1, 2, 1, 1}}), r.Run()); err != nil {
			t.Fatal(err)
		}
		if !slices.Equal(forwarded, []*Item{&r.Items[1], &r.Items[3]}) || r.Items[0].Err == nil {
			t.Errorf("%d items were forwarded, and the first has the error %v", len(forwarded), r.Items[0].Err)
		}
		return nil
	})
}
