package frames

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Call is a request under way.
type Call struct {
	kind           Kind
	request, reply message
	// told gets the outcome, once, from whoever took the call off its connection's books.
	told func(error)
	// message takes one of a stream; nil for a call with one reply.
	message func(body []byte) error
	// part takes a reply that is not the last one; nil unless the request is incremental.
	part func(body []byte) error

	// Set when it is sent.
	conn   *conn
	number uint64
	// stop ends a call that could not be sent at once; nil for others.
	stop context.CancelCauseFunc
}

// Cancel ends the call as its deadline would, and has the server know. Its outcome is told soon.
func (k *Call) Cancel() { k.end(context.DeadlineExceeded) }

func (k *Call) end(why error) {
	if k.stop != nil {
		k.stop(why)
		return
	}
	k.conn.abandon(k, why)
}

// StartAlloc sends a request; it does not wait. told gets the outcome, once, from
// another goroutine, perhaps before StartAlloc returns. That goroutine may be the one
// that reads the connection, so told must not wait, and must not close it. The
// deadline is the server's to keep; who wants to hear no later cancels the call.
//
// If q is incremental, told may first get replies that have More set. Such a call may
// overlap with the last one, when the call is cancelled.
func (c *Client) StartAlloc(deadline time.Time, q *seqpb.AllocRequest, told func(*seqpb.AllocReply, error)) *Call {
	return startHot(c, Alloc, deadline, q, q.Incremental, told)
}

// StartCurrent is StartAlloc for Current.
func (c *Client) StartCurrent(deadline time.Time, q *seqpb.CurrentRequest, told func(*seqpb.CurrentReply, error)) *Call {
	return startHot(c, Current, deadline, q, q.Incremental, told)
}

// hotReply is the reply to Alloc or Current.
type hotReply[R any] interface {
	*R
	message
	GetMore() bool
}

func startHot[R any, P hotReply[R]](c *Client, kind Kind, deadline time.Time, q message, incremental bool, told func(*R, error)) *Call {
	last := P(new(R))
	k := &Call{kind: kind, request: q, reply: last, told: func(err error) {
		if err == nil && last.GetMore() {
			err = &MalformedError{Reason: "the last reply announces another"}
		}
		told(orNone((*R)(last), err), err)
	}}
	if incremental {
		k.part = func(body []byte) error {
			rep := P(new(R))
			if err := parseMessage(body, rep); err != nil {
				return notItsMessage(err)
			}
			if !rep.GetMore() {
				return &MalformedError{Reason: "a reply that is not the last announces no other"}
			}
			told(rep, nil)
			return nil
		}
	}
	c.begin(deadline, k)
	return k
}

// orNone is a reply that has come; else nil.
func orNone[R any](rep *R, err error) *R {
	if err != nil {
		return nil
	}
	return rep
}

func (c *Client) start(kind Kind, deadline time.Time, q, rep message, told func(error)) *Call {
	k := &Call{kind: kind, request: q, reply: rep, told: told}
	c.begin(deadline, k)
	return k
}

// begin sends a call at once if there is a connection that takes it, and else has a
// goroutine wait for one.
func (c *Client) begin(deadline time.Time, k *Call) {
	if up := c.up(); up != nil && up.trySend(deadline, k) {
		return
	}
	ctx, stop := context.WithCancelCause(context.Background())
	release := func() { stop(nil) }
	if !deadline.IsZero() {
		ctx, release = context.WithDeadline(ctx, deadline)
	}
	k.stop = stop
	told := k.told
	k.told = func(err error) {
		release()
		stop(nil)
		told(err)
	}
	go c.sendWhenUp(ctx, k)
}

