package frames

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

var rawDial, closesOn, heap, timeout = testenv.Dial, testenv.ClosesOn, testenv.Heap, testenv.Within

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fakeSeq echoes the requested uids. Calls for the space "wait" block until release is closed.
type fakeSeq struct {
	seqpb.Seq

	entered  chan struct{}
	release  chan struct{}
	ended    chan error // receives the context errors of canceled calls and streams
	executed atomic.Int64
	pushed   atomic.Uint64
}

func (f *fakeSeq) Alloc(ctx context.Context, q *seqpb.AllocRequest) (*seqpb.AllocReply, error) {
	rep := &seqpb.AllocReply{}
	return rep, f.AllocInline(nil, q, rep, func() context.Context { return ctx })
}

func (f *fakeSeq) AllocInline(_ *access.Login, q *seqpb.AllocRequest, rep *seqpb.AllocReply, wait func() context.Context) error {
	f.executed.Add(1)
	switch q.Space {
	case "wait":
		ctx := wait()
		f.entered <- struct{}{}
		select {
		case <-f.release:
		case <-ctx.Done():
			f.ended <- ctx.Err()
			return ctx.Err()
		}
	case "panic":
		panic("a handler's bug")
	}
	rep.First = append(rep.First, q.Uids...)
	return nil
}

func (f *fakeSeq) Current(context.Context, *seqpb.CurrentRequest) (*seqpb.CurrentReply, error) {
	return nil, errors.New("it is asked inline")
}

func (f *fakeSeq) CurrentInline(_ *access.Login, q *seqpb.CurrentRequest, rep *seqpb.CurrentReply, _ func() context.Context) error {
	rep.Current = append(rep.Current, q.Uids...)
	return nil
}

func (f *fakeSeq) Gaps(ctx context.Context, q *seqpb.GapsRequest) (*seqpb.GapsReply, error) {
	switch q.Name {
	case "wait":
		f.entered <- struct{}{}
		<-ctx.Done()
		f.ended <- ctx.Err()
		return nil, ctx.Err()
	case "panic":
		panic("a handler's bug")
	}
	return &seqpb.GapsReply{Gaps: []*seqpb.Gap{{From: q.Uid, To: q.Uid + 1, Cause: "test"}}}, nil
}

func (f *fakeSeq) GetRoutes(context.Context, *seqpb.RoutesRequest) (*seqpb.RouteTable, error) {
	return &seqpb.RouteTable{MapVersion: 7}, nil
}

func (f *fakeSeq) WatchRoutes(q *seqpb.RoutesRequest, s seqpb.Seq_WatchRoutesServer) error {
	if err := s.Send(&seqpb.RouteTable{MapVersion: 1}); err != nil || q.Set == "brief" {
		return err
	}
	<-s.Context().Done()
	f.ended <- context.Cause(s.Context())
	return s.Context().Err()
}

func (f *fakeSeq) WatchKeys(_ *seqpb.WatchKeysRequest, s seqpb.Seq_WatchKeysServer) error {
	for v := uint64(1); ; v++ {
		if err := s.Send(&seqpb.KeyValues{Index: []uint32{0}, Current: []uint64{v}}); err != nil {
			return err
		}
		f.pushed.Store(v)
	}
}

type server struct {
	*Service
	addr  string
	mu    sync.Mutex
	conns []*ServerConn
}

func startServer(t *testing.T, o ServiceOptions) (*server, *fakeSeq) {
	t.Helper()
	seq := &fakeSeq{entered: make(chan struct{}, 1000), release: make(chan struct{}), ended: make(chan error, 2000)}
	if o.MaxMessageBytes == 0 {
		o.MaxMessageBytes = 4 << 20
	}
	if o.Slow == 0 {
		o.Slow = 10 * time.Second
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &server{Service: NewService(seq, o), addr: ln.Addr().String()}
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			wg.Go(func() {
				if _, err := io.ReadFull(c, make([]byte, len(Preface))); err != nil {
					c.Close()
					return
				}
				sc := s.Conn(context.Background(), c)
				s.mu.Lock()
				s.conns = append(s.conns, sc)
				s.mu.Unlock()
				sc.Serve()
			})
		}
	})
	t.Cleanup(func() {
		ln.Close()
		s.each((*ServerConn).Kill)
		wg.Wait()
	})
	return s, seq
}

func (s *server) each(f func(*ServerConn)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var wg sync.WaitGroup
	for _, c := range s.conns {
		wg.Go(func() { f(c) })
	}
	wg.Wait()
}

func dialTo(t *testing.T, addr string) *Client {
	t.Helper()
	c, err := Dial(addr, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func alloc(ctx context.Context, c *Client, q *seqpb.AllocRequest) (*seqpb.AllocReply, error) {
	rep := &seqpb.AllocReply{}
	return rep, c.call(ctx, Alloc, q, rep)
}

func current(ctx context.Context, c *Client, q *seqpb.CurrentRequest) (*seqpb.CurrentReply, error) {
	rep := &seqpb.CurrentReply{}
	return rep, c.call(ctx, Current, q, rep)
}

func notSent(err error) bool {
	var e *status.NotSent
	return errors.As(err, &e)
}

func unknown(err error) bool {
	return err != nil && status.CodeOf(err) == seqpb.Code_CODE_UNKNOWN_RESULT
}

func serves(t *testing.T, addr string) {
	t.Helper()
	if _, err := alloc(timeout(t, 5*time.Second), dialTo(t, addr), &seqpb.AllocRequest{Uids: []uint64{1}}); err != nil {
		t.Fatalf("the server no longer serves: %v", err)
	}
}

func TestAnIdleConnectionKeepsNoRequest(t *testing.T) {
	s, _ := startServer(t, ServiceOptions{})
	before := heap()
	const connections = 8
	for range connections { // Each request decodes to 16 MB.
		_, err := alloc(t.Context(), dialTo(t, s.addr), &seqpb.AllocRequest{Names: make([]string, 1<<20)})
		testenv.Must(t, err)
	}
	testenv.Eventually(t, 10*time.Second, "the requests are freed", func() bool { return heap() < before+connections*(8<<20) })
}
