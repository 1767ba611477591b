package raftnode

import "github.com/hashicorp/raft"

// CaughtUp reports whether this follower has applied everything that was committed when it first
// heard from a leader after starting.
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
