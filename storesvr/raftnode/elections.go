package raftnode

import (
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/storesvr/raftnode/raftnet"
)

// An election waits for the candidate's disk and then for a voter's. With a fixed timeout, slow disks
// would make every round fail, although they could commit. So a round lasts the configured timeout
// plus two writes. A write is taken to last as long as this node's usually do, or as the slowest vote
// since it last had a leader. A round that fails because of a slow disk thus measures that disk for
// the next one. One long write may have been a stall that is over, so it counts only in part.
//
// No rival starts a round meanwhile, because a node refuses pre-votes while it writes a vote (see
// logwriter.Transport). The timeout after which a follower gives up on its leader never changes.

const (
	// quietRounds is after how many rounds without a vote the slowest one is forgotten. A node that
	// finds no majority then has the short timeout again, and elects promptly when its peers return.
	quietRounds = 4
	// adaptEvery is how often the timeout follows the disk's speed between elections.
	adaptEvery = time.Second
	// usualWriteMax limits the time that a node's usual write counts for. firstVoteMax does so for a vote,
	// and each further vote may double it.
	usualWriteMax = 500 * time.Millisecond
	firstVoteMax  = time.Second
	// transferRoundTrips covers a successor that catches up, and a request to it on a new TLS connection.
	transferRoundTrips = 8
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
	v.slowest, v.lastAt = max(v.slowest, min(took, max(firstVoteMax, 2*v.slowest), raftnet.IOTimeout)), time.Now()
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
	speeds := g.Speeds()
	timeout := g.cfg.Timeout + 2*max(min(speeds.Disk.Typical, usualWriteMax), slowestVote)
	if g.IsLeader() { // Here the setting limits a transfer of the leadership.
		timeout = g.cfg.Timeout + 2*min(speeds.Disk.Typical, raftnet.IOTimeout) + transferRoundTrips*speeds.RoundTrip
	}
	old := g.electionTimeout()
	g.reconfigure(func(c *raft.ReloadableConfig) { c.ElectionTimeout = timeout })
	// Waking restarts a candidate's timer, so it pays only if the round becomes much shorter.
	if timeout < old/2 && g.raft.State() == raft.Candidate {
		g.wakeRaft()
	}
}

// watchLeader makes a follower notice the loss of its leader soon after the timeout. Raft itself looks
// only every one to two timeouts, and so takes up to three. An election needs a majority to have
// noticed, because the others refuse pre-votes.
func (g *Group) watchLeader() {
	for {
		// The random part keeps two followers from standing at once, and splitting the vote.
		patience := g.cfg.Timeout + rand.N(g.cfg.Timeout/2+4*g.Speeds().RoundTrip)
		contact := g.raft.LastContact()
		if !g.pause(patience - time.Since(contact)) {
			return
		}
		if !g.raft.LastContact().Equal(contact) {
			continue
		}
		if g.raft.State() == raft.Follower && !contact.IsZero() {
			g.wakeRaft()
		}
		if !g.pause(g.cfg.Timeout) {
			return
		}
	}
}

// wakeRaft makes a follower check its last contact, and a candidate read its timeout again. Raft does
// both when its heartbeat timeout falls.
func (g *Group) wakeRaft() {
	g.reconfiguring.Lock()
	defer g.reconfiguring.Unlock()
	current := g.raft.ReloadableConfig()
	longer := current
	longer.HeartbeatTimeout++
	longer.ElectionTimeout++
	if err := errors.Join(g.raft.ReloadConfig(longer), g.raft.ReloadConfig(current)); err != nil {
		g.log.Warn("raft's timers were not restarted", zap.Error(err))
	}
}

func (g *Group) hasLeader() bool {
	_, leader := g.raft.LeaderWithID()
	return g.IsLeader() || leader != "" && time.Since(g.raft.LastContact()) < g.cfg.Timeout
}
