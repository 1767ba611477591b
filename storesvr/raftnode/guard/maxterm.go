package guard

import (
	"fmt"

	"github.com/hashicorp/raft"
)

// maxTermJump is how far a request's Raft term may be ahead of the node's own. Without a limit, one
// bad request could exhaust the terms and prevent all future elections. Sixteen million real
// elections would take years.
const maxTermJump = 1 << 24

// TermError reports a request with an implausibly high term.
type TermError struct{ Term, Own uint64 }

func (e *TermError) Error() string {
	return fmt.Sprintf("request term %d is implausibly far ahead of this node's term %d", e.Term, e.Own)
}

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
		return &TermError{Term: term, Own: own}
	}
	return nil
}
