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

var (
	errTransferOnce = errors.New("a leadership transfer already timed out in this term: stop this store to force an election")
	errNoSuccessor  = errors.New("no other voter answers")
)

// Transfer hands leadership to the fastest follower, so that clients need not wait for an election
// timeout. It retries when it hits a dead connection to a restarted peer.
func (c *calls) Transfer(ctx context.Context) error { return c.TransferTo(ctx, "") }

// TransferTo is like Transfer, but hands leadership to the member with the given ID if that member
// exists.
func (c *calls) TransferTo(ctx context.Context, id string) (err error) {
	ctx, cancel := context.WithTimeout(ctx, 4*c.electionTimeout())
	defer cancel()
	if id == "" {
		if id, err = c.fastestFollower(ctx); err != nil {
			return err
		}
	}
	start := c.raft.LeadershipTransfer
	for _, s := range c.servers() {
		if string(s.ID) == id {
			start = func() raft.Future { return c.raft.LeadershipTransferToServer(s.ID, s.Address) }
		}
	}
	for range transferTries {
		if err = c.transfer(ctx, start); err == nil || ctx.Err() != nil || c.raft.State() != raft.Leader {
			break
		}
	}
	if err == nil {
		c.awaitSuccessor(ctx)
	}
	return err
}

// fastestFollower returns the voter that stores a new entry first, or "" to leave the choice to Raft.
// It fails as soon as no voter answers, as happens when the whole Set stops.
func (c *calls) fastestFollower(ctx context.Context) (string, error) {
	if only := c.answeringVoters(); len(only) == 1 {
		return string(only[0]), nil
	}
	ctx, cancel := context.WithTimeout(ctx, c.electionTimeout())
	defer cancel()
	// On a quiet Set, a disk may have slowed down or hung since the last entry. The future is ignored:
	// without a majority it lasts until this node steps down, and a stop would have to wait for it.
	newEntry := c.raft.LastIndex() + 1
	c.raft.Barrier(enqueueTimeout)
	// Only a failed heartbeat shows that a follower has stopped.
	notify.Ring(c.wantHeartbeats)
	for c.raft.State() == raft.Leader {
		candidates := c.answeringVoters()
		if len(candidates) == 0 {
			return "", errNoSuccessor
		}
		fastest, acknowledged := c.writer.Followers.Fastest(candidates)
		if acknowledged >= newEntry || !notify.Pause(ctx, transferPause) {
			return string(fastest), nil
		}
	}
	return "", ErrNotLeader
}

func (c *calls) answeringVoters() (ids []raft.ServerID) {
	for _, m := range c.Members() {
		if m.Voter && m.Silent == 0 && m.ID != c.cfg.ID {
			ids = append(ids, raft.ServerID(m.ID))
		}
	}
	return ids
}

// awaitSuccessor waits for one election. Raft reports a transfer as done when the successor asks for
// votes. A node that stopped then would take its vote with it, and leave the election to a slower one.
func (c *calls) awaitSuccessor(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, c.electionTimeout())
	defer cancel()
	for {
		if _, leader := c.raft.LeaderWithID(); leader != "" || !notify.Pause(ctx, transferPause) {
			return
		}
	}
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