func (c *Client) sendWhenUp(ctx context.Context, k *Call) {
	for {
		up, err := c.get(ctx)
		if err == nil {
			err = up.send(ctx, k)
		}
		switch {
		case err == nil:
			context.AfterFunc(ctx, func() { up.abandon(k, context.Cause(ctx)) })
			return
		case errors.Is(err, errOver): // and nothing was sent; it is not usable any more
		case status.CodeOf(err) == seqpb.Code_CODE_UNAUTHORIZED: // from negotiate; a retry would not help
			k.told(err)
			return
		default:
			k.told(&status.NotSent{Err: err})
			return
		}
	}
}

// call makes a call and waits for it.
func (c *Client) call(ctx context.Context, kind Kind, q, rep message) error {
	if err := ctx.Err(); err != nil {
		return &status.NotSent{Err: err}
	}
	deadline, _ := ctx.Deadline()
	done := make(chan error, 1)
	k := c.start(kind, deadline, q, rep, func(err error) { done <- err })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		k.end(ctx.Err())
		return <-done
	}
}

// Gaps, Advance, GetRoutes, WatchRoutes and WatchKeys are those of the service Seq. Their
// errors are *status.Failure, *status.NotSent, or say nothing of what was executed.
func (c *Client) Advance(ctx context.Context, q *seqpb.AdvanceRequest) (*seqpb.AdvanceReply, error) {
	rep := &seqpb.AdvanceReply{}
	err := c.call(ctx, Advance, q, rep)
	return orNone(rep, err), err
}

// Gaps is as Advance.
func (c *Client) Gaps(ctx context.Context, q *seqpb.GapsRequest) (*seqpb.GapsReply, error) {
	rep := &seqpb.GapsReply{}
	err := c.call(ctx, Gaps, q, rep)
	return orNone(rep, err), err
}

func (c *Client) GetRoutes(ctx context.Context, q *seqpb.RoutesRequest) (*seqpb.RouteTable, error) {
	rep := &seqpb.RouteTable{}
	err := c.call(ctx, GetRoutes, q, rep)
	return orNone(rep, err), err
}

func (c *Client) WatchRoutes(ctx context.Context, q *seqpb.RoutesRequest) *Stream[seqpb.RouteTable] {
	return open(ctx, c, WatchRoutes, q, (*seqpb.RouteTable).Unmarshal)
}

func (c *Client) WatchKeys(ctx context.Context, q *seqpb.WatchKeysRequest) *Stream[seqpb.KeyValues] {
	return open(ctx, c, WatchKeys, q, (*seqpb.KeyValues).Unmarshal)
}

// Stream is what a server tells of a subscription, until its context ends, Close, or
// the server ends it.
type Stream[M any] struct {
	call *Call
	// in has room for what the server may send before it is taken.
	in     chan *M
	over   chan struct{} // closed when err is why there is no more
	err    error
	unhook func() bool
}

func open[M any](ctx context.Context, c *Client, kind Kind, q message, parse func(*M, []byte) error) *Stream[M] {
	s := &Stream[M]{in: make(chan *M, streamWindow), over: make(chan struct{})}
	s.call = &Call{
		kind: kind, request: q,
		told: func(err error) { s.err = err; close(s.over) },
		message: func(body []byte) error {
			m := new(M)
			if err := parse(m, body); err != nil {
				return notItsMessage(err)
			}
			select {
			case s.in <- m:
				return nil
			default:
				return &MalformedError{fmt.Sprintf("more than %d unread messages on a stream", streamWindow)}
			}
		},
	}
	c.begin(time.Time{}, s.call)
	s.unhook = context.AfterFunc(ctx, func() { s.call.end(ctx.Err()) })
	return s
}

// Recv waits for the next message. After an error there is none; io.EOF is the
// server's regular end.
func (s *Stream[M]) Recv() (*M, error) {
	select {
	case m := <-s.in:
		s.call.conn.taken(s.call.number)
		return m, nil
	case <-s.over:
	}
	select {
	case m := <-s.in: // it came before the end
		return m, nil
	default:
		return nil, s.err
	}
}

// Close ends the stream; a waiting Recv returns.
func (s *Stream[M]) Close() error {
	s.unhook()
	s.call.end(context.Canceled)
	return nil
}
