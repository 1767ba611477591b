package rpc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

var rawDial, closesOn, heap, timeout = testenv.Dial, testenv.ClosesOn, testenv.Heap, testenv.Within

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m, testenv.IgnoreKitex()...)
}

// fakeSeq chooses the behavior of Alloc by the name of the requested space.
type fakeSeq struct {
	seqpb.Seq

	entered   chan struct{}
	release   chan struct{}
	executed  atomic.Int64
	watchDone chan error
	pushed    atomic.Uint64
}

func newFakeSeq() *fakeSeq {
	return &fakeSeq{entered: make(chan struct{}, 1000), release: make(chan struct{}), watchDone: make(chan error, 10)}
}

func (f *fakeSeq) Alloc(ctx context.Context, q *seqpb.AllocRequest) (*seqpb.AllocReply, error) {
	f.executed.Add(1)
	switch q.Space {
	case "wait":
		f.entered <- struct{}{}
		select {
		case <-f.release:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	case "busy":
		return nil, status.Refusef(seqpb.Code_CODE_BUSY, "the queue is full: try later")
	case "refused":
		return nil, status.Refusef(seqpb.Code_CODE_INVALID_ARGUMENT, "count 0: want 1 or more")
	case "not-ready":
		return nil, status.Refusef(seqpb.Code_CODE_NOT_READY, "no lease yet")
	case "plain":
		return nil, errors.New("something else")
	case "panic":
		panic("a handler's bug")
	case "deadline":
		d, ok := ctx.Deadline()
		if !ok {
			return nil, errors.New("no deadline arrived")
		}
		return &seqpb.AllocReply{MapVersion: uint64(time.Until(d).Milliseconds())}, nil
	}
	return &seqpb.AllocReply{First: q.Uids}, nil
}

func (f *fakeSeq) Current(_ context.Context, q *seqpb.CurrentRequest) (*seqpb.CurrentReply, error) {
	return &seqpb.CurrentReply{Current: q.Uids}, nil
}

func (f *fakeSeq) Gaps(context.Context, *seqpb.GapsRequest) (*seqpb.GapsReply, error) {
	return &seqpb.GapsReply{}, nil
}

// WatchKeys sends 1, 2, 3 … for key 0, as fast as the client reads.
func (f *fakeSeq) WatchKeys(_ *seqpb.WatchKeysRequest, s seqpb.Seq_WatchKeysServer) error {
	for v := uint64(1); ; v++ {
		if err := s.Send(&seqpb.KeyValues{Index: []uint32{0}, Current: []uint64{v}}); err != nil {
			return err
		}
		f.pushed.Store(v)
	}
}

func (f *fakeSeq) GetRoutes(context.Context, *seqpb.RoutesRequest) (*seqpb.RouteTable, error) {
	return &seqpb.RouteTable{MapVersion: 7}, nil
}

func (f *fakeSeq) WatchRoutes(_ *seqpb.RoutesRequest, s seqpb.Seq_WatchRoutesServer) error {
	if err := s.Send(&seqpb.RouteTable{MapVersion: 1}); err != nil {
		return err
	}
	<-s.Context().Done()
	f.watchDone <- context.Cause(s.Context())
	return s.Context().Err()
}

type fakeStore struct{ done chan error }

func (f *fakeStore) Session(s seqpb.Store_SessionServer) error {
	for {
		m, err := s.Recv()
		if err != nil {
			f.done <- err
			if err == io.EOF {
				return nil
			}
			return err
		}
		if err := s.Send(&seqpb.SessionDown{Ack: &seqpb.HeartbeatAck{Number: m.Heartbeat.Number}}); err != nil {
			return err
		}
	}
}

func (f *fakeStore) Read(context.Context, *seqpb.ReadRequest) (*seqpb.ReadReply, error) {
	return &seqpb.ReadReply{}, nil
}

func (f *fakeStore) ReadGaps(context.Context, *seqpb.ReadGapsRequest) (*seqpb.ReadGapsReply, error) {
	return &seqpb.ReadGapsReply{}, nil
}

func (f *fakeStore) Founding(context.Context, *seqpb.FoundingRequest) (*seqpb.FoundingReply, error) {
	return &seqpb.FoundingReply{Set: "s1"}, nil
}

// fakePeer reports the size of the payload that it received.
type fakePeer struct{ seqpb.Peer }

func (*fakePeer) TakeWindow(_ context.Context, q *seqpb.TakeWindowRequest) (*seqpb.TakeWindowReply, error) {
	return &seqpb.TakeWindowReply{Refusal: &seqpb.Refusal{Message: strconv.Itoa(len(q.Parts[0].Window))}}, nil
}

type (
	fakeSets     struct{ seqpb.Sets }
	fakeSetAdmin struct{ seqpb.SetAdmin }
)

func (fakeSets) Command(_ context.Context, q *seqpb.SetCommandRequest) (*seqpb.SetCommandReply, error) {
	return &seqpb.SetCommandReply{Outcome: q.Command}, nil
}

func (fakeSetAdmin) SetMove(_ context.Context, q *seqpb.SetMoveRequest) (*seqpb.SetMoveReply, error) {
	return &seqpb.SetMoveReply{Move: &seqpb.MoveStatus{From: q.From, To: q.To}}, nil
}

type fixture struct {
	*Server
	seq   *fakeSeq
	store *fakeStore
	addr  string
}

func start(t *testing.T, o Options) *fixture {
	t.Helper()
	f := &fixture{seq: newFakeSeq(), store: &fakeStore{done: make(chan error, 10)}}
	s, err := Listen("127.0.0.1:0", Services{Seq: f.seq, Store: f.store, Peer: &fakePeer{}, Sets: &fakeSets{}, SetAdmin: &fakeSetAdmin{}}, o)
	if err != nil {
		t.Fatal(err)
	}
	f.Server, f.addr = s, s.Addr().String()
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		_ = s.Stop(ctx)
	})
	return f
}

