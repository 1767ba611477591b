// Package adminrpc sends admin RPCs to the leader for seqctl, the HTTP API, AllocSvrs and
// stores. It follows redirects, waits for elections and decides what is safe to retry.
package adminrpc

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/seqsvr/seqsvr/internal/leaderconn"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// RefusedError reports that a server's reply rejected the RPC.
type RefusedError struct{ *seqpb.Refusal }

func (e *RefusedError) Error() string { return e.Message }

// RefusalOf returns the refusal in err, or nil if err is not a *RefusedError.
func RefusalOf(err error) *seqpb.Refusal {
	if e := (*RefusedError)(nil); errors.As(err, &e) {
		return e.Refusal
	}
	return nil
}

// NoLeaderError reports that Do stopped waiting for a leader. It wraps the last attempt's error.
type NoLeaderError struct{ error }

func (e *NoLeaderError) Unwrap() error { return e.error }

// Attempt sends an RPC to one server and returns the refusal in the reply, if any.
type Attempt = func(context.Context, *rpc.AdminConn) (*seqpb.Refusal, error)

// Reply is a reply or a stream message of an admin RPC.
type Reply interface{ GetRefusal() *seqpb.Refusal }

// Unary returns an Attempt that sends q and stores the reply in r.
func Unary[Q any, R Reply](r *R, call func(*rpc.AdminConn, context.Context, Q) (R, error), q Q) Attempt {
	return func(ctx context.Context, c *rpc.AdminConn) (_ *seqpb.Refusal, err error) {
		*r, err = call(c, ctx, q)
		return (*r).GetRefusal(), err
	}
}

// Stream returns an Attempt for a streaming RPC, which passes each message to the handle callback.
// It stops after a message that reports a refusal or a completed node drain.
func Stream[Q, T any](open func(*rpc.AdminConn, context.Context, Q) (*rpc.Watch[T], error), q Q, handle func(*T) error) Attempt {
	return func(ctx context.Context, c *rpc.AdminConn) (*seqpb.Refusal, error) {
		w, err := open(c, ctx, q)
		if err != nil {
			return nil, err
		}
		defer w.Close()
		for {
			m, err := w.Recv()
			if errors.Is(err, io.EOF) {
				return nil, nil
			} else if err != nil {
				return nil, err
			}
			r := any(m).(Reply).GetRefusal()
			progress, _ := any(m).(*seqpb.DrainProgress)
			if err := handle(m); err != nil || r.GetCode() != seqpb.RefusalCode_REFUSAL_NONE || progress.GetDone() {
				return r, err
			}
		}
	}
}

// Within returns an Attempt that runs the given one with a timeout of d.
func Within(d time.Duration, attempt Attempt) Attempt {
	return func(ctx context.Context, c *rpc.AdminConn) (*seqpb.Refusal, error) {
		ctx, cancel := context.WithTimeout(ctx, d)
		defer cancel()
		return attempt(ctx, c)
	}
}

// Forwarder sends admin RPCs to the leader. It keeps one connection per server until it is closed.
type Forwarder struct {
	*leaderconn.Conns[*rpc.AdminConn]
}

// New returns a Forwarder that connects with d.
func New(d rpc.Dialer) Forwarder { return Forwarder{leaderconn.New(d.Admin)} }

// Once tries each address, following redirects, until a server executes the RPC or rejects it
// permanently. After a lost reply, it tries again only if the RPC is marked as safe to retry (see
// RetryOf).
func (f Forwarder) Once(ctx context.Context, addrs []string, safe bool, attempt Attempt) error {
	r, err := f.Call(addrs, safe, func(c *rpc.AdminConn) (*seqpb.Refusal, error) { return attempt(ctx, c) })
	if err == nil && r.GetCode() != seqpb.RefusalCode_REFUSAL_NONE {
		return &RefusedError{r}
	}
	return err
}

// Do calls [Forwarder.Once] repeatedly, with a pause between calls, until a leader accepts the RPC.
// It returns a *NoLeaderError when ctx ends or the optional keepWaiting callback returns false.
func (f Forwarder) Do(ctx context.Context, addrs func() []string, safe bool, pause time.Duration, keepWaiting func() bool, attempt Attempt) error {
	for {
		err := f.Once(ctx, addrs(), safe, attempt)
		if !Retryable(err, safe) {
			return err
		}
		if keepWaiting != nil && !keepWaiting() || !notify.Pause(ctx, pause) {
			return &NoLeaderError{err}
		}
	}
}

// Retryable reports whether an RPC that ended with err may be sent again.
func Retryable(err error, safe bool) bool {
	if r := RefusalOf(err); r != nil {
		return leaderconn.Passing(r, nil, safe)
	}
	return leaderconn.Passing(nil, err, safe)
}
