package raftnode

import (
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/internal/admission"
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
	return max(f.snapshotKeys.Load(), uint64(max(0, f.keys.LiveBytes()))/fileBytesPerName)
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

const (
	// snapshotBurst is how long a snapshot is written without a pause.
	snapshotBurst = 2 * time.Millisecond
	// pacedFor is how long the pauses go on after a commit. In an overload, commits are large and far apart.
	// It also ends the pauses when commits wait for the snapshot, as they do if bbolt must remap its file.
	pacedFor = time.Second
)

// snapshotIsUrgent reports whether a snapshot must keep its pace although the CPU is short. A late backup
// could be too old to restore safely, and the log must not outgrow its limit a second time.
func (g *Group) snapshotIsUrgent() bool {
	return g.backups.Load() > 0 || g.fsm.logSize.snapshotIsDue(&g.cfg, g.fsm.estimateKeys())
}

// pacedWriter leaves the processor and the disk to commits, while there are any.
type pacedWriter struct {
	io.Writer
	group *Group
	// sleep returns false if the node is leaving.
	sleep func(time.Duration) bool
	pacer admission.Pacer
	// since is the end of the last pause.
	since time.Time
}

func (g *Group) paceSnapshot(w io.Writer) io.Writer {
	return &pacedWriter{Writer: w, group: g, sleep: g.pause, since: time.Now()}
}

func (w *pacedWriter) Write(p []byte) (int, error) {
	if worked := time.Since(w.since); worked > snapshotBurst {
		w.pauseAfter(worked)
		w.since = time.Now()
	}
	return w.Writer.Write(p)
}

func (w *pacedWriter) pauseAfter(worked time.Duration) {
	pause := w.pacer.Worked(worked)
	log := &w.group.fsm.logSize
	if w.group.snapshotIsUrgent() {
		if log.grewWithin(pause + worked) { // about since the previous pause began
			w.sleep(pause)
		}
		return
	}
	for pause > 0 && log.grewWithin(pacedFor) {
		began := time.Now()
		if !w.sleep(pause) || w.group.snapshotIsUrgent() {
			return
		}
		now := admission.AfterRunQueue()
		pause = w.pacer.Paused(now, pause, now.Sub(began))
	}
}
