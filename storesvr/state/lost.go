package state

import (
	"fmt"
	"slices"
)

// LostNode is an AllocSvr whose last session expired.
type LostNode struct{ Node, Addr string }

// lostMax limits the list of lost AllocSvrs, which would grow forever in a cluster that never
// reuses node names. The oldest entry is dropped first.
const lostMax = 1000

// RemoveLost removes an AllocSvr from the list of failed nodes, and cancels any drain of it.
type RemoveLost struct{ Node string }

func (c RemoveLost) apply(s *State, _ uint64, rep *Reply) Refusal {
	if !s.clearLost(c.Node) {
		rep.Detail = fmt.Sprintf("there is no lost AllocSvr %q", c.Node)
		return RefusedInvalid
	}
	delete(s.Draining, c.Node)
	return OK
}

// recordLost lists an expired session's node as lost, unless the node already has another session.
func (m *Meta) recordLost(expired *SessionState) {
	if !m.recordsLostNodes() {
		return
	}
	for _, ses := range m.Sessions {
		if ses.Node == expired.Node {
			return
		}
	}
	m.Lost = slices.Concat(m.Lost[max(0, len(m.Lost)+1-lostMax):], []LostNode{{expired.Node, expired.Addr}})
}

func (m *Meta) clearLost(node string) bool {
	i := slices.IndexFunc(m.Lost, func(n LostNode) bool { return n.Node == node })
	if i >= 0 {
		m.Lost = slices.Concat(m.Lost[:i], m.Lost[i+1:])
	}
	return i >= 0
}
