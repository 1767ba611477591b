package raftnode

import "github.com/hashicorp/raft"

// CaughtUp reports whether this follower has applied all commands up to the first commit index that
// a leader has sent it since it started.
func (g *Group) CaughtUp() bool {
	committed := g.newcomer.FirstCommit.Load()
	if committed == 0 || g.raft.AppliedIndex() < committed {
		return false
	}
	// Raft's applied index includes entries that are only queued, and the state machine's index
	// omits entries that are not commands. The node has caught up if no command lies between the
	// state machine's index and the commit index.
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
