package raftnode

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// Verify returns nil if this node was the leader at some moment after the call began, however late
// messages arrive. Concurrent calls share one round of heartbeats.
func (c *calls) Verify(ctx context.Context) error {
	if c.cfg.Bugs.SkipVerifyLeader {
		return nil
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	check := c.checks.Join()
	select {
	case <-check.Done:
		return check.Err
	case <-ctx.Done():
		return &UnknownOutcomeError{Err: ctx.Err()}
	case <-c.leaving:
		return &UnknownOutcomeError{Err: ErrStopping}
	case <-c.failure.Done():
		return &UnknownOutcomeError{Err: c.failure.Err()}
	}
}

// confirmLeadership waits until a majority of the voters has acknowledged a request that was sent
// after the call began. Raft's VerifyLeader serves only to send heartbeats at once, and to report
// that this node has stepped down.
func (c *calls) confirmLeadership() error {
	if !c.inFlight.Enter() {
		return ErrStopping
	}
	defer c.inFlight.Leave()
	since, term := c.acks.Mark(), c.raft.CurrentTerm()
	confirmed := func() bool {
		return c.cfg.Bugs.CountLateReplies || c.acks.Confirm(since, term, raft.ServerID(c.cfg.ID), c.servers())
	}
	for {
		if err := c.raft.VerifyLeader().Error(); err != nil {
			return fmt.Errorf("%w: %w", ErrNotLeader, err)
		}
		if c.raft.CurrentTerm() != term {
			return ErrNotLeader
		}
		if c.awaitAcks(confirmed) {
			return nil
		}
		select {
		case <-c.leaving:
			return ErrStopping
		default:
		}
	}
}

// awaitAcks waits for up to one heartbeat interval until confirmed returns true.
func (c *calls) awaitAcks(confirmed func() bool) bool {
	timeout := time.NewTimer(c.cfg.Timeout / 10)
	defer timeout.Stop()
	for {
		changed := c.acks.Changed()
		if confirmed() {
			return true
		}
		select {
		case <-changed:
		case <-timeout.C:
			return false
		}
	}
}
