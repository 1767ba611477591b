package frames

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// ErrStopping is the error with which streams end when the server stops.
var ErrStopping = status.Refusef(seqpb.Code_CODE_UNAVAILABLE, "this node is stopping")

// streamWindow is the maximum number of unacknowledged messages per stream.
const streamWindow = 16

// flow connects a stream's handler with the goroutine that reads the connection.
type flow struct {
	// window is a semaphore with one token per unacknowledged message.
	window chan struct{}
	// edits holds the next edit of a watch. A client sends one only after the last was applied.
	edits chan *seqpb.WatchKeysRequest
}

func (c *ServerConn) other(h Head, body []byte) {
	if !c.begin(h.Number) {
		return
	}
	handle, err := c.handler(h, body)
	c.reader.Done()
	if err == nil {
		err = c.checkCluster(h.Kind, 0)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil && c.others >= waitingMax {
		err = &Failure{grpcResourceExhausted, fmt.Sprintf("too many calls and streams in flight on this connection: %d", c.others)}
	}
	if err == nil && h.Kind == WatchRoutes && c.routes >= RouteWatchesMax {
		err = &Failure{grpcResourceExhausted, fmt.Sprintf("%d streams of routes are open on this connection: one is sufficient", c.routes)}
	}
	if err != nil {
		c.endLocked(h.Number, nil, err)
		c.idleLocked()
		return
	}
	if h.Kind == WatchRoutes {
		c.routes++
	}
	parent := c.ctx
	var w *flow
	if h.Kind == WatchRoutes || h.Kind == WatchKeys {
		parent, w = c.subscribed, &flow{make(chan struct{}, streamWindow), make(chan *seqpb.WatchKeysRequest, 1)}
		c.streams[h.Number] = w
	}
	ctx, cancel := withMillis(access.WithLogin(parent, c.login), h.Arg)
	c.cancels[h.Number] = cancel
	c.others++
	c.wg.Go(func() {
		reply, err := c.run(h.Kind, func() (message, error) { return handle(ctx, w) })
		if errors.Is(context.Cause(ctx), ErrStopping) {
			err = ErrStopping
		}
		cancel()
		c.mu.Lock()
		defer c.mu.Unlock()
		c.endLocked(h.Number, reply, err)
		delete(c.cancels, h.Number)
		delete(c.streams, h.Number)
		c.others--
		if h.Kind == WatchRoutes {
			c.routes--
		}
		c.flushLocked()
		c.idleLocked()
	})
}

// withMillis returns a context that times out after ms milliseconds, or never if ms is 0.
func withMillis(parent context.Context, ms uint32) (context.Context, context.CancelFunc) {
	if ms == 0 {
		return context.WithCancel(parent)
	}
	return context.WithTimeout(parent, time.Duration(ms)*time.Millisecond)
}

func (c *ServerConn) run(kind Kind, handle func() (message, error)) (reply message, err error) {
	defer c.recoverTo(kind, &err)
	return handle()
}

// handler parses a request, and returns a function that executes it. A stream that ends normally is
// reported as an error with the gRPC status OK.
func (c *ServerConn) handler(h Head, body []byte) (func(context.Context, *flow) (message, error), error) {
	switch h.Kind {
	case Gaps:
		q := &seqpb.GapsRequest{}
		return func(ctx context.Context, _ *flow) (message, error) { return c.seq.Gaps(ctx, q) }, parseRequest(q, body)
	case Advance:
		q := &seqpb.AdvanceRequest{}
		return func(ctx context.Context, _ *flow) (message, error) { return c.seq.Advance(ctx, q) }, parseRequest(q, body)
	case GetRoutes:
		q := &seqpb.RoutesRequest{}
		return func(ctx context.Context, _ *flow) (message, error) { return c.seq.GetRoutes(ctx, q) }, parseRequest(q, body)
	case WatchRoutes:
		q := &seqpb.RoutesRequest{}
		return func(ctx context.Context, w *flow) (message, error) {
			return nil, orEnd(c.seq.WatchRoutes(q, &sender[*seqpb.RouteTable]{c, h.Number, ctx, w}))
		}, parseRequest(q, body)
	default:
		q := &seqpb.WatchKeysRequest{}
		return func(ctx context.Context, w *flow) (message, error) {
			return nil, orEnd(c.seq.WatchKeys(q, keySender{&sender[*seqpb.KeyValues]{c, h.Number, ctx, w}}))
		}, parseRequest(q, body)
	}
}

func parseRequest(q message, body []byte) error {
	if err := q.Unmarshal(body); err != nil {
		return malformedRequest(err)
	}
	return nil
}

func malformedRequest(err error) error {
	return &Failure{grpcInvalidArgument, "malformed message: " + err.Error()}
}

func orEnd(err error) error {
	if err == nil {
		return &Failure{grpcOK, ""}
	}
	return err
}

type sender[M message] struct {
	c      *ServerConn
	number uint64
	ctx    context.Context
	*flow
}

func (s *sender[M]) Context() context.Context { return s.ctx }

// Send sends a message. It blocks while the stream's window is full.
func (s *sender[M]) Send(m M) error {
	select {
	case s.window <- struct{}{}:
	case <-s.ctx.Done():
		return context.Cause(s.ctx)
	}
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	at := len(c.out)
	out, err := m.Marshal(Begin(c.out, Reply, 0, s.number))
	if err != nil {
		return err
	}
	Finish(out, at)
	c.out = out
	c.flushLocked()
	return nil
}

func (c *ServerConn) taken(number uint64) {
	c.mu.Lock()
	w := c.streams[number]
	c.mu.Unlock()
	if w != nil {
		select {
		case <-w.window:
		default: // ignore an acknowledgment with no message outstanding
		}
	}
}

// keySender is the server's end of a watch.
type keySender struct{ *sender[*seqpb.KeyValues] }

// Recv waits for the next edit.
func (s keySender) Recv() (*seqpb.WatchKeysRequest, error) {
	select {
	case q := <-s.edits:
		return q, nil
	case <-s.ctx.Done():
		return nil, context.Cause(s.ctx)
	}
}

// editWatch passes an edit to its stream, which may have ended. An edit that is malformed or too early
// ends the stream, because the indices of later keys would be wrong.
func (c *ServerConn) editWatch(number uint64, body []byte) {
	c.mu.Lock()
	w := c.streams[number]
	c.mu.Unlock()
	if w == nil {
		return
	}
	q := &seqpb.WatchKeysRequest{}
	if len(w.edits) > 0 || q.Unmarshal(body) != nil {
		c.cancelCall(number)
		return
	}
	w.edits <- q
}
