package dispatch

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/keywatch"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const coldUID = 1

// stalledLocal answers every key but coldUID at once. That key waits until its request is canceled.
type stalledLocal struct{ fakeLocal }

func (stalledLocal) Alloc(r *Request) error {
	for i := range r.Items {
		switch it := &r.Items[i]; {
		case it.Key.UID() != coldUID:
			it.Finish(nil)
		case !r.CanWait():
		case r.Incremental:
			r.Deferred = parked{r.caller.BeforeWait()}
		default:
			<-r.Context().Done()
			it.Finish(nil)
		}
	}
	return nil
}

func (stalledLocal) Current(r *Request) error { return stalledLocal{}.Alloc(r) }

func (stalledLocal) Watch(_ []terms.Key, _ uint32, s keywatch.Subscriber) error {
	time.Sleep(time.Second)
	err := s.Send(&seqpb.KeyValues{})
	<-s.Context.Done()
	return err
}

type parked struct{ until context.Context }

func (p parked) Park(report func([]int, bool)) {
	context.AfterFunc(p.until, func() { report(nil, true) })
}
func (parked) Cancel() {}

type noRoutes struct{ Routes }

func (noRoutes) Versions(uint64, uint64) (uint64, uint64, *seqpb.RouteTable) { return 0, 0, nil }

// withRoomFor runs body, and checks that no key stays in flight once its requests are canceled.
func withRoomFor(t *testing.T, keys int, body func(context.Context, *Pipeline)) {
	synctest.Test(t, func(t *testing.T) {
		p := New(Config{Local: stalledLocal{}, Routes: noRoutes{}, MaxKeys: 10_000, MaxCount: 1, MaxWait: time.Minute, MaxKeysInFlight: keys})
		ctx, cancel := context.WithCancel(t.Context())
		body(ctx, p)
		cancel()
		synctest.Wait()
		if n := p.inFlight.total(); n != 0 {
			t.Errorf("%d keys stay in flight", n)
		}
	})
}

// lastCold returns a request whose last key is cold.
func lastCold(keys int) *seqpb.AllocRequest {
	q := &seqpb.AllocRequest{Uids: make([]uint64, keys)}
	q.Uids[keys-1] = coldUID
	return q
}

func stall(ctx context.Context, p *Pipeline, over Protocol, keys int) {
	go func() { _, _ = p.Seq(over).Alloc(ctx, lastCold(keys)) }()
	synctest.Wait()
}

func TestLargeRequestsAreRefusedWithoutStarvingOthers(t *testing.T) {
	withRoomFor(t, 1000, func(ctx context.Context, p *Pipeline) {
		if err := alloc(ctx, p, HTTP, 50_000); err != nil {
			t.Errorf("an idle node refuses a request above the limit: %v", err)
		}
		stall(ctx, p, GRPC, 600)
		stall(ctx, p, GRPC, 600)
		for _, over := range []Protocol{GRPC, HTTP, Redis} {
			if err := alloc(ctx, p, over, largeKeys+1); codeOf(err) != seqpb.Code_CODE_BUSY || !Retryable(err) {
				t.Errorf("a large request over %v: %v", over, err)
			}
			if err := alloc(ctx, p, over, largeKeys); err != nil {
				t.Errorf("a small request over %v: %v", over, err)
			}
		}
		stall(ctx, p, GRPC, 10)
		stall(ctx, p, Frames, 1000)
		if n := p.inFlight.total(); n != 600+600+10+1000 {
			t.Errorf("%d keys in flight: a small request and one from another node must still be able to wait", n)
		}
		if err := alloc(ctx, p, Frames, largeKeys+1); !errors.Is(err, errNoRoom) {
			t.Errorf("a large request over frames: %v", err)
		}
	})
}

func TestReadsLeaveHalfOfTheRoomToAllocations(t *testing.T) {
	for _, keys := range []int{largeKeys, largeKeys + 1} {
		withRoomFor(t, 1000, func(ctx context.Context, p *Pipeline) {
			for range 3 {
				go func() { _, _ = p.Seq(Frames).Current(ctx, &seqpb.CurrentRequest{Uids: lastCold(keys).Uids}) }()
				synctest.Wait()
			}
			if n := p.inFlight.total(); n != int64(keys) {
				t.Errorf("%d keys are in flight, want those of one read of %d", n, keys)
			}
			stall(ctx, p, Frames, keys)
			if n := p.inFlight.total(); n != int64(2*keys) {
				t.Errorf("%d keys are in flight, want those of one read and one allocation of %d", n, keys)
			}
		})
	}
}

