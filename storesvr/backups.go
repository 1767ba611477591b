package storesvr

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/backup/offsite"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

const (
	catchUpTimeout = 2 * time.Second
	catchUpPoll    = 20 * time.Millisecond
	rollbackPoll   = 250 * time.Millisecond
)

type backupSource struct {
	*raftnode.Group
	node *Node
}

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

// ownData describes this store's data to the uploader.
func (n *Node) ownData() (d offsite.Data) {
	_ = n.group.Read(func(st *state.State) { d = offsite.DataOf(&st.Meta, st.Applied) })
	return d
}

// checkRoomForBackup returns an error if that many more bytes of a backup would come out of the store's
// disk reserve. It compares free space instead of devices, because subvolumes and datasets share theirs: a
// backup directory that has more room than the store is on another disk.
func (n *Node) checkRoomForBackup(bytes uint64) error {
	free, reserve := n.moves.Disk()
	if free == 0 || free >= reserve+bytes {
		return nil
	}
	if there, err := format.Free(n.cfg.BackupDir); err == nil && there >= reserve+bytes {
		return nil
	}
	return fmt.Errorf("the backup was skipped, because the store's disk has %d MB free and keeps %d MB in reserve: "+
		"free some space, or set backup_dir to another disk", free>>20, reserve>>20)
}

// sameFreeSpace is how much the store may write between two readings of the free space of one disk.
const sameFreeSpace = 1 << 20

// newKeeper returns the keeper of a store's backups. As in checkRoomForBackup, equal free space shows that they
// share a disk with the store.
func (c *Config) newKeeper(storeFree func() (uint64, error), checkRoom func(uint64) error, from backup.Replica) *backup.Keeper {
	return backup.NewKeeper(backup.KeeperConfig{
		Dir: c.BackupDir, Every: c.BackupEvery, Keep: c.BackupKeep, Set: c.Set, Node: c.ID, Logger: c.Logger, CheckRoom: checkRoom,
		SharesDisk: func() bool {
			if storeFree == nil {
				return false
			}
			here, hereErr := storeFree()
			there, thereErr := format.Free(c.BackupDir)
			return hereErr == nil && thereErr == nil && max(here, there)-min(here, there) <= sameFreeSpace
		},
	}, from)
}

// DeleteOldestBackup frees space for a store that cannot start because the disk of dir is full. The newest
// backup stays, as do backups on another disk.
func (c *Config) DeleteOldestBackup(dir string) {
	c.newKeeper(func() (uint64, error) { return format.Free(dir) }, nil, nil).GiveWay()
}

// newerUpload implements leader.Config.NewerUpload.
func (n *Node) newerUpload() (name, whyUnknown string) {
	if n.uploads == nil || n.group.Verified() {
		return "", ""
	}
	if whyUnknown = n.uploads.Unlisted(); whyUnknown != "" {
		return "", whyUnknown
	}
	return n.uploads.NewerThan(n.ownData(), n.ownData), ""
}

// closeIfBehindBucket closes the Set when the bucket has a newer backup. It covers a leader that has
// not waited for the bucket, and the older backups of a folder that takes several rounds to read.
func (n *Node) closeIfBehindBucket(ctx context.Context, log *zap.Logger) {
	if n.uploads == nil {
		return
	}
	elected := n.ownData()
	confirmed := func() offsite.Data {
		if n.leader.Linearizable(ctx) != nil {
			return offsite.Data{}
		}
		return n.ownData()
	}
	for pause := time.Duration(0); notify.Pause(ctx, pause); pause = rollbackPoll {
		// The first comparison needs no quorum, but lagging data can mislead it. The second one decides.
		if n.uploads.NewerThan(elected, n.ownData) == "" {
			continue
		}
		if name := n.uploads.NewerThan(elected, confirmed); name != "" {
			reason := status.NewerBackup("the backup_url of "+n.cfg.ID, name)
			_, err := n.leader.Decree(ctx, state.Close{Reason: reason})
			log.Error("closing the set", zap.String("reason", reason), zap.Error(err))
		}
	}
}
