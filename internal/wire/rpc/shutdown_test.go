package rpc

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestStopAnswersCallsInFlight(t *testing.T) {
	overEach(t, testStopAnswersCallsInFlight)
}

func testStopAnswersCallsInFlight(t *testing.T, dial func(*testing.T, string) caller) {
	f := start(t, Options{})
	const calls = 50
	errs := make(chan error, calls)
	c := dial(t, f.addr)
	for range calls {
		go func() {
			_, err := c.Alloc(timeout(t, 5*time.Second), &seqpb.AllocRequest{Space: "wait"})
			errs <- err
		}()
	}
	for range calls {
		<-f.seq.entered
	}
	stopped := make(chan error, 1)
	go func() { stopped <- f.Stop(timeout(t, 5*time.Second)) }()
	select {
	case err := <-stopped:
		t.Fatalf("stopped before the calls were answered: %v", err)
	case <-time.After(100 * time.Millisecond):
	}
	close(f.seq.release)
	for range calls {
		if err := <-errs; err != nil {
			t.Errorf("a call in flight failed: %v", err)
		}
	}
	if err := <-stopped; err != nil {
		t.Fatal(err)
	}
}

func TestShutdownUnderLoadLeavesNoCallWithUnknownOutcome(t *testing.T) {
	overEach(t, testStopUnderLoadCausesNoUnknownOutcomes)
}

func testStopUnderLoadCausesNoUnknownOutcomes(t *testing.T, dial func(*testing.T, string) caller) {
	f := start(t, Options{})
	const callers = 16
	var ok, notSent, unknown atomic.Int64
	done := make(chan struct{})
	c := dial(t, f.addr)
	for range callers {
		go func() {
			defer func() { done <- struct{}{} }()
			for {
				_, err := c.Alloc(timeout(t, 5*time.Second), &seqpb.AllocRequest{Uids: []uint64{1}})
				switch {
				case err == nil:
					ok.Add(1)
				case NotSent(err):
					notSent.Add(1)
					return
				default:
					unknown.Add(1)
					t.Log(err)
					return
				}
			}
		}()
	}
	for ok.Load() < callers {
		time.Sleep(time.Millisecond)
	}
	if err := f.Stop(timeout(t, 5*time.Second)); err != nil {
		t.Fatal(err)
	}
	for range callers {
		<-done
	}
	if unknown.Load() != 0 {
		t.Fatalf("ok %d, not sent %d, unknown %d", ok.Load(), notSent.Load(), unknown.Load())
	}
	if ok.Load() != f.seq.executed.Load() {
		t.Fatalf("%d answered, %d executed", ok.Load(), f.seq.executed.Load())
	}
}