func TestFullNodeAnswersWarmKeysAndRefusesColdOnes(t *testing.T) {
	for _, over := range []Protocol{Frames, GRPC} {
		withRoomFor(t, 2*requestKeys, func(ctx context.Context, p *Pipeline) {
			stall(ctx, p, over, 1)
			stall(ctx, p, over, 1)
			rep, err := p.Seq(over).Alloc(ctx, lastCold(3))
			testenv.Must(t, err)
			if f := rep.Failures; len(f) != 1 || f[0].Index != 2 || f[0].Code != seqpb.Code_CODE_BUSY || rep.First[0] == 0 {
				t.Errorf("%v: %+v", over, rep)
			}
		})
	}
}

func TestDeferredKeysCountUntilTheyAreAnswered(t *testing.T) {
	withRoomFor(t, 100, func(ctx context.Context, p *Pipeline) {
		rest, err := p.Seq(Frames).AllocIncremental(nil, lastCold(100), &seqpb.AllocReply{}, func() context.Context { return ctx })
		testenv.Must(t, err)
		rest(func(*seqpb.AllocReply) {})
		rep := &seqpb.AllocReply{}
		rest, err = p.Seq(Frames).AllocIncremental(nil, lastCold(1), rep, func() context.Context { return ctx })
		if err != nil || rest != nil || len(rep.Failures) != 1 || rep.Failures[0].Code != seqpb.Code_CODE_BUSY {
			t.Errorf("%+v, %v", rep, err)
		}
	})
}

func TestWatchCountsUntilItsFirstMessage(t *testing.T) {
	withRoomFor(t, 1000, func(ctx context.Context, p *Pipeline) {
		watch := func() error {
			return p.Serve(Watch, CallerOf(ctx, Frames), func(r *Request) error {
				if err := r.decodeKeys("", make([]uint64, 1000), nil); err != nil {
					return err
				}
				return r.Watch(WatchOptions{}, func(*seqpb.KeyValues) error { return nil })
			})
		}
		go func() { _ = watch() }()
		synctest.Wait()
		if err := watch(); !errors.Is(err, errNoRoom) {
			t.Errorf("a second watch: %v", err)
		}
		time.Sleep(2 * time.Second)
		if n := p.inFlight.total(); n != 0 {
			t.Errorf("a running watch holds %d keys", n)
		}
	})
}

func TestPipelinedCommandsReleaseTheirKeys(t *testing.T) {
	withRoomFor(t, 1000, func(ctx context.Context, p *Pipeline) {
		r := p.Begin(Alloc, CallerOf(ctx, Redis))
		defer r.End(nil)
		for range 3 {
			testenv.Must(t, r.decodeKeys("", append([]uint64{coldUID}, make([]uint64, 1000)...), nil))
			r.turn.Leave()
			r.Next(Alloc, nil)
			if cap(r.Items) > 2*largeKeys {
				t.Errorf("the next command pins a buffer for %d keys", cap(r.Items))
			}
		}
	})
}

func TestUnreadReplyCountsAsKeysInFlight(t *testing.T) {
	withRoomFor(t, 1000, func(ctx context.Context, p *Pipeline) {
		defer p.HoldReply(1 << 20)()
		if err := alloc(ctx, p, HTTP, largeKeys+1); !errors.Is(err, errNoRoom) {
			t.Errorf("got %v", err)
		}
	})
}

func TestForwardedWatchesAreLimitedByMaxWatchedKeys(t *testing.T) {
	withRoomFor(t, 1000, func(ctx context.Context, p *Pipeline) {
		const keys = 40_000
		p.cfg.Remote, p.cfg.WatchLimits = quietRemote{}, keywatch.NewLimits(2*keys, 0)
		ended := make(chan error, 3)
		for running := range 3 {
			go func() {
				ended <- p.Serve(Watch, CallerOf(ctx, HTTP), func(r *Request) error {
					if err := r.decodeKeys("", make([]uint64, keys), nil); err != nil {
						return err
					}
					return r.Watch(WatchOptions{}, func(*seqpb.KeyValues) error { return nil })
				})
			}()
			time.Sleep(2 * watchHeartbeat)
			if refused := len(ended) > 0; refused != (running == 2) {
				t.Fatalf("beside %d watches: refused is %v", running, refused)
			}
		}
		if err := <-ended; codeOf(err) != seqpb.Code_CODE_BUSY || errors.Is(err, errNoRoom) {
			t.Errorf("got %v", err)
		}
	})
}
