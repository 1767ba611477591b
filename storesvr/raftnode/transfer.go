package raftnode

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/raftnet"
)

// transferTries outnumber the idle connections that a restarted peer has left dead: each costs one.
const transferTries = raftnet.PoolMax + 1

// transferPause is how long to wait for a transfer that is under way.
const transferPause = time.Millisecond

// errTransferOnce refuses to hand leadership on in a term in which that ran out of time.
var errTransferOnce = errors.New("a leadership transfer already timed out in this term: stop this store to force an election")

// Transfer gives leadership to the peer that has most of the log, so that nobody has
// to wait for an election. It tries again over connections that a restarted peer has
// left dead.
func (c *calls) Transfer(ctx context.Context) error { return c.TransferTo(ctx, "") }

// TransferTo is Transfer to the member with the given ID, if there is one.
func (c *calls) TransferTo(ctx context.Context, id string) (err error) {
	start := c.raft.LeadershipTransfer
	for _, s := range c.servers() {
		if string(s.ID) == id {
			start = func() raft.Future { return c.raft.LeadershipTransferToServer(s.ID, s.Address) }
		}
	}
	ctx, cancel := context.WithTimeout(ctx, 4*c.cfg.Timeout)
	defer cancel()
	for range transferTries {
		if err = c.transfer(ctx, start); err == nil || ctx.Err() != nil || c.raft.State() != raft.Leader {
			break
		}
	}
	return err
}

// transfer makes one attempt.
//
// A transfer asks the replication to that peer to catch up, through a queue of one.
// One that runs out of time leaves its question there. If the peer is gone, nobody
// takes the question out: the next transfer of the same leadership then waits for a
// place for ever, also once leadership is lost, and all the while Raft refuses
// proposals because a transfer is under way. Replications are new with each
// leadership, so one that ran out of time is the last of its term.
func (c *calls) transfer(ctx context.Context, start func() raft.Future) error {
	term := c.raft.CurrentTerm()
	if c.transferred.Load() == term {
		return errTransferOnce
	}
	try := func() error {
		err := c.await(ctx, func() error { return start().Error() })
		if errors.Is(err, raft.ErrNotLeader) {
			return ErrNotLeader
		}
		return err
	}
	began := time.Now()
	err := try()
	// Raft answers that one has failed a moment before it takes the next.
	for errors.Is(err, raft.ErrLeadershipTransferInProgress) && notify.Pause(ctx, transferPause) {
		began = time.Now()
		err = try()
	}
	if err != nil && (time.Since(began) >= c.cfg.Timeout || errors.As(err, new(*UnknownOutcomeError))) {
		c.transferred.Store(term)
	}
	return err
}
