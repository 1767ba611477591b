package raftnode

import "github.com/hashicorp/raft"

// CaughtUp reports whether this follower has applied every command that was committed
// when it first heard from a leader after its start.
func (g *Group) CaughtUp() bool {
	committed := g.newcomer.FirstCommit.Load()
	if committed == 0 || g.raft.AppliedIndex() < committed {
		return false
	}
	// Raft counts an entry as applied once it is queued, and the state counts only commands.
	applied, _ := g.fsm.progress()
	for i := committed; i > applied; i-- {
		var entry raft.Log
		if g.logs.GetLog(i, &entry) != nil {
			break // It is part of a snapshot.
		}
		if entry.Type == raft.LogCommand {
			return false
		}
	}
	return true
}
