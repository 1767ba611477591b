package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/internal/wire/leaderconn"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// AdminRetry is the pause before a command polls the servers again. It is shorter than an election.
const AdminRetry = 200 * time.Millisecond

// AdminCall holds the retry, timeout and error reporting options of an admin call.
type AdminCall struct {
	// Repeatable is true if the call is idempotent. [Ask] sets it automatically.
	Repeatable bool
	// Lasts is true for a long-running call, which has no timeout unless the user passes --timeout.
	Lasts bool
	// Heard, if not nil, returns the time of the call's last progress report.
	Heard func() time.Time
	// See names a command to suggest to the user if the server rejects an argument. The default is
	// "seqctl nodes".
	See string
	// Interrupted is the message to print if the user interrupts the call.
	Interrupted string
}

// Question holds the options for read-only admin calls, which are safe to retry.
var Question = AdminCall{Repeatable: true, Interrupted: "nothing was changed: run it again"}

// Do is a function that makes an admin call on a connection to one node.
type Do = func(context.Context, *rpc.AdminConn) (*seqpb.Refusal, error)

// Ask sends a unary admin request to the leader and returns the reply.
func Ask[Q any, R leaderconn.Reply](ctx context.Context, a *App, how AdminCall, call func(*rpc.AdminConn, context.Context, Q) (R, error), q Q) (r R, err error) {
	how.Repeatable = rpc.RetryOf(q).Safe()
	err = a.Admin(ctx, how, rpc.ForwardUnary(&r, call, q))
	return r, err
}

// hungRedirect is what a redirect to a hung node costs with the default timeout. The connection then times out, and
// the call goes on at the next address.
const hungRedirect = time.Second

// AskOnce sends an admin request to a working node among addrs, and follows redirects to the leader.
// Unlike Ask, it goes through the addresses only once. The timeout begins when the node has been found.
func AskOnce[Q any, R leaderconn.Reply](ctx context.Context, a *App, addrs []string, within time.Duration, call func(*rpc.AdminConn, context.Context, Q) (R, error), q Q) (r R, err error) {
	f := leaderconn.New(a.Dialer.Admin)
	defer f.Close()
	addrs = a.adminNodeFirst(ctx, addrs)
	if len(addrs) > 1 {
		within += Stretch(hungRedirect, a.Timeout)
	}
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	err = f.Once(ctx, addrs, rpc.RetryOf(q).Safe(), untilLate(rpc.ForwardUnary(&r, call, q)))
	return r, a.explain(err, AdminCall{})
}

// Admin runs a call on the leader, which it finds through the --server addresses.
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

// At runs a call on the leader, which it finds through addrs. While there is no leader, it retries
// until a.Timeout has passed. The parent context is canceled when the user interrupts the command,
// and ctx carries the call's deadline.
func (a *App) At(parent, ctx context.Context, addrs []string, how AdminCall, do Do) error {
	f := leaderconn.New(a.Dialer.Admin)
	defer f.Close()
	asked := time.Now()
	keepWaiting := func() bool {
		if how.Heard != nil && how.Heard().After(asked) {
			asked = how.Heard()
		}
		return time.Since(asked)+AdminRetry < a.Timeout
	}
	addrs = a.adminNodeFirst(ctx, addrs)
	err := f.Do(ctx, func() []string { return addrs }, how.Repeatable, keepWaiting, untilLate(do))
	if parent.Err() != nil {
		return Interruption(how)
	}
	return a.explain(err, how)
}

// untilLate makes no further attempt once one has used up the call's time. The error then names the node that took
// the time, and not the last address in the list.
func untilLate(do Do) Do {
	var late error
	return func(ctx context.Context, c *rpc.AdminConn) (*seqpb.Refusal, error) {
		if late != nil {
			return nil, late
		}
		refusal, err := do(ctx, c)
		if err != nil && expired(ctx) {
			late = err
		}
		return refusal, err
	}
}

// WarnOfUnconfirmed names the nodes and Sets that may not enforce a committed change yet.
func (a *App) WarnOfUnconfirmed(rep *seqpb.UserChangeReply) {
	if late := rep.GetUnconfirmed(); len(late) > 0 {
		fmt.Fprintf(a.Err, "warning: the change is stored, but was not confirmed in time by %s: see seqctl status\n", strings.Join(late, ", "))
	}
}

// ErrBrokenOff reports that the progress stream ended before the drain did. Repeating the call
// resumes the stream.
var ErrBrokenOff = errors.New("the cluster stopped reporting the drain, which continues: run the command again to follow it")

