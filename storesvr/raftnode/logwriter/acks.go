package logwriter

import (
	"sync"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/internal/notify"
)

// This file confirms that a Raft leader still leads, without any assumption about timing.
//
// Raft's VerifyLeader is not enough. It counts any reply that arrives after the call, even one to a
// request that was sent before it, and the followers may have elected another leader since they
// sent that reply. It also counts non-voters. Acks counts only the replies of voters to requests
// that were sent after the check began.

// IsHeartbeat identifies a heartbeat by the same rule as Raft's own transport.
func IsHeartbeat(q *raft.AppendEntriesRequest) bool {
	return q.PrevLogEntry == 0 && q.PrevLogTerm == 0 && len(q.Entries) == 0 && q.LeaderCommitIndex == 0
}

// Mark is a point in the order in which a leader sends its requests.
type Mark uint64

// Acks records, for each follower, the newest request in which it accepted this node as its leader.
type Acks struct {
	changed *notify.Signal

	mu     sync.Mutex
	last   Mark
	newest map[raft.ServerID]ack
}

type ack struct {
	sent Mark
	term uint64
}

// NewAcks returns an empty record.
func NewAcks() *Acks {
	return &Acks{changed: notify.NewSignal(), newest: map[raft.ServerID]ack{}}
}

// Mark returns a value above all that it returned before.
func (a *Acks) Mark() Mark {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.last++
	return a.last
}

// Changed returns a channel that is closed at the next acknowledgment.
func (a *Acks) Changed() <-chan struct{} { return a.changed.Wait() }

// Record notes that a follower accepted a request of the given term. The mark must have been taken
// before the request was sent.
func (a *Acks) Record(id raft.ServerID, sent Mark, term uint64) {
	a.mu.Lock()
	if sent > a.newest[id].sent {
		a.newest[id] = ack{sent: sent, term: term}
	}
	a.mu.Unlock()
	a.changed.Give()
}

// Confirm reports whether a majority of the voters was still in the given term after the mark was
// taken. If so, no later term had a leader at that moment. The leader itself, self, counts if it is
// a voter.
func (a *Acks) Confirm(since Mark, term uint64, self raft.ServerID, members []raft.Server) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	voters, confirmed := 0, 0
	for _, m := range members {
		if m.Suffrage != raft.Voter {
			continue
		}
		voters++
		reply := a.newest[m.ID]
		if m.ID == self || (reply.sent > since && reply.term == term) {
			confirmed++
		}
	}
	return 2*confirmed > voters
}
