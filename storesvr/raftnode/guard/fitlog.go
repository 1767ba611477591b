package guard

import (
	"errors"

	"github.com/hashicorp/raft"
)

// tail selects what fitLog does with the log entries that follow a snapshot, if the log conflicts
// with that snapshot.
type tail int

const (
	// dropTail deletes the conflicting entries. It is used before Raft starts.
	dropTail tail = iota
	// keepTail keeps the conflicting entries. It is used while Raft is running, because Raft caches
	// the position of the last entry and expects the entries before it to exist. Raft truncates
	// them itself when the leader sends a replacement.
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
//   - If the log already has that entry, nothing changes (§7 of the Raft paper), because later
//     entries may have been committed with this node's acknowledgment.
//   - If the log ends before S, all entries are deleted. Some may never have been committed, and
//     this node would replicate them if it became leader.
//   - If only the entry at S is missing, the later entries were stored after a snapshot and are
//     kept.
//   - If the entry at S has another term, it and all later entries came from a deposed leader and
//     were never committed.
//
// If the entry was not in the log, a placeholder is stored at S. It is never replicated, because a
// leader sends only entries whose predecessor it has, and the placeholder is the first entry.
//
// With keepTail, the conflicting tail still determines this node's last index and term, (L, U), in
// elections. That cannot change an outcome. Let c be the term in which S was committed. Every
// leader of term c or later has S with term T, and so would this log if it came from such a leader;
// hence U < c. The majority that committed S did not include this node, which had another entry
// there, and all their logs have ended in term c or later ever since. So this node cannot be
// elected, it grants its vote to any candidate that can be, and that majority rejects any candidate
// that lacks S, however this node votes.
//
// The next start repairs a crash between two steps, because the snapshot is already stored and
// fitLog runs again.
func fitLog(log raft.LogStore, snap *raft.SnapshotMeta, t tail) error {
	first, err := log.FirstIndex()
	if err != nil {
		return err
	}
	last, err := log.LastIndex()
	if err != nil {
		return err
	}
	keepFrom := snap.Index // entries before this index are deleted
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

// placeholderEntry returns a log entry that stands in for the last entry covered by a snapshot. A
// membership change is reconstructed exactly, because the first log entry is one, and it is the
// only placeholder that a leader could replicate.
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
