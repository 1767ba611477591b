package guard

import (
	"errors"
	"io"

	"github.com/hashicorp/raft"
)

var errDeposed = errors.New("this node is no longer the leader of the request's term")

// deposed returns an error if this node is no longer the leader of the given term. Raft's
// replication goroutines can keep sending for seconds after their leader steps down. A normal
// follower rejects such requests by their term, but a wiped node has forgotten the current term and
// would accept them.
func (s *Transport) deposed(term uint64) error {
	if !s.Leads(term) {
		return errDeposed
	}
	return nil
}

// InstallSnapshot sends a snapshot, unless this node has stepped down.
func (s *Transport) InstallSnapshot(id raft.ServerID, to raft.ServerAddress, q *raft.InstallSnapshotRequest, r *raft.InstallSnapshotResponse, data io.Reader) error {
	if err := s.deposed(q.Term); err != nil {
		return err
	}
	return s.Network.InstallSnapshot(id, to, q, r, data)
}
