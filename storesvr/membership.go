package storesvr

import (
	"context"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Membership reports whether this node is listed in its own copy of the Raft configuration, and
// whether it may vote.
func (n *Node) Membership() (listed, votes bool) {
	for _, m := range n.group.Members() {
		if m.ID == n.cfg.ID {
			return true, m.Voter && !n.group.Joining() && n.group.Err() == nil
		}
	}
	return false, false
}

// Standing describes a store's membership according to its own data directory.
type Standing struct {
	// BootstrapID is empty on a directory without data.
	BootstrapID string
	Term        uint64
	// AlwaysAlone reports that the Set is bootstrapped and has never had a store other than this
	// one.
	AlwaysAlone bool
}

// Standing returns what this store's data directory records about its membership.
func (n *Node) Standing() Standing {
	id := n.st.Identity.Identity()
	return Standing{
		BootstrapID: id.BootstrapID, Term: n.group.Status().Term, AlwaysAlone: id.BootstrapID != "" && len(id.Seen) == 0 && len(n.group.Members()) == 1,
	}
}

// StopIfSuperseded stops this store for good, and returns the reason, if the reply of another store shows that
// the Set was recovered without this one.
func (n *Node) StopIfSuperseded(other *seqpb.FoundingReply) error {
	return n.group.StopIfSuperseded(other.GetClusterId(), other.GetSet(), other.GetFounding())
}

// HasGeneration reports whether this store's data is at least as recent as when the store issued
// the token. If not, the store has restarted with old data.
func (n *Node) HasGeneration(token string) bool { return n.group.HasGeneration(token) }

// updateRaftAddress runs on the leader and updates its own Raft address in the configuration if it
// has changed. Otherwise, stores that join later would dial the old address.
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
