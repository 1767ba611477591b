package app

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/internal/adminrpc"
	"github.com/seqsvr/seqsvr/internal/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// AdminRetry is the pause before all servers are asked again: an election takes longer.
const AdminRetry = 200 * time.Millisecond

// AdminCall says how an administrative call is made.
type AdminCall struct {
	// Repeatable: carrying it out twice does no harm. Ask derives it from the request.
	Repeatable bool
	// Lasts: it takes as long as it needs; only a --timeout that is given bounds it.
	Lasts bool
	// Heard is when the cluster last said something in a call that lasts; nil if it does not say.
	Heard func() time.Time
	// See is the command that shows what there is; empty: seqctl nodes.
	See string
	// Interrupted is what to say when the user ends it half-way.
	Interrupted string
}

// Question is a call that changes nothing.
var Question = AdminCall{Repeatable: true, Interrupted: "nothing was changed: run it again"}

// Do makes a call at a node.
type Do = func(context.Context, *rpc.AdminConn) (*seqpb.Refusal, error)

type refusable interface{ GetRefusal() *seqpb.Refusal }

// Ask is Admin for a call of one reply.
func Ask[Q any, R refusable](ctx context.Context, a *App, how AdminCall, call func(*rpc.AdminConn, context.Context, Q) (R, error), q Q) (r R, err error) {
	how.Repeatable = adminrpc.RetryOf(q).Safe()
	err = a.Admin(ctx, how, adminrpc.Unary(&r, call, q))
	return r, err
}

// AskOnce asks each of addrs once, or whom it says leads, until one answers; none has longer than within.
func AskOnce[Q any, R refusable](ctx context.Context, a *App, addrs []string, within time.Duration, call func(*rpc.AdminConn, context.Context, Q) (R, error), q Q) (r R, err error) {
	f := adminrpc.New(a.Dialer)
	defer f.Close()
	err = f.Once(ctx, addrs, adminrpc.RetryOf(q).Safe(), adminrpc.Within(within, adminrpc.Unary(&r, call, q)))
	return r, Explain(err, AdminCall{})
}

// Admin makes a call at the leader, whom any of the servers knows.
func (a *App) Admin(parent context.Context, how AdminCall, do Do) error {
	ctx, cancel := context.WithTimeout(parent, a.Timeout)
	defer cancel()
	servers, err := a.reach(ctx)
	if err != nil {
		return err
	}
	if how.Lasts && !a.TimeoutGiven {
		ctx = parent
	}
	return a.At(parent, ctx, servers, how, do)
}

// At makes a call at the leader that addrs know of, and again while there is none, for the
// time-out at most. ctx is that of the call, and parent ends with the user's patience.
func (a *App) At(parent, ctx context.Context, addrs []string, how AdminCall, do Do) error {
	f := adminrpc.New(a.Dialer)
	defer f.Close()
	asked := time.Now()
	keepWaiting := func() bool {
		if how.Heard != nil && how.Heard().After(asked) {
			asked = how.Heard()
		}
		return time.Since(asked)+AdminRetry < a.Timeout
	}
	err := f.Do(ctx, func() []string { return addrs }, how.Repeatable, AdminRetry, keepWaiting, func(ctx context.Context, c *rpc.AdminConn) (*seqpb.Refusal, error) {
		// What may be asked elsewhere too has only a share of the time, for a server that hangs.
		if deadline, ok := ctx.Deadline(); ok && how.Repeatable {
			return adminrpc.Within(time.Until(deadline)/time.Duration(len(addrs)), do)(ctx, c)
		}
		return do(ctx, c)
	})
	if parent.Err() != nil {
		return Interruption(how)
	}
	return Explain(err, how)
}

// ErrBrokenOff: the stream ended before the drain did. Asking again follows it.
var ErrBrokenOff = errors.New("the cluster stopped reporting the drain, which continues: run the command again to follow it")

func Interruption(how AdminCall) error {
	return fmt.Errorf("interrupted: %s", OrText(how.Interrupted, "it may or may not have been done: see seqctl status"))
}

const loginRemedy = "name the file of a token with --token-file, or set " + cli.TokenVariable

// Explain says what a failed call means and what to do.
func Explain(err error, how AdminCall) error {
	if r := adminrpc.RefusalOf(err); r != nil {
		remedy := "try again"
		switch r.Code {
		case seqpb.RefusalCode_REFUSAL_INVALID:
			remedy = "see " + OrText(how.See, "seqctl nodes")
		case seqpb.RefusalCode_REFUSAL_BUSY:
			remedy = "try again later"
		}
		return fmt.Errorf("refused: %w: %s", err, remedy)
	}
	var e *rpc.Error
	if !errors.As(err, &e) {
		return err
	}
	switch {
	case e.Answered && e.Code == seqpb.Code_CODE_UNAUTHORIZED:
		return fmt.Errorf("%s: %s", e.Text, loginRemedy)
	case e.Answered && (e.Code == seqpb.Code_CODE_UNAVAILABLE || e.Code == seqpb.Code_CODE_NOT_READY):
		return fmt.Errorf("the cluster cannot do it now: %s: see seqctl status, and try again", e.Text)
	case e.Answered && e.Code != seqpb.Code_CODE_UNKNOWN_RESULT:
		return fmt.Errorf("%s refused %s: %s: is it a server of this version of seqsvr?", e.Addr, e.Method, e.Text)
	case e.NotSent:
		return fmt.Errorf("no server answered at %s: %s: is it running, and is --server right?", e.Addr, e.Text)
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("no answer from %s in time: a majority of the stores may be down: see seqctl status, or try a longer --timeout", e.Addr)
	}
	return fmt.Errorf("the answer from %s to %s was lost: %s: %s", e.Addr, e.Method, e.Text,
		OrText(how.Interrupted, "it may or may not have been done; see seqctl status"))
}
