package raftnode

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/raftnet"
)

// transferTries limits the attempts to transfer leadership. It exceeds the connection pool size,
// because every pooled connection may be dead after a peer restarts.
const transferTries = raftnet.PoolMax + 1

const transferPause = time.Millisecond

var errTransferOnce = errors.New("a leadership transfer already timed out in this term: stop this store to force an election")

// Transfer hands leadership to the most up-to-date peer, so that clients need not wait for an
// election timeout. It retries when it hits a dead connection to a restarted peer.
func (c *calls) Transfer(ctx context.Context) error { return c.TransferTo(ctx, "") }

// TransferTo is like Transfer, but hands leadership to the member with the given ID if that member
// exists.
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

// transfer makes one attempt to transfer leadership. It refuses if an earlier attempt timed out in
// the same term. Because of a bug in hashicorp/raft, the second transfer would hang forever, and
// Raft rejects all proposals while a transfer is in progress.
func (c *calls) transfer(ctx context.Context, start func() raft.Future) error {
	term := c.raft.CurrentTerm()
	if c.transferTimeoutTerm.Load() == term {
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
	// Raft reports a failed transfer slightly before it is ready to accept the next.
	for errors.Is(err, raft.ErrLeadershipTransferInProgress) && notify.Pause(ctx, transferPause) {
		began = time.Now()
		err = try()
	}
	if err != nil && (time.Since(began) >= c.cfg.Timeout || errors.As(err, new(*UnknownOutcomeError))) {
		c.transferTimeoutTerm.Store(term)
	}
	return err
}