func TestStopEndsStreamsAtOnce(t *testing.T) {
	f := start(t, Options{})
	w, err := dialSeq(t, f.addr).WatchRoutes(context.Background(), &seqpb.RoutesRequest{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.Recv(); err != nil {
		t.Fatal(err)
	}
	// Nothing else ends the stream, so a stop that waited for it would hang the test.
	if err := f.Stop(timeout(t, time.Hour)); err != nil {
		t.Fatal(err)
	}
	if cause := <-f.seq.watchDone; cause != ErrStopping {
		t.Errorf("stream ended by %v", cause)
	}
	_, err = w.Recv()
	var e *Error
	if !errors.As(err, &e) || !e.Answered || e.Code != seqpb.Code_CODE_UNAVAILABLE {
		t.Errorf("watcher was told %#v", err)
	}
}

func TestShutdownStopsWaitingForStuckHandlerWhenContextEnds(t *testing.T) {
	testenv.Slow(t)
	overEach(t, testStopGivesUpOnAStuckHandlerWhenItsContextEnds)
}

func testStopGivesUpOnAStuckHandlerWhenItsContextEnds(t *testing.T, dial func(*testing.T, string) caller) {
	f := start(t, Options{})
	c := dial(t, f.addr)
	errs := make(chan error, 1)
	go func() {
		_, err := c.Alloc(timeout(t, time.Hour), &seqpb.AllocRequest{Space: "wait"})
		errs <- err
	}()
	<-f.seq.entered
	if err := f.Stop(timeout(t, 200*time.Millisecond)); err == nil {
		t.Fatal("the stop reported success")
	}
	if err := <-errs; err == nil || NotSent(err) {
		t.Errorf("caller was told %v", err)
	}
}

func TestUnreadStreamAppliesBackpressure(t *testing.T) {
	testenv.Slow(t)
	f := start(t, Options{})
	w, err := dialSeq(t, f.addr).WatchKeys(context.Background(), &seqpb.WatchKeysRequest{})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	if _, err := w.Recv(); err != nil {
		t.Fatal(err)
	}
	pushed := f.seq.pushed.Load()
	for still := 0; still < 5; { // wait until flow control blocks the sender
		time.Sleep(50 * time.Millisecond)
		if now := f.seq.pushed.Load(); now != pushed {
			still, pushed = 0, now
		} else {
			still++
		}
		if pushed > 1<<20 {
			t.Fatalf("%d messages were taken off the sender, and nobody has read them", pushed)
		}
	}
	for v := uint64(2); v <= pushed+1000; v++ {
		m, err := w.Recv()
		if err != nil || m.Current[0] != v {
			t.Fatalf("message %d: %+v, %v", v, m, err)
		}
	}
}

func TestStreamHandlerEndsWhenClientCloses(t *testing.T) {
	t.Run("by closing the watch", func(t *testing.T) {
		f := start(t, Options{})
		w, err := dialSeq(t, f.addr).WatchRoutes(context.Background(), &seqpb.RoutesRequest{})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := w.Recv(); err != nil {
			t.Fatal(err)
		}
		go w.Recv()
		w.Close()
		select {
		case <-f.seq.watchDone:
		case <-time.After(3 * time.Second):
			t.Fatal("the handler did not notice")
		}
	})
	t.Run("by closing the connection", func(t *testing.T) {
		f := start(t, Options{})
		c := dialSeq(t, f.addr)
		w, err := c.WatchRoutes(context.Background(), &seqpb.RoutesRequest{})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := w.Recv(); err != nil {
			t.Fatal(err)
		}
		c.Close()
		select {
		case <-f.seq.watchDone:
		case <-time.After(3 * time.Second):
			t.Fatal("the handler did not notice")
		}
	})
}

func TestSessionStreamExchangesHeartbeatsAndEndsWithEOF(t *testing.T) {
	f := start(t, Options{})
	c, err := Dialer{}.Store(f.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	s, err := c.Session(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for i := uint64(1); i <= 100; i++ {
		if err := s.Send(&seqpb.SessionUp{Heartbeat: &seqpb.Heartbeat{Number: i}}); err != nil {
			t.Fatal(err)
		}
		d, err := s.Recv()
		if err != nil || d.Ack.Number != i {
			t.Fatalf("%v %v", d, err)
		}
	}
	if err := s.CloseSend(); err != nil {
		t.Fatal(err)
	}
	if err := <-f.store.done; err != io.EOF {
		t.Errorf("the server saw %v, want EOF", err)
	}
	if _, err := s.Recv(); err != io.EOF {
		t.Errorf("got %v, want EOF", err)
	}
}

func TestCanceledSessionEndsOnClientAndServer(t *testing.T) {
	f := start(t, Options{})
	c, err := Dialer{}.Store(f.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithCancel(context.Background())
	s, err := c.Session(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Send(&seqpb.SessionUp{Heartbeat: &seqpb.Heartbeat{Number: 1}}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Recv(); err != nil {
		t.Fatal(err)
	}
	got := make(chan error, 1)
	go func() { _, err := s.Recv(); got <- err }()
	cancel()
	if err := <-got; !errors.Is(err, context.Canceled) {
		t.Errorf("client: %v", err)
	}
	select {
	case <-f.store.done:
	case <-time.After(3 * time.Second):
		t.Fatal("the handler did not notice")
	}
}

func TestClientReconnectsAfterServerRestart(t *testing.T) {
	f := start(t, Options{})
	c := dialSeq(t, f.addr)
	if _, err := c.GetRoutes(timeout(t, time.Second), &seqpb.RoutesRequest{}); err != nil {
		t.Fatal(err)
	}
	if err := f.Stop(timeout(t, time.Second)); err != nil {
		t.Fatal(err)
	}
	s, err := Listen(f.addr, Services{Seq: newFakeSeq()}, Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Stop(timeout(t, time.Second))
	if _, err := c.GetRoutes(timeout(t, time.Second), &seqpb.RoutesRequest{}); err != nil {
		t.Fatal(err)
	}
}
