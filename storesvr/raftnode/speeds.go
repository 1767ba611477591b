package raftnode

import (
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/seqsvr/seqsvr/storesvr/raftnode/logwriter"
)

// Speeds is what a node has measured of its disk and its network.
type Speeds struct {
	Disk logwriter.DiskState
	// Writes has the duration of each write to the Raft log.
	Writes prometheus.Collector
	// RoundTrips has the time of a heartbeat to each follower. It is empty unless this node leads.
	RoundTrips map[string]time.Duration
	// RoundTrip is the longest of them. On a follower, it is a lower bound of the one to its leader.
	RoundTrip time.Duration
	// Outpaced is set on a leader whose followers have been much faster for some seconds.
	Outpaced bool
	// Overlapping is set on a leader that may have two commits in flight.
	Overlapping bool
	// Elections counts those in which this node has voted, for itself or for another.
	Elections uint64
}

// Speeds returns the current measurements. It does not wait for the disk.
func (g *Group) Speeds() Speeds {
	disk := g.writer.Disk
	s := Speeds{Disk: disk.State(), Writes: disk.Seconds, Elections: g.votes.Load()}
	if !g.IsLeader() {
		longestPause := g.cfg.Timeout / 5 // between two of Raft's heartbeats
		s.RoundTrip = max(0, g.transport.HeartbeatGap()-longestPause)
		return s
	}
	members := g.servers()
	s.Outpaced = g.writer.Followers.AreFaster(g.raft.CurrentTerm(), members)
	s.Overlapping = g.writer.Overlap.InEffect(g.raft.CurrentTerm())
	s.RoundTrips = map[string]time.Duration{}
	for _, m := range members {
		if roundTrip := g.writer.Followers.RoundTrip(m.ID); roundTrip > 0 {
			s.RoundTrips[string(m.ID)] = roundTrip
			s.RoundTrip = max(s.RoundTrip, roundTrip)
		}
	}
	return s
}

// MayOverlap reports whether the leader should begin its next commit before the previous one has ended.
func (g *Group) MayOverlap() bool {
	return g.writer.Overlap.Decide(g.raft.CurrentTerm(), func() (answering []raft.ServerID, voters int) {
		for _, m := range g.Members() {
			if m.Voter {
				voters++
			}
		}
		return g.answeringVoters(), voters
	})
}
