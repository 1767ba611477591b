package raftnode

import "github.com/hashicorp/raft"

// CaughtUp reports whether this follower has applied every command that was committed
// when it first heard from a leader after its start.
func (g *Group) CaughtUp() bool {
	committed := g.newcomer.FirstCommit.Load()
	if committed == 0 || g.raft.AppliedIndex() < committed {
		return false
	}
	// Raft counts an entry as applied as soon as it is queued, while the state's applied index
	// advances only on commands. So check that no command lies between the two.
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
