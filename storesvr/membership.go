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
