package raftnode

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/internal/notify"
)

// verifyTimeouts limits a leadership check, in multiples of the Raft timeout. A leader without a
// majority steps down after one, unless its disk blocks Raft's main loop.
const verifyTimeouts = 5

// Verify returns nil if this node was the leader at some moment after the call began, however late
// messages arrive. It waits until a majority of the voters has acknowledged a request that was sent
// after that. Concurrent calls share heartbeats, but none waits for another.
func (c *calls) Verify(ctx context.Context) error {
	switch bugs := &c.cfg.Bugs; {
	case bugs.SkipVerifyLeader:
		return nil
	case bugs.CountLateReplies, bugs.QueueVerifyLeader:
		return c.await(ctx, c.verifyByRaft)
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	term, began := c.raft.CurrentTerm(), time.Now()
	confirmed := c.newCheck(term)
	notify.Ring(c.wantHeartbeats)
	for {
		if !c.leads(term) {
			return ErrNotLeader
		}
		// The leader counts itself, so it too must still be in the term.
		if c.awaitAcks(ctx, confirmed) && c.leads(term) {
			return nil
		}
		select {
		case <-ctx.Done():
			return &UnknownOutcomeError{Err: ctx.Err()}
		case <-c.leaving:
			return &UnknownOutcomeError{Err: ErrStopping}
		case <-c.failure.Done():
			return &UnknownOutcomeError{Err: c.failure.Err()}
		default:
		}
		if limit := verifyTimeouts * c.cfg.Timeout; time.Since(began) >= limit {
			return fmt.Errorf("%w: no majority has confirmed it within %v", ErrNotLeader, limit)
		}
	}
}

func (c *calls) leads(term uint64) bool {
	return c.raft.State() == raft.Leader && c.raft.CurrentTerm() == term
}

// newCheck returns a function that reports whether a majority of the voters has acknowledged
// requests that were sent after this call.
func (c *calls) newCheck(term uint64) (confirmed func() bool) {
	since := c.acks.Mark()
	return func() bool { return c.acks.Confirm(since, term, raft.ServerID(c.cfg.ID), c.servers()) }
}

// awaitAcks waits for up to one heartbeat interval until confirmed returns true.
func (c *calls) awaitAcks(ctx context.Context, confirmed func() bool) bool {
	timeout := time.After(c.cfg.Timeout / 10)
	for {
		changed := c.acks.Changed()
		if confirmed() {
			return true
		}
		select {
		case <-changed:
		case <-timeout:
			return false
		case <-ctx.Done():
			return false
		}
	}
}

// sendHeartbeats makes Raft send heartbeats at once when a leadership check needs them. Without it,
// a check would still complete, with the next regular heartbeats.
func (c *calls) sendHeartbeats() {
	for {
		select {
		case <-c.wantHeartbeats:
		case <-c.leaving:
			return
		}
		confirmed := c.newCheck(c.raft.CurrentTerm())
		// The future is ignored. It proves nothing (see logwriter.Acks), and it never completes if a
		// member that it counts on is removed.
		c.raft.VerifyLeader()
		// Keep few futures open: Raft cannot shut down while more are than its channel holds.
		c.awaitAcks(context.Background(), confirmed)
	}
}

// verifyByRaft implements the injected bugs CountLateReplies and QueueVerifyLeader.
func (c *calls) verifyByRaft() error {
	if c.cfg.Bugs.QueueVerifyLeader {
		c.verifyTurn <- struct{}{}
		defer func() { <-c.verifyTurn }()
	}
	if err := c.raft.VerifyLeader().Error(); err != nil {
		return fmt.Errorf("%w: %w", ErrNotLeader, err)
	}
	return nil
}
