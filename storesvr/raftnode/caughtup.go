package raftnode

import "github.com/hashicorp/raft"

// CaughtUp reports whether this follower has finished catching up after its start. That is the case
// once it has applied the log up to the first commit index that it received from a leader.
func (g *Group) CaughtUp() bool {
	committed := g.newcomer.FirstCommit.Load()
	if committed == 0 || g.raft.AppliedIndex() < committed {
		return false
	}
	// Raft reports an entry as applied as soon as it is queued. Check that the state machine has
	// really applied every committed command.
	applied, _ := g.fsm.progress()
	for i := committed; i > applied; i-- {
		var entry raft.Log
		if g.logs.GetLog(i, &entry) != nil {
			break // The entry has been compacted into a snapshot.
		}
		if entry.Type == raft.LogCommand {
			return false
		}
	}
	return true
}
