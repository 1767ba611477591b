package redis

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"go.uber.org/goleak"

	"github.com/seqsvr/seqsvr/allocsvr"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// counters is a fake AllocSvr that owns all names and the uids below 1000.
type counters struct {
	mu      sync.Mutex
	last    map[terms.Key]terms.Seq
	entered chan struct{}
	block   chan struct{}
	runs    []int // batch size of each AllocReady call
	late    []int // batch size of each AllocEach call
}

func newCounters() *counters {
	return &counters{last: map[terms.Key]terms.Seq{}, entered: make(chan struct{}), block: make(chan struct{})}
}

func (l *counters) owns(k terms.Key) bool { return k.Space != 1 || k.Hi < 1000 }

func (l *counters) AllocReady(asks []allocsvr.Ask) (waiting int) {
	l.mu.Lock()
	l.runs = append(l.runs, len(asks))
	l.mu.Unlock()
	for i := range asks {
		a := &asks[i]
		if a.Result, a.Err = (allocsvr.Result{}), allocsvr.ErrWouldWait; l.waits(a.Key) {
			waiting++
			continue
		}
		a.Result, a.Err = l.one(context.Background(), a.Key, a.N)
	}
	return waiting
}

// Requests for uids 600 to 699 always block.
func (l *counters) waits(k terms.Key) bool { return k.Space == 1 && k.Hi/100 == 6 }

func (l *counters) AllocEach(ctx context.Context, asks []allocsvr.Ask, wait time.Duration) {
	l.mu.Lock()
	l.late = append(l.late, len(asks))
	l.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	for i := range asks {
		asks[i].Result, asks[i].Err = l.one(ctx, asks[i].Key, asks[i].N)
	}
}

func (l *counters) one(ctx context.Context, k terms.Key, n uint32) (allocsvr.Result, error) {
	switch {
	case k.Space == 1 && k.Hi == 666:
		return allocsvr.Result{}, status.Refusef(seqpb.Code_CODE_BUSY, "too many\r\n+requests")
	case k.Space == 1 && k.Hi == 667:
		close(l.entered)
		select {
		case <-l.block:
		case <-ctx.Done():
			return allocsvr.Result{}, ctx.Err()
		}
	case n > 1_000_000:
		return allocsvr.Result{}, status.Refusef(seqpb.Code_CODE_INVALID_ARGUMENT, "count %d is outside [1, 1000000]", n)
	case !l.owns(k):
		return allocsvr.Result{}, status.Refusef(seqpb.Code_CODE_NOT_OWNER, "not here")
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	first := l.last[k] + 1
	l.last[k] += terms.Seq(n)
	return allocsvr.Result{First: first, Count: n}, nil
}

func (l *counters) CurrentReady(reads []allocsvr.Read) (waiting int) {
	l.CurrentEach(context.Background(), reads, 0)
	for i := range reads {
		if l.waits(reads[i].Key) {
			reads[i].Err = allocsvr.ErrWouldWait
			waiting++
		}
	}
	return waiting
}

func (l *counters) CurrentEach(_ context.Context, reads []allocsvr.Read, _ time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range reads {
		r := &reads[i]
		r.Value, r.Err = 0, nil
		if !l.owns(r.Key) {
			r.Err = status.Refusef(seqpb.Code_CODE_NOT_OWNER, "not here")
			continue
		}
		r.Value = l.last[r.Key]
	}
}

// fakeForward returns fixed values for keys that belong to other nodes.
type fakeForward struct{ own *counters }

func (fakeForward) Alloc(_ context.Context, calls []Call) {
	for i := range calls {
		if c := &calls[i]; c.Key == "4294967295" {
			c.Err = status.Refusef(seqpb.Code_CODE_UNAVAILABLE, "no owner")
		} else {
			c.Value = 1_000_000 + int64(c.N)
		}
	}
}

func (f fakeForward) Current(_ context.Context, calls []Call) {
	for i := range calls {
		c := &calls[i]
		if c.Value = 77; f.own == nil {
			continue
		}
		if k := keyOf(c.Space, c.Key); f.own.owns(k) {
			f.own.mu.Lock()
			c.Value = int64(f.own.last[k])
			f.own.mu.Unlock()
		}
	}
}

func (f fakeForward) Advance(_ context.Context, to []Advance) {
	f.own.mu.Lock()
	defer f.own.mu.Unlock()
	for i := range to {
		a := &to[i]
		k := keyOf(a.Space, a.Key)
		if k.Hi == 4294967295 {
			a.Err = status.Refusef(seqpb.Code_CODE_UNAVAILABLE, "no owner")
			continue
		}
		a.Value = int64(f.own.last[k])
		if a.Raised = a.To > a.Value && !(a.IfNone && a.Value > 0); a.Raised {
			f.own.last[k], a.Value = terms.Seq(a.To), a.To
		}
	}
}

func keyOf(space, text string) terms.Key {
	for _, s := range terms.DefaultSpaces() {
		if s.Name == space {
			k, err := s.Parse(text)
			if err != nil {
				panic(err)
			}
			return k
		}
	}
	panic(space)
}

func start(t *testing.T, cfg Config) (*Server, *counters) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := newCounters()
	cfg.Local, cfg.Spaces, cfg.Version = l, terms.DefaultSpaces, "test"
	if cfg.Forward == nil {
		cfg.Forward = fakeForward{l}
	}
	s, err := Serve(ln, cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = s.Stop(ctx)
	})
	return s, l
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
