package frames

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

type allocOutcome struct {
	rep *seqpb.AllocReply
	err error
}

func startAlloc(c *Client, q *seqpb.AllocRequest) (*Call, chan allocOutcome) {
	ends := make(chan allocOutcome, 2)
	return c.StartAlloc(time.Now().Add(time.Minute), q, func(rep *seqpb.AllocReply, err error) { ends <- allocOutcome{rep, err} }), ends
}

func TestAsyncAllocationInvokesCallbackExactlyOnce(t *testing.T) {
	s, seq := startServer(t, ServiceOptions{})
	c := dialTo(t, s.addr)
	for _, connection := range []string{"that is to be opened", "that is up"} {
		call, ends := startAlloc(c, &seqpb.AllocRequest{Uids: []uint64{7}})
		if e := <-ends; e.err != nil || e.rep.First[0] != 7 {
			t.Fatalf("on a connection %s: %+v", connection, e)
		}
		call.Cancel()
		if len(ends) > 0 {
			t.Error("told again when it was cancelled")
		}
	}

	call, ends := startAlloc(c, &seqpb.AllocRequest{Space: "wait"})
	<-seq.entered
	call.Cancel()
	call.Cancel()
	if e := <-ends; !unknown(e.err) || !errors.Is(e.err, context.DeadlineExceeded) {
		t.Errorf("%+v", e)
	}
	if err := <-seq.ended; !errors.Is(err, context.Canceled) {
		t.Error(err)
	}

	// A blocked call has an unknown outcome when the connection is lost.
	_, lost := startAlloc(c, &seqpb.AllocRequest{Space: "wait"})
	<-seq.entered
	c.usableConn().close()
	if l := <-lost; !unknown(l.err) {
		t.Errorf("%+v", l)
	}
	if len(ends) > 0 || len(lost) > 0 {
		t.Error("told twice")
	}
}

func TestCallWithoutConnectionIsReportedAsNotSent(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0") // the listener never accepts
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	c := dialTo(t, ln.Addr().String())
	call, ends := startAlloc(c, &seqpb.AllocRequest{})
	call.Cancel()
	if e := <-ends; !notSent(e.err) {
		t.Errorf("cancelled: %+v", e)
	}
	if _, err := alloc(timeout(t, 50*time.Millisecond), c, &seqpb.AllocRequest{}); !notSent(err) || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("at its deadline: %v", err)
	}
}

func TestFramesProtocolServesGapAndRouteQueries(t *testing.T) {
	s, seq := startServer(t, ServiceOptions{})
	c := dialTo(t, s.addr)
	ctx := timeout(t, 10*time.Second)
	if r, err := c.Gaps(ctx, &seqpb.GapsRequest{Uid: 5}); err != nil || len(r.Gaps) != 1 || r.Gaps[0].From != 5 {
		t.Errorf("gaps: %v %v", r, err)
	}
	if r, err := c.GetRoutes(ctx, &seqpb.RoutesRequest{}); err != nil || r.MapVersion != 7 {
		t.Errorf("routes: %v %v", r, err)
	}
	brief := c.WatchRoutes(ctx, &seqpb.RoutesRequest{Set: "brief"})
	if r, err := brief.Recv(); err != nil || r.MapVersion != 1 {
		t.Errorf("the stream's message: %v %v", r, err)
	}
	if _, err := brief.Recv(); err != io.EOF {
		t.Errorf("the stream's end: %v", err)
	}
	_, err := c.Gaps(ctx, &seqpb.GapsRequest{Name: "panic"})
	if !unknown(err) || err.Error() != PanicText {
		t.Errorf("a handler's bug: %v", err)
	}
	// A blocked handler is canceled when the caller's deadline passes.
	// On a busy machine, a short call may end before it is sent.
	for limit := 50 * time.Millisecond; limit < 10*time.Second; limit *= 2 {
		if _, err = c.Gaps(timeout(t, limit), &seqpb.GapsRequest{Name: "wait"}); !notSent(err) {
			break
		}
	}
	if !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("at its deadline: %v", err)
	}
	if err := <-seq.ended; err == nil {
		t.Error("the handler went on")
	}
}

