package raftnode

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/guard"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/logwriter"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// The calls type wraps Raft's blocking methods, which take no context, so that they can be canceled
// and are rejected once the node stops.
type calls struct {
	cfg                 Config
	raft                *raft.Raft
	inFlight            *notify.InFlight
	leaving             chan struct{}
	failure             *notify.Failure
	transferTimeoutTerm atomic.Uint64
	contact             *guard.Contacts
	acks                *logwriter.Acks
	writer              *logwriter.Writer
	// wantHeartbeats asks sendHeartbeats for a round of heartbeats.
	wantHeartbeats chan struct{}
	// verifyTurn is used only by the injected bug QueueVerifyLeader.
	verifyTurn chan struct{}
	// admit is Group.admitEntry.
	admit func(data []byte) error
}

const enqueueTimeout = time.Second

// These errors mean that a proposal definitely had no effect, unless they are wrapped in an
// UnknownOutcomeError.
var (
	ErrNotLeader = errors.New("this store does not lead")
	ErrStopping  = errors.New("this store is stopping")
	ErrQueueFull = errors.New("the raft queue is full")
)

// UnknownOutcomeError reports that a command may have been committed, or may still be.
type UnknownOutcomeError struct{ Err error }

func (e *UnknownOutcomeError) Error() string { return "outcome unknown: " + e.Err.Error() }
func (e *UnknownOutcomeError) Unwrap() error { return e.Err }

// SeqCode returns the status code that represents this error on the wire.
func (e *UnknownOutcomeError) SeqCode() seqpb.Code { return seqpb.Code_CODE_UNKNOWN_RESULT }

// Propose commits a command and returns the state machine's reply. After an UnknownOutcomeError the
// command may still be committed. Any other error means that it had no effect.
func (c *calls) Propose(ctx context.Context, cmd state.Command) (state.Reply, error) {
	return c.ProposeEncoded(ctx, codec.EncodeCommand(nil, cmd))
}

// ProposeEncoded is like Propose for a command that is already encoded. The caller must not
// reuse the slice.
func (c *calls) ProposeEncoded(ctx context.Context, data []byte) (state.Reply, error) {
	return c.ProposeInOrder(ctx, data, func() {})
}

// ProposeInOrder is like ProposeEncoded, and calls queued once a later proposal can no longer overtake this
// one. It may fail without that call. If it stops waiting for Raft, the call may come after it has returned.
func (c *calls) ProposeInOrder(ctx context.Context, data []byte, queued func()) (state.Reply, error) {
	if err := c.admit(data); err != nil {
		return state.Reply{}, err
	}
	var rep state.Reply
	err := c.await(ctx, func() error {
		f := c.raft.Apply(data, enqueueTimeout)
		queued()
		if err := f.Error(); err != nil {
			return proposalError(err)
		}
		switch r := f.Response().(type) {
		case state.Reply:
			rep = r
			return nil
		case error:
			return &UnknownOutcomeError{Err: r}
		default:
			return &UnknownOutcomeError{Err: fmt.Errorf("the state machine answered %T", r)}
		}
	})
	if err != nil {
		return state.Reply{}, err
	}
	return rep, nil
}

func proposalError(err error) error {
	switch {
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return ErrNotLeader
	case errors.Is(err, raft.ErrEnqueueTimeout):
		return ErrQueueFull
	}
	return &UnknownOutcomeError{Err: err}
}

// await runs a blocking Raft call, and stops waiting when ctx is canceled or the node stops. The
// call itself continues in the background, and Group.Leave waits for it.
//
// Raft completes the future of a proposal, a barrier or a membership change when the entry is
// committed or the leader steps down, and a leader that cannot reach a majority steps down. Only for
// these may ctx last as long as the node. Any other future needs a deadline or a caller who can leave.
func (c *calls) await(ctx context.Context, call func() error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if !c.inFlight.Enter() {
		return ErrStopping
	}
	done := make(chan error, 1)
	go func() {
		defer c.inFlight.Leave()
		done <- call()
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return &UnknownOutcomeError{Err: ctx.Err()}
	case <-c.leaving:
		return &UnknownOutcomeError{Err: ErrStopping}
	case <-c.failure.Done():
		return &UnknownOutcomeError{Err: c.failure.Err()}
	}
}

// pause sleeps for d. It returns false early if the node stops or fails.
func (c *calls) pause(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-c.leaving:
	case <-c.failure.Done():
	}
	return false
}

// fail permanently ends the node's participation in Raft. It may be called from any goroutine.
func (c *calls) fail(err error) { c.failure.Set(err) }

// Failed returns a channel that is closed when the node has failed. Err returns the cause.
func (c *calls) Failed() <-chan struct{} { return c.failure.Done() }

// Err returns the error with which the node failed, or nil.
func (c *calls) Err() error { return c.failure.Err() }
