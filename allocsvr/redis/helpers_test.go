package redis

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"iter"
	"math"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"go.uber.org/goleak"

	"github.com/seqsvr/seqsvr/allocsvr/dispatch"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// counters is a fake AllocSvr that owns all names and the uids below 1000.
type counters struct {
	dispatch.Local // nil: Redis commands use no other operations

	mu      sync.Mutex
	last    map[terms.Key]terms.Seq
	entered chan struct{}
	block   chan struct{}
	runs    []int // batch size of each Alloc call that must not block
	late    []int // batch size of each Alloc call that may block
}

func newCounters() *counters {
	return &counters{last: map[terms.Key]terms.Seq{}, entered: make(chan struct{}), block: make(chan struct{})}
}

func (l *counters) owns(k terms.Key) bool { return k.Space != 1 || k.Hi < 1000 }

func (l *counters) Alloc(r *dispatch.Request) error {
	items := slices.Collect(pendingItems(r))
	if len(items) == 0 {
		return nil
	}
	ctx, batches := context.Background(), &l.runs
	if r.CanWait() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(r.Context(), r.Timeout)
		defer cancel()
		batches = &l.late
	}
	l.mu.Lock()
	*batches = append(*batches, len(items))
	l.mu.Unlock()
	for _, it := range items {
		if r.CanWait() || !l.waits(it.Key) {
			var err error
			it.Value, err = l.one(ctx, it.Key, it.N)
			it.Finish(err)
		}
	}
	return nil
}

func pendingItems(r *dispatch.Request) iter.Seq[*dispatch.Item] {
	return func(yield func(*dispatch.Item) bool) {
		for i := range r.Items {
			if it := &r.Items[i]; it.Pending() && !yield(it) {
				return
			}
		}
	}
}

// Requests for uids 600 to 699 always block.
func (l *counters) waits(k terms.Key) bool { return k.Space == 1 && k.Hi/100 == 6 }

func (l *counters) one(ctx context.Context, k terms.Key, n uint32) (terms.Seq, error) {
	switch {
	case k.Space == 1 && k.Hi == 666:
		return 0, status.Refusef(seqpb.Code_CODE_BUSY, "too many\r\n+requests")
	case k.Space == 1 && k.Hi == 667:
		close(l.entered)
		select {
		case <-l.block:
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	case n > 1_000_000:
		return 0, status.Refusef(seqpb.Code_CODE_INVALID_ARGUMENT, "count %d is outside [1, 1000000]", n)
	case !l.owns(k):
		return 0, status.Refusef(seqpb.Code_CODE_NOT_OWNER, "not here")
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last[k] += terms.Seq(n)
	return l.last[k], nil
}

func (l *counters) Current(r *dispatch.Request) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for it := range pendingItems(r) {
		switch {
		case l.waits(it.Key) && !r.CanWait():
		case !l.owns(it.Key):
			it.Finish(status.Refusef(seqpb.Code_CODE_NOT_OWNER, "not here"))
		default:
			it.Value, it.Presence = l.last[it.Key], 0
			it.Finish(nil)
		}
	}
	return nil
}

// Advance leaves the request unanswered, which makes the pipeline forward it.
func (*counters) Advance(*dispatch.Request) error { return nil }

// fakeForward returns fixed values for keys that belong to other nodes.
type fakeForward struct {
	dispatch.Remote // nil: Redis commands use no other operations

	own *counters
}

func (fakeForward) Alloc(_ context.Context, items []*dispatch.Item) error {
	for _, it := range items {
		if it.Value, it.Err = 1_000_000+terms.Seq(it.N), nil; it.Text() == "4294967295" {
			it.Value, it.Err = 0, status.Refusef(seqpb.Code_CODE_UNAVAILABLE, "no owner")
		}
	}
	return nil
}

func (f fakeForward) Current(_ context.Context, items []*dispatch.Item) error {
	for _, it := range items {
		if it.Value, it.Err = 77, nil; f.own != nil && f.own.owns(it.Key) {
			f.own.mu.Lock()
			it.Value = f.own.last[it.Key]
			f.own.mu.Unlock()
		}
	}
	return nil
}

// Advance only reads an item whose target value is 0.
func (f fakeForward) Advance(ctx context.Context, items []*dispatch.Item) error {
	_ = f.Current(ctx, items)
	f.own.mu.Lock()
	defer f.own.mu.Unlock()
	for _, it := range items {
		it.Before, it.Presence = it.Value, 0
		switch last := f.own.last[it.Key]; {
		case it.To == 0:
		case it.Key.Hi == 4294967295:
			it.Before, it.Value, it.Err = 0, 0, status.Refusef(seqpb.Code_CODE_UNAVAILABLE, "no owner")
		case it.To <= last || it.IfNone && last > 0:
			it.Before, it.Value = last, last
		default:
			f.own.last[it.Key], it.Value = it.To, it.To
		}
	}
	return nil
}

// pipelineOf returns a pipeline with no limits on keys or counts.
func pipelineOf(cfg Config, local dispatch.Local, forward dispatch.Remote) *dispatch.Pipeline {
	return dispatch.New(dispatch.Config{
		Local: local, Cutover: forward, Guard: cfg.Guard,
		MaxKeys: math.MaxInt, MaxCount: math.MaxUint32, MaxWait: cmp.Or(cfg.CallTimeout, 5*time.Second),
	})
}

func start(t *testing.T, cfg Config) (*Server, *counters) {
	t.Helper()
	l := newCounters()
	return startWith(t, cfg, l, fakeForward{own: l}), l
}

func startWith(t *testing.T, cfg Config, local dispatch.Local, forward dispatch.Remote) *Server {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if cfg.Spaces == nil {
		cfg.Spaces = terms.DefaultSpaces
	}
	cfg.Pipeline, cfg.Version = pipelineOf(cfg, local, forward), "test"
	s, err := Serve(ln, cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = s.Stop(ctx)
	})
	return s
}

func newClient(t *testing.T, s *Server, o goredis.Options) *goredis.Client {
	t.Helper()
	o.Addr, o.MaxRetries = s.Addr().String(), -1
	if s.cfg.TLS != nil {
		o.TLSConfig = trustsOf(s)
	}
	c := goredis.NewClient(&o)
	t.Cleanup(func() { c.Close() })
	return c
}

func raw(t *testing.T, s *Server) net.Conn {
	t.Helper()
	return withTLSOf(s, dial(t, s))
}

func withTLSOf(s *Server, c net.Conn) net.Conn {
	if s.cfg.TLS == nil {
		return c
	}
	return tls.Client(c, trustsOf(s))
}

// trustsOf returns a client's TLS configuration for the server, or nil if it has no TLS.
func trustsOf(s *Server) *tls.Config {
	if s.cfg.TLS == nil {
		return nil
	}
	_, trusts := testTLS()
	return trusts
}

func dial(t *testing.T, s *Server) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", s.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	_ = c.SetDeadline(time.Now().Add(time.Minute))
	return c
}

func awaitConns(t *testing.T, s *Server, n int) {
	t.Helper()
	testenv.EventuallySucceeds(t, 10*time.Second, func() error {
		if left := s.crowd.Len(); left != n {
			return fmt.Errorf("%d connections are left, want %d", left, n)
		}
		return nil
	})
}