func Interruption(how AdminCall) error {
	return fmt.Errorf("interrupted: %s", cmp.Or(how.Interrupted, "it may or may not have been done: see seqctl status"))
}

const loginRemedy = "name the file of a token with --token-file, or set " + cli.TokenVariable

// tokenRemedy returns the remedy for a denied call. It names the source of the token, if any.
func (a *App) tokenRemedy() string {
	switch {
	case a.TokenFile != "":
		return "check that " + a.TokenFile + " (--token-file) holds the current token of a user with the required role"
	case a.Token != "":
		return "check that " + cli.TokenVariable + " holds the current token of a user with the required role"
	}
	return loginRemedy
}

func (a *App) explain(err error, how AdminCall) error {
	if e, ok := errors.AsType[*rpc.Error](err); ok && e.Answered && e.Code == seqpb.Code_CODE_UNAUTHORIZED {
		a.contacted.Store(false)
		return fmt.Errorf("%s: %s", e.Text, a.tokenRemedy())
	}
	// Record a final refusal here, because the command may replace it with an error of its own.
	if r := leaderconn.RefusalOf(err); r != nil && !leaderconn.Transient(r) {
		a.contacted.Store(false)
	}
	return Explain(err, how)
}

// unavailableError reports that no leader took a call. allsets.Explain replaces its text with the
// cause, if it finds one.
type unavailableError struct {
	error
	outcome string
}

func (e unavailableError) Unwrap() error { return e.error }

// Outcome says what became of the call. It may be empty if repeating the call is safe.
func (e unavailableError) Outcome() string { return e.outcome }

// Explain converts an RPC error to a message with a remedy.
func Explain(err error, how AdminCall) error {
	if r := leaderconn.RefusalOf(err); r != nil {
		remedy := "try again"
		switch r.Code {
		case seqpb.RefusalCode_REFUSAL_INVALID:
			remedy = "see " + cmp.Or(how.See, "seqctl nodes")
		case seqpb.RefusalCode_REFUSAL_BUSY:
			remedy = "try again later"
		}
		err = fmt.Errorf("refused: %w: %s", err, remedy)
		if leaderconn.Transient(r) {
			return unavailableError{error: err}
		}
		return err
	}
	var e *rpc.Error
	if !errors.As(err, &e) {
		return err
	}
	switch {
	case e.Answered && (e.Code == seqpb.Code_CODE_UNAVAILABLE || e.Code == seqpb.Code_CODE_NOT_READY):
		return unavailableError{error: fmt.Errorf("the cluster is temporarily unavailable: %s: try again", e.Text)}
	case e.Answered && e.Code != seqpb.Code_CODE_UNKNOWN_RESULT:
		return fmt.Errorf("%s refused %s: %s: is it a server of this version of seqsvr?", e.Addr, e.Method, e.Text)
	case e.NotSent && AcceptedButSilent(e):
		return unavailableError{error: fmt.Errorf("no answer from %s in time: it accepts connections, but is slow or frozen: try a longer --timeout", e.Addr)}
	case e.NotSent:
		return unavailableError{error: fmt.Errorf("no server answered at %s: %s: %s", e.Addr, e.Text, notSentRemedy(e.Text))}
	case errors.Is(err, context.DeadlineExceeded):
		late := unavailableError{error: fmt.Errorf("no answer from %s in time: check that this is a node's client port (7100 by default) "+
			"and that a majority of the stores run, or try a longer --timeout", e.Addr)}
		if !how.Repeatable {
			late.outcome = cmp.Or(how.Interrupted, "it may or may not have been done")
		}
		return late
	}
	return fmt.Errorf("the answer from %s to %s was lost: %s: %s", e.Addr, e.Method, e.Text,
		cmp.Or(how.Interrupted, "it may or may not have been done; see seqctl status"))
}

// notSentRemedy tells the user what to check when a request could not be sent. The cause is the text of the
// connection's error.
func notSentRemedy(cause string) string {
	switch {
	case strings.Contains(cause, "certificate"):
		return "check --server, and that --ca, --cert and --key are the cluster's current files"
	case strings.Contains(cause, "needs a login"), strings.Contains(cause, "match no user"): // A relay has refused.
		return loginRemedy
	case strings.Contains(cause, "requires TLS"):
		return "if the cluster has TLS, pass --ca, or load the file admin/env that seqsvr init wrote"
	case strings.Contains(cause, "tls with"):
		return "check --server; if the cluster has no TLS, leave out --ca and unset SEQ_CA"
	}
	return "is it running, and is --server right?"
}
