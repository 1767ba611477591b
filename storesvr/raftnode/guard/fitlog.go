package guard

import (
	"errors"

	"github.com/hashicorp/raft"
)

type tail int

const (
	// dropTail deletes the log entries that conflict with a snapshot. It is used before Raft
	// starts.
	dropTail tail = iota
	// keepTail leaves log entries in place even if they conflict with a snapshot. It is used while
	// Raft runs, because Raft expects those entries to exist until the leader overwrites them.
	keepTail
)

// Fit makes the log consistent with an installed snapshot. Raft itself would delete or keep entries
// without checking their terms.
func (g *Log) Fit(snap *raft.SnapshotMeta) error {
	g.deleting.Lock()
	defer g.deleting.Unlock()
	return g.change(func() error { return fitLog(g.LogStore, snap, keepTail) })
}

// fitLog ensures that the log contains the snapshot's last entry, with index S and term T:
//
//   - If the log already has that entry, nothing changes (§7 of the Raft paper). Later entries may
//     have been committed with this node's acknowledgment.
//   - If the log ends before S, all entries are deleted. Some may be uncommitted, and this node
//     would replicate them if it became leader.
//   - If only the entry at S is missing, the later entries are kept. They were stored after the
//     snapshot.
//   - If the entry at S has another term, it and all later entries came from a deposed leader and
//     were never committed.
//
// A missing entry at S is replaced by a placeholder. As the first entry in the log, it has no
// predecessor and so is never replicated.
//
// Keeping conflicting entries (keepTail) cannot change the result of an election. Their terms are
// older than the term in which S was committed, since every leader from then on has S. The majority
// that committed S therefore has newer logs than this node. It votes neither for this node nor for
// any candidate that lacks S. This node in turn votes for any candidate that can win.
//
// A crash in this function is safe, because it runs again at the next start.
func fitLog(log raft.LogStore, snap *raft.SnapshotMeta, t tail) error {
	first, err := log.FirstIndex()
	if err != nil {
		return err
	}
	last, err := log.LastIndex()
	if err != nil {
		return err
	}
	keepFrom := snap.Index
	switch {
	case last == 0 || first == snap.Index+1:
		return log.StoreLog(placeholderEntry(snap))
	case first > snap.Index:
		return nil
	case last >= snap.Index:
		var l raft.Log
		switch err := log.GetLog(snap.Index, &l); {
		case errors.Is(err, raft.ErrLogNotFound):
		case err != nil:
			return err
		case l.Term == snap.Term:
			return nil
		case t == dropTail:
			keepFrom = last + 1
		}
	}
	if to := min(last, keepFrom-1); first <= to {
		if err := log.DeleteRange(first, to); err != nil {
			return err
		}
	}
	return log.StoreLog(placeholderEntry(snap))
}

// placeholderEntry builds a log entry with the index and term of a snapshot's last entry. It is a
// no-op unless the original was a membership change. That change is reproduced in full, because a
// leader may have to send the initial membership to a follower.
func placeholderEntry(snap *raft.SnapshotMeta) *raft.Log {
	l := &raft.Log{Index: snap.Index, Term: snap.Term, Type: raft.LogNoop}
	if snap.ConfigurationIndex == snap.Index {
		l.Type, l.Data = raft.LogConfiguration, raft.EncodeConfiguration(snap.Configuration)
	}
	return l
}

// DropReplaced deletes the log entries that the newest snapshot supersedes. It runs before Raft
// starts, in case the process died while installing that snapshot.
func DropReplaced(log raft.LogStore, snap *raft.SnapshotMeta) error {
	return fitLog(log, snap, dropTail)
}
