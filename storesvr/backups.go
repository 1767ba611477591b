package storesvr

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/storesvr/internal/backupsource"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
)

const (
	catchUpTimeout = 2 * time.Second
	catchUpPoll    = 20 * time.Millisecond
)

type backupSource struct {
	*raftnode.Group
	node *Node
}

var (
	_ backupsource.Measured = backupSource{}
	_ backupsource.Replica  = backupSource{}
	_ backupsource.Follower = backupSource{}
)

// AwaitCurrent waits until this store has applied everything that the leader had applied at the
// time of the call. A follower must ask the leader for its index, because receiving heartbeats does
// not prove that the follower is up to date.
func (s backupSource) AwaitCurrent(ctx context.Context) error {
	n := s.node
	if err := n.Ready(); err != nil {
		return err
	}
	if s.Joining() {
		return errors.New("it is a recovering non-voter")
	}
	if n.leader.Leading() != nil || n.cfg.DialAdmin == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	target, err := n.admin.LeaderApplied(ctx)
	if err != nil {
		return fmt.Errorf("ask the leader for its progress: %w", err)
	}
	for s.Status().Applied < target {
		if !notify.Pause(ctx, catchUpPoll) {
			return fmt.Errorf("it has applied %d of %d log entries", s.Status().Applied, target)
		}
	}
	return nil
}
