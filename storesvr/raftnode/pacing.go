package raftnode

import (
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"
)

const (
	// applyQueueBytes limits the size of the committed entries that a follower has queued but not
	// applied. Without it, Raft would queue up to 128 requests of MaxAppendEntries entries each.
	applyQueueBytes = 8 << 20
	applyQueuePoll  = 2 * time.Millisecond
	// snapshotKeysPerEntry delays the next snapshot by one log entry for every this many keys, so
	// that the snapshot cost per entry stays constant as the state grows.
	snapshotKeysPerEntry = 256
)

// pacedLog makes a follower accept entries no faster than it applies them.
type pacedLog struct {
	raft.LogStore
	group *Group
}

func (p pacedLog) StoreLogs(logs []*raft.Log) error {
	for p.group.overloaded() {
		if !p.group.pause(applyQueuePoll) {
			break
		}
	}
	return p.LogStore.StoreLogs(logs)
}

// overloaded reports whether this follower should pause accepting entries, because its unapplied
// entries exceed about applyQueueBytes. It returns false if the leader has stopped responding,
// because a paused follower could not vote in the election.
func (g *Group) overloaded() bool {
	l := g.fsm.applying.Load()
	if l == nil || !g.logs.Running.Load() || g.raft.State() != raft.Follower {
		return false
	}
	queued := max(g.raft.AppliedIndex(), l.Index) - l.Index
	return queued*uint64(len(l.Data)) > applyQueueBytes && time.Since(g.raft.LastContact()) < g.cfg.Timeout
}

// spaceSnapshots sets the number of log entries until the next snapshot in proportion to the number
// of keys in the last one.
func (g *Group) spaceSnapshots(keys uint64) {
	if !g.logs.Running.Load() {
		return
	}
	c := g.raft.ReloadableConfig()
	c.SnapshotThreshold = max(g.cfg.SnapshotThreshold, keys/snapshotKeysPerEntry)
	if err := g.raft.ReloadConfig(c); err != nil {
		g.log.Warn("snapshot threshold not changed", zap.Error(err))
	}
}
