package guard

import (
	"errors"
	"io"

	"github.com/hashicorp/raft"
)

var errDeposed = errors.New("this node is no longer the leader of the request's term")

// deposed returns an error if this node is no longer the leader of the given term.
//
// A replication goroutine that is backing off or retrying can outlive its leader's term by seconds.
// Plain Raft tolerates its late requests, but a recovering non-voter has forgotten the current term
// and relies on hearing only from a current leader.
func (s *Transport) deposed(term uint64) error {
	if s.Leads != nil && !s.Leads(term) {
		return errDeposed
	}
	return nil
}

// InstallSnapshot sends a snapshot, unless this node has stepped down.
func (s *Transport) InstallSnapshot(id raft.ServerID, to raft.ServerAddress, q *raft.InstallSnapshotRequest, r *raft.InstallSnapshotResponse, data io.Reader) error {
	if err := s.deposed(q.Term); err != nil {
		return err
	}
	return s.Transport.InstallSnapshot(id, to, q, r, data)
}