func dialSeq(t *testing.T, addr string) *SeqConn {
	t.Helper()
	c, err := Dialer{}.Seq(addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

type caller interface {
	Alloc(context.Context, *seqpb.AllocRequest) (*seqpb.AllocReply, error)
}

// framesCaller makes calls over the frames protocol, and converts their errors to *Error.
type framesCaller struct {
	*frames.Client
	addr string
}

func (c framesCaller) Alloc(ctx context.Context, q *seqpb.AllocRequest) (rep *seqpb.AllocReply, err error) {
	done := make(chan struct{})
	deadline, _ := ctx.Deadline()
	call := c.StartAlloc(deadline, q, func(r *seqpb.AllocReply, e error) { rep, err = r, e; close(done) })
	select {
	case <-done:
	case <-ctx.Done():
		call.Cancel()
		<-done
	}
	if err == nil {
		return rep, nil
	}
	e := &Error{Method: "Alloc", Addr: c.addr, Code: status.CodeOf(err), Text: err.Error(), err: errors.Join(err, ctx.Err())}
	if refused, ok := errors.AsType[*status.Failure](err); ok {
		e.Answered, e.Text = true, refused.Message
	}
	var unsent *status.NotSent
	e.NotSent = errors.As(err, &unsent)
	return nil, e
}

func overEach(t *testing.T, test func(t *testing.T, dial func(*testing.T, string) caller)) {
	t.Run("lean frames", func(t *testing.T) {
		test(t, func(t *testing.T, addr string) caller {
			t.Helper()
			c, err := frames.Dial(addr, nil)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { c.Close() })
			return framesCaller{c, addr}
		})
	})
	t.Run("gRPC", func(t *testing.T) {
		test(t, func(t *testing.T, addr string) caller { return dialSeq(t, addr) })
	})
}

// Listen opens addr and serves on it.
func Listen(addr string, svc Services, o Options) (*Server, error) {
	ln, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("listen for rpc: %w", err)
	}
	s, err := Serve(ln, svc, o)
	if err != nil {
		ln.Close()
	}
	return s, err
}

// NotSent reports whether err shows that the call was certainly not executed.
func NotSent(err error) bool {
	var e *Error
	return errors.As(err, &e) && e.NotSent
}

func TestALinkOpensFewConnectionsOnAMachineWithManyProcessors(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(64))
	f := start(t, Options{})
	c := dialSeq(t, f.addr)
	for range 100 {
		_, err := c.Current(timeout(t, time.Minute), &seqpb.CurrentRequest{})
		testenv.Must(t, err)
	}
	if open := f.trans.grpcConns.Load(); open > connsPerClient {
		t.Errorf("%d connections are open", open)
	}
}
