package raftnode

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/internal/notify"
)

// An election waits for the candidate's disk and then for a voter's. With a fixed timeout, slow disks
// would make every round fail, although they could commit. So a round lasts the configured timeout
// plus two of this node's writes. The other nodes' disks may be slower still, so that time doubles
// with each round after the second; the first may have been a split vote.
//
// Only rounds with votes count. A node that finds no majority in its pre-votes keeps the short timeout,
// and so elects promptly when its peers return. The timeout after which a follower gives up on a
// working leader never changes.

const (
	// doublingsMax limits how often the timeout doubles.
	doublingsMax = 4
	// quietRounds is after how many rounds without a vote the count starts again.
	quietRounds = 4
	// adaptEvery is how often the timeout follows the disk's speed between elections.
	adaptEvery = time.Second
)

func (g *Group) noteVote() {
	g.votes.Add(1)
	notify.Ring(g.voted)
}

func (c *calls) electionTimeout() time.Duration { return c.raft.ReloadableConfig().ElectionTimeout }

// adaptTimeouts sets Raft's timeouts until the node stops.
func (g *Group) adaptTimeouts() {
	// votes counts this node's votes since it last had a leader.
	var votes int
	var lastVote time.Time
	timer := time.NewTimer(adaptEvery)
	defer timer.Stop()
	for {
		select {
		case <-g.voted:
			votes, lastVote = votes+1, time.Now()
		case <-timer.C:
			if g.hasLeader() || time.Since(lastVote) > quietRounds*g.electionTimeout() {
				votes = 0
			}
		case <-g.leaving:
			return
		}
		// Raft reads the timeout when a round begins, so this one applies to the round after the vote.
		round := (g.cfg.Timeout + 2*g.writer.Disk().State().Typical) << min(max(votes-1, 0), doublingsMax)
		follower, next := g.cfg.Timeout, adaptEvery
		if votes > 0 {
			// A voter must leave the candidate as long, or it would start the next round itself. The
			// winner's heartbeats follow that timeout too, so it is restored quickly.
			follower, next = round, g.cfg.Timeout/10
		}
		g.reconfigure(func(c *raft.ReloadableConfig) { c.ElectionTimeout, c.HeartbeatTimeout = round, follower })
		timer.Reset(next)
	}
}

func (g *Group) hasLeader() bool {
	_, leader := g.raft.LeaderWithID()
	return g.IsLeader() || leader != "" && time.Since(g.raft.LastContact()) < g.cfg.Timeout
}
