package raftnode

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/raftnet"
)

// configTimeout bounds the wait for an earlier membership change to be committed.
const configTimeout = 5 * time.Second

// Member is a member of the Raft group, as known to this node.
type Member struct {
	ID, RaftAddr string
	// Voter is false for a member that receives the log but does not count toward the quorum.
	Voter bool
	// Silent is how long the member has failed to answer this leader's heartbeats, or 0 if it
	// answers.
	Silent time.Duration
}

// Members returns the members in the order in which they joined.
func (c *calls) Members() []Member {
	var out []Member
	for _, s := range c.servers() {
		out = append(out, Member{ID: string(s.ID), RaftAddr: string(s.Address), Voter: s.Suffrage == raft.Voter, Silent: c.contact.Since(s.ID)})
	}
	return out
}

func (c *calls) servers() []raft.Server {
	if c.raft == nil {
		return nil
	}
	f := c.raft.GetConfiguration()
	if f.Error() != nil {
		return nil
	}
	return f.Configuration().Servers
}

// LeastRequestsMax returns the smallest capacity for request IDs among the other members and own.
// It also reports whether every member has stated one.
func (g *Group) LeastRequestsMax(own uint64) (least uint64, allKnown bool) {
	least, allKnown = own, true
	for _, s := range g.servers() {
		if s.ID == raft.ServerID(g.cfg.ID) {
			continue
		}
		stated, _ := g.host.requestsMax.Load(s.ID)
		if capacity, _ := stated.(uint64); capacity != 0 {
			least = min(least, capacity)
		} else {
			allKnown = false
		}
	}
	return least, allKnown
}

// NodeAt returns the ID of the member with the given Raft address, or "".
func (c *calls) NodeAt(addr string) string {
	for _, s := range c.servers() {
		if string(s.Address) == addr {
			return string(s.ID)
		}
	}
	return ""
}

// AddMember adds a member, changes a member's address, or promotes a member to voter.
func (c *calls) AddMember(ctx context.Context, m Member) error {
	id, addr := raft.ServerID(m.ID), raft.ServerAddress(m.RaftAddr)
	return c.change(ctx, func() raft.IndexFuture {
		if m.Voter {
			return c.raft.AddVoter(id, addr, 0, configTimeout)
		}
		return c.raft.AddNonvoter(id, addr, 0, configTimeout)
	})
}

// RemoveMember removes a node from the Raft configuration.
func (c *calls) RemoveMember(ctx context.Context, id string) error {
	return c.change(ctx, func() raft.IndexFuture { return c.raft.RemoveServer(raft.ServerID(id), 0, configTimeout) })
}

func (c *calls) change(ctx context.Context, f func() raft.IndexFuture) error {
	return c.await(ctx, func() error {
		if err := f().Error(); err != nil {
			return proposalError(err)
		}
		return nil
	})
}

// GenerationOf returns a token for the newest version of a member's data directory that this node
// has seen.
func (g *Group) GenerationOf(id string) string {
	seen := g.st.Identity.Identity().Seen[id]
	return fmt.Sprint(seen.Number, " ", seen.ID)
}

// HasGeneration reports whether this node has caught up, and still has the version of its data that
// a peer saw earlier. The token identifies that version.
func (g *Group) HasGeneration(token string) bool {
	var seen disk.Mark
	_, _ = fmt.Sscan(token, &seen.Number, &seen.ID)
	return !g.Joining() && g.st.Identity.Identity().Marks.Remember(seen)
}

// ReachedAt returns the Raft address at which a member last answered, or "".
func (g *Group) ReachedAt(id string) string {
	if tr, ok := g.introducer.(*raftnet.Transport); ok {
		return tr.ReachedAt(id)
	}
	return ""
}
