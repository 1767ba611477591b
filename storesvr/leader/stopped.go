package leader

import (
	"slices"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// When a whole Set is stopped, its last AllocSvrs release their sections, but no leader remains to
// end their sessions. Those sessions expire after the restart. They reserve no numbers, so their
// nodes must not be reported as lost.

// stoppedSessions returns the incarnations of the sessions that a graceful stop of the whole Set
// left behind. Such a stop leaves no section with an owner.
func stoppedSessions(m *state.Meta) map[terms.SessionID]terms.Incarnation {
	if slices.ContainsFunc(m.Sections, func(s state.SectionState) bool { return s.Owner != 0 }) {
		return nil
	}
	stopped := map[terms.SessionID]terms.Incarnation{}
	for id, session := range m.Sessions {
		stopped[id] = session.Incarnation
	}
	return stopped
}

// endOf returns the command that ends an expired session, and the event to record. The event is nil
// for a node that stopped gracefully and has already joined again.
func endOf(m *state.Meta, e state.Expire, stopped map[terms.SessionID]terms.Incarnation) (state.Command, *state.Event) {
	session := m.Sessions[e.Session]
	if session == nil {
		return e, nil
	}
	graceful := session.Leaving || stopped[e.Session] == session.Incarnation
	if !graceful || len(m.Owned(e.Session)) > 0 {
		return e, &state.Event{Kind: "node lost", About: session.Node, Detail: "its lease expired; its sections are reassigned"}
	}
	leave := state.Leave{Session: e.Session, Incarnation: e.Incarnation, Done: true}
	for id, other := range m.Sessions {
		if id != e.Session && other.Node == session.Node {
			return leave, nil
		}
	}
	return leave, &state.Event{Kind: "node left", About: session.Node, Detail: "it had released its sections"}
}
