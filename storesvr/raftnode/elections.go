package raftnode

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/storesvr/raftnode/raftnet"
)

// An election waits for the candidate's disk and then for a voter's. With a fixed timeout, slow disks
// would make every round fail, although they could commit. So a round lasts the configured timeout
// plus two writes. A write is taken to last as long as this node's usually do, or as the slowest vote
// since it last had a leader. A round that fails because of a slow disk thus measures that disk for
// the next one.
//
// No rival starts a round meanwhile, because a node refuses pre-votes while it writes a vote (see
// logwriter.Transport). The timeout after which a follower gives up on its leader never changes.

const (
	// quietRounds is after how many rounds without a vote the slowest one is forgotten. A node that
	// finds no majority then has the short timeout again, and elects promptly when its peers return.
	quietRounds = 4
	// adaptEvery is how often the timeout follows the disk's speed between elections.
	adaptEvery = time.Second
)

// voteTimes describes the votes that this node has written or asked for since it last had a leader.
type voteTimes struct {
	mu      sync.Mutex
	slowest time.Duration
	lastAt  time.Time
}

func (c *calls) electionTimeout() time.Duration { return c.raft.ReloadableConfig().ElectionTimeout }

// noteVoteTime lengthens the timeout before it returns, because Raft may begin the next round at once.
func (g *Group) noteVoteTime(took time.Duration) {
	if !g.logs.Running.Load() || g.hasLeader() {
		return
	}
	v := &g.voteTimes
	v.mu.Lock()
	defer v.mu.Unlock()
	// No candidate waits longer for an answer than the transport does.
	v.slowest, v.lastAt = max(v.slowest, min(took, raftnet.IOTimeout)), time.Now()
	g.setElectionTimeout(v.slowest)
}

// adaptElectionTimeout follows the disk's speed and forgets old votes, until the node stops.
func (g *Group) adaptElectionTimeout() {
	v := &g.voteTimes
	for g.pause(adaptEvery) {
		v.mu.Lock()
		if g.hasLeader() || time.Since(v.lastAt) > quietRounds*g.electionTimeout() {
			v.slowest = 0
		}
		g.setElectionTimeout(v.slowest)
		v.mu.Unlock()
	}
}

func (g *Group) setElectionTimeout(slowestVote time.Duration) {
	write := max(g.writer.Disk().State().Typical, slowestVote)
	g.reconfigure(func(c *raft.ReloadableConfig) { c.ElectionTimeout = g.cfg.Timeout + 2*write })
}

func (g *Group) hasLeader() bool {
	_, leader := g.raft.LeaderWithID()
	return g.IsLeader() || leader != "" && time.Since(g.raft.LastContact()) < g.cfg.Timeout
}
