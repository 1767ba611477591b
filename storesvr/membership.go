package storesvr

import (
	"context"

	"go.uber.org/zap"
)

// Membership reports whether this node is in the Raft configuration that it knows,
// and whether its vote counts.
func (n *Node) Membership() (listed, votes bool) {
	for _, m := range n.group.Members() {
		if m.ID == n.cfg.ID {
			return true, m.Voter && !n.group.Joining() && n.group.Err() == nil
		}
	}
	return false, false
}

// Standing is what a store's own directory says about its membership.
type Standing struct {
	// BootstrapID is empty on a directory without data.
	BootstrapID string
	Term        uint64
	// AlwaysAlone: it has data, is its Set's only member, and has never met another.
	AlwaysAlone bool
}

// Standing returns the store's current standing.
func (n *Node) Standing() Standing {
	id := n.st.Identity.Identity()
	return Standing{
		BootstrapID: id.Founding, Term: n.group.Status().Term,
		AlwaysAlone: id.Founding != "" && len(id.Seen) == 0 && len(n.group.Members()) == 1,
	}
}

// HasGeneration reports whether the store has the latest data of the member whose generation token is given.
func (n *Node) HasGeneration(token string) bool { return n.group.HasGeneration(token) }

// updateRaftAddress is the leader's duty after its own address has changed. Otherwise
// stores that join later would call it at the old one.
func (n *Node) updateRaftAddress(ctx context.Context, log *zap.Logger) {
	for _, m := range n.group.Members() {
		if m.ID != n.cfg.ID || m.RaftAddr == n.cfg.RaftAddr {
			continue
		}
		m.RaftAddr = n.cfg.RaftAddr
		if err := n.group.AddMember(ctx, m); err != nil && ctx.Err() == nil {
			log.Warn("could not record this store's new Raft address", zap.Error(err))
		}
	}
}
