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
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// calls ask Raft, which knows no context, for something, as long as this node takes part.
type calls struct {
	cfg  Config
	raft *raft.Raft
	// underWay are those of Raft that have no answer yet.
	underWay *notify.Gate
	leaving  chan struct{}
	failure  *notify.Failure
	// transferred is the last term in which a transfer ran out of time.
	transferred atomic.Uint64
	// contact has when each peer was last heard from, for those that are not now.
	contact *guard.Contacts
	// clusterVersion limits what may be proposed.
	clusterVersion func() uint32
}

// enqueueTimeout bounds the wait for a place in Raft's queue.
const enqueueTimeout = time.Second

// Errors of a proposal. All but UnknownOutcomeError mean that it surely had no effect.
var (
	ErrNotLeader = errors.New("this store does not lead")
	ErrStopping  = errors.New("this store is stopping")
	ErrQueueFull = errors.New("the raft queue is full")
)

// UnknownOutcomeError: the command may have been, or may yet be, committed.
type UnknownOutcomeError struct{ Err error }

func (e *UnknownOutcomeError) Error() string { return "outcome unknown: " + e.Err.Error() }
func (e *UnknownOutcomeError) Unwrap() error { return e.Err }

// SeqCode is how it travels.
func (e *UnknownOutcomeError) SeqCode() seqpb.Code { return seqpb.Code_CODE_UNKNOWN_RESULT }

// Propose commits a command and answers what applying it said. After an
// UnknownOutcomeError it may yet be committed; any other error surely had no effect.
func (c *calls) Propose(ctx context.Context, cmd state.Command) (state.Reply, error) {
	return c.ProposeEncoded(ctx, codec.EncodeCommand(nil, cmd))
}

// ProposeEncoded is Propose of a command that came encoded, and can be decoded. It keeps data.
func (c *calls) ProposeEncoded(ctx context.Context, data []byte) (state.Reply, error) {
	if err := c.checkEnabled(data); err != nil {
		return state.Reply{}, err
	}
	var rep state.Reply
	err := c.await(ctx, func() error {
		f := c.raft.Apply(data, enqueueTimeout)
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

// await runs a call of Raft, which knows no context, and stops waiting for it
// when ctx or the node ends. The call itself ends with an answer of Raft's, for
// which Leave waits.
func (c *calls) await(ctx context.Context, call func() error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if !c.underWay.Enter() {
		return ErrStopping
	}
	done := make(chan error, 1)
	go func() {
		defer c.underWay.Leave()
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

// Verify answers nil if this node led at some moment after the call.
func (c *calls) Verify(ctx context.Context) error {
	if c.cfg.Bugs.SkipVerifyLeader {
		return nil
	}
	return c.await(ctx, func() error {
		// VerifyLeader counts the answers of non-voters towards the quorum. While there
		// is one, leadership is proven by a commit, for which only voters count.
		nonvoter := c.hasNonvoter()
		err := c.raft.VerifyLeader().Error()
		if err == nil && (nonvoter || c.hasNonvoter()) {
			err = c.raft.Barrier(enqueueTimeout).Error()
		}
		if err != nil {
			return fmt.Errorf("%w: %w", ErrNotLeader, err)
		}
		return nil
	})
}

// pause is false when the node takes no more part.
func (c *calls) pause(d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-c.leaving:
	case <-c.failure.Done():
	}
	return false
}

// fail ends the node's part for good. It may be called from any goroutine.
func (c *calls) fail(err error) { c.failure.Set(err) }

// Failed is closed when the node takes no more part, for a reason that Err tells.
func (c *calls) Failed() <-chan struct{} { return c.failure.Done() }

// Err is why the node takes no more part; nil while it does.
func (c *calls) Err() error { return c.failure.Err() }
