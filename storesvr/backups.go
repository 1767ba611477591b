package storesvr

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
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
	if n.leader.Leading() != nil {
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
// disk reserve. Old backups are then deleted.
func (n *Node) checkRoomForBackup(bytes uint64) error {
	free, reserve := n.moves.Disk()
	if free == 0 || free >= reserve+bytes || !n.cfg.backupsShareDisk(n.st.Free) {
		return nil
	}
	return fmt.Errorf("the backup was skipped, because the store's disk has %d MB free and keeps %d MB in reserve: "+
		"free some space, or set backup_dir to another disk", free>>20, reserve>>20)
}

// sameFreeSpace is how much a disk's free space may rise and fall again between two readings.
const sameFreeSpace = 1 << 20

// backupsShareDisk reports whether the backups take their space from the store's disk. It compares free space
// instead of devices, because subvolumes and datasets share theirs. The store keeps writing, so its free space is
// read before and after that of the backups.
func (c *Config) backupsShareDisk(storeFree func() (uint64, error)) bool {
	before, beforeErr := storeFree()
	there, thereErr := format.Free(c.BackupDir)
	after, afterErr := storeFree()
	return errors.Join(beforeErr, thereErr, afterErr) == nil &&
		min(before, after) <= there+sameFreeSpace && there <= max(before, after)+sameFreeSpace
}

func (c *Config) newKeeper(checkRoom func(uint64) error, from backup.Replica) *backup.Keeper {
	return backup.NewKeeper(backup.KeeperConfig{
		Dir: c.BackupDir, Every: c.BackupEvery, Keep: c.BackupKeep, Set: c.Set, Node: c.ID, Logger: c.Logger, CheckRoom: checkRoom,
	}, from)
}

// DeleteOldestBackup frees space for a store that cannot start because the disk of dir is full. The newest
// backup stays, as do backups on another disk.
func (c *Config) DeleteOldestBackup(dir string) {
	if c.backupsShareDisk(func() (uint64, error) { return format.Free(dir) }) {
		c.newKeeper(nil, nil).GiveWay()
	}
}

// runBackups writes and uploads backups until the node stops. A file system that hangs cannot be interrupted, so a
// stop waits for that work only until quiesceMax has passed.
func (n *Node) runBackups() {
	var work sync.WaitGroup
	if n.uploads != nil {
		work.Go(func() { n.uploads.Run(n.ctx, n.ownData) })
	}
	work.Go(func() {
		n.backups.Load()
		// There is nothing to back up before the Set is bootstrapped.
		if n.backups.Every() > 0 && n.WaitReady(n.ctx) == nil {
			n.backups.Run(n.ctx)
		}
	})
	ended := make(chan struct{})
	go func() {
		work.Wait()
		close(ended)
	}()
	<-n.ctx.Done()
	select {
	case <-ended:
	case <-time.After(quiesceMax):
		n.log.Warn("the store stops without waiting for backup_dir", zap.String("dir", n.cfg.BackupDir))
	}
}

// newerBackup implements leader.Config.NewerBackup. Only the first leader after a stop of all stores must know
// the answer.
func (n *Node) newerBackup() (reason, whyUnknown string) {
	verified := n.group.Verified()
	if !verified && !n.backups.Loaded() {
		return "", fmt.Sprintf("all stores have restarted, so the Set serves only once %s has shown that their data is current: "+
			"make that directory answer or, if no disk was rolled back, start the stores with another backup_dir", n.cfg.BackupDir)
	}
	var path string
	_ = n.group.Read(func(st *state.State) { path = n.backups.NewerThan(st) }) // A failed state machine ends the term.
	if path != "" {
		return status.NewerBackup(n.cfg.ID, filepath.Base(path)), ""
	}
	if verified || n.uploads == nil {
		return "", ""
	}
	if whyUnknown = n.uploads.Unlisted(); whyUnknown != "" {
		return "", whyUnknown
	}
	if name := n.uploads.NewerThan(n.ownData(), n.ownData); name != "" {
		return status.NewerBackup("the backup_url of "+n.cfg.ID, name), ""
	}
	return "", ""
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