func TestStreamEndsWhenClientCancelsOrCloses(t *testing.T) {
	s, seq := startServer(t, ServiceOptions{})
	for name, end := range map[string]func(c *Client, w *Stream[seqpb.RouteTable], cancel func()){
		"its context":    func(_ *Client, _ *Stream[seqpb.RouteTable], cancel func()) { cancel() },
		"Close":          func(_ *Client, w *Stream[seqpb.RouteTable], _ func()) { w.Close() },
		"the connection": func(c *Client, _ *Stream[seqpb.RouteTable], _ func()) { c.Close() },
	} {
		c := dialTo(t, s.addr)
		ctx, cancel := context.WithCancel(context.Background())
		w := c.WatchRoutes(ctx, &seqpb.RoutesRequest{})
		if _, err := w.Recv(); err != nil {
			t.Fatal(err)
		}
		end(c, w, cancel)
		if _, err := w.Recv(); err == nil || err == io.EOF {
			t.Errorf("%s: the client was told %v", name, err)
		}
		if err := <-seq.ended; !errors.Is(err, context.Canceled) {
			t.Errorf("%s: the handler was told %v", name, err)
		}
		cancel()
	}
}

func TestGracefulConnectionShutdownEndsStreams(t *testing.T) {
	s, seq := startServer(t, ServiceOptions{})
	c := dialTo(t, s.addr)
	w := c.WatchRoutes(context.Background(), &seqpb.RoutesRequest{})
	defer w.Close()
	if _, err := w.Recv(); err != nil {
		t.Fatal(err)
	}
	s.each(func(c *ServerConn) { c.Drain(context.Background()) })
	if err := <-seq.ended; !errors.Is(err, ErrStopping) {
		t.Errorf("the handler was told %v", err)
	}
	var refused *status.Failure
	if _, err := w.Recv(); !errors.As(err, &refused) || refused.Code != seqpb.Code_CODE_UNAVAILABLE {
		t.Errorf("the client was told %v", err)
	}
}

// An unread stream must neither grow the server's memory nor block other calls on the connection.
func TestUnreadStreamDoesNotBlockOtherCalls(t *testing.T) {
	s, seq := startServer(t, ServiceOptions{})
	c := dialTo(t, s.addr)
	w := c.WatchKeys(context.Background(), &seqpb.WatchKeysRequest{})
	defer w.Close()
	if m, err := w.Recv(); err != nil || m.Current[0] != 1 {
		t.Fatalf("%v %v", m, err)
	}
	for seq.pushed.Load() < streamWindow+1 {
		time.Sleep(time.Millisecond)
	}
	serves(t, s.addr)
	if _, err := alloc(timeout(t, 5*time.Second), c, &seqpb.AllocRequest{}); err != nil {
		t.Errorf("another call: %v", err)
	}
	if n := seq.pushed.Load(); n > streamWindow+1 {
		t.Errorf("%d messages were sent, one was taken", n)
	}
	for v := uint64(2); v < 1000; v++ {
		if m, err := w.Recv(); err != nil || m.Current[0] != v {
			t.Fatalf("message %d: %+v, %v", v, m, err)
		}
	}
}

func TestStreamsPerConnectionAreLimited(t *testing.T) {
	s, _ := startServer(t, ServiceOptions{})
	c := dialTo(t, s.addr)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	routes := func() error { _, err := c.WatchRoutes(ctx, &seqpb.RoutesRequest{}).Recv(); return err }
	keys := func() error { _, err := c.WatchKeys(ctx, &seqpb.WatchKeysRequest{}).Recv(); return err }
	for _, streams := range []struct {
		open func() error
		most int
	}{{routes, RouteWatchesMax}, {keys, waitingMax - RouteWatchesMax}} {
		for i := range streams.most {
			if err := streams.open(); err != nil {
				t.Fatalf("stream %d: %v", i, err)
			}
		}
		var refused *status.Failure
		if err := streams.open(); !errors.As(err, &refused) || refused.Code != seqpb.Code_CODE_BUSY {
			t.Errorf("one more: %v", err)
		}
	}
	if _, err := alloc(timeout(t, 5*time.Second), c, &seqpb.AllocRequest{}); err != nil {
		t.Errorf("a hot call beside them: %v", err)
	}
}
