package raftnode

import (
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"
)

const (
	// applyQueueBytes bounds the committed entries that a follower holds for its
	// state machine. Raft alone would queue 128 requests of MaxAppendEntries each.
	applyQueueBytes = 8 << 20
	applyQueuePoll  = 2 * time.Millisecond
	// snapshotKeysPerEntry keeps the cost of snapshots per log entry constant as the state grows.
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

// overloaded reports whether a follower's apply queue exceeds applyQueueBytes, estimated from the
// size of the entry being applied. It returns false once the leader has gone silent, because a
// blocked follower cannot vote.
func (g *Group) overloaded() bool {
	l := g.fsm.applying.Load()
	if l == nil || !g.logs.Running.Load() || g.raft.State() != raft.Follower {
		return false
	}
	queued := max(g.raft.AppliedIndex(), l.Index) - l.Index
	return queued*uint64(len(l.Data)) > applyQueueBytes && time.Since(g.raft.LastContact()) < g.cfg.Timeout
}

// spaceSnapshots postpones the next snapshot in proportion to the size of the last.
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
