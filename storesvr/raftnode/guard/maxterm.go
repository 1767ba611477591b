package guard

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

// maxTermJump is how far a request's Raft term may be ahead of the node's own. Without a limit, one
// bad request could exhaust the terms and prevent all future elections. Sixteen million real
// elections would take years.
const maxTermJump = 1 << 24

var errImplausibleTerm = errors.New("implausibly far ahead")

func checkTerm(request any, own uint64) error {
	var term uint64
	switch q := request.(type) {
	case *raft.AppendEntriesRequest:
		term = q.Term
	case *raft.RequestVoteRequest:
		term = q.Term
	case *raft.RequestPreVoteRequest:
		term = q.Term
	case *raft.InstallSnapshotRequest:
		term = q.Term
	}
	if term > own && term-own > maxTermJump {
		return fmt.Errorf("request term %d is %w of this node's term %d", term, errImplausibleTerm, own)
	}
	return nil
}
