package raftnode

import (
	"io"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// applyQueueBytes limits the size of the committed entries that a follower has queued but not
	// applied. Without it, Raft would queue up to 128 requests of MaxAppendEntries entries each.
	applyQueueBytes = 8 << 20
	applyQueuePoll  = 2 * time.Millisecond
	// snapshotKeysPerEntry makes snapshots rarer as the state grows. With N keys and request IDs,
	// snapshots are at least N/snapshotKeysPerEntry log entries apart.
	snapshotKeysPerEntry = 256
	// fileBytesPerName is about what a name or a request ID takes in state.db. Uids take less.
	fileBytesPerName = 32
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

// overloaded reports whether this follower has too many unapplied entries, and should pause
// accepting more. It never pauses while the leader is unresponsive, because it may need to vote.
func (g *Group) overloaded() bool {
	l := g.fsm.applying.Load()
	if l == nil || !g.logs.Running.Load() || g.raft.State() != raft.Follower {
		return false
	}
	queued := max(g.raft.AppliedIndex(), l.Index) - l.Index
	return queued*uint64(len(l.Data)) > applyQueueBytes && time.Since(g.raft.LastContact()) < g.cfg.Timeout
}

// estimateKeys returns about how many keys and request IDs the state has. A snapshot counts them. The
// size of the file covers a process that has not taken one, and a state that has grown since.
func (f *fsm) estimateKeys() uint64 {
	keys := f.snapshotKeys.Load()
	if store, ok := f.keys.(fileBackend); ok {
		return max(keys, uint64(max(0, store.LiveBytes()))/fileBytesPerName)
	}
	return keys
}

// spaceSnapshots sets Raft's snapshot threshold for a state of the given size.
func (g *Group) spaceSnapshots(keys uint64) {
	if !g.logs.Running.Load() {
		return
	}
	g.reconfigure(func(c *raft.ReloadableConfig) {
		c.SnapshotThreshold = max(g.cfg.SnapshotThreshold, keys/snapshotKeysPerEntry)
	})
}

// snapshotBurst is how long a snapshot is written without a pause.
const snapshotBurst = 2 * time.Millisecond

// pacedWriter leaves the processor and the disk to commits for half of the time, while there are any.
type pacedWriter struct {
	io.Writer
	fsm *fsm
	// since is the end of the last pause, and applied the applied index at its start.
	since   time.Time
	applied uint64
}

func (w *pacedWriter) Write(p []byte) (int, error) {
	if worked := time.Since(w.since); worked > snapshotBurst {
		if applied := w.fsm.appliedIndex(); applied != w.applied {
			w.applied = applied
			<-time.After(min(worked, 10*snapshotBurst))
		}
		w.since = time.Now()
	}
	return w.Writer.Write(p)
}
