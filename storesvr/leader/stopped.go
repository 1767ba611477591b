package leader

import (
	"slices"

	"github.com/seqsvr/seqsvr/storesvr/state"
)

// When a whole Set is stopped, its last AllocSvrs release their sections, but no leader remains to
// end their sessions. Those sessions expire after the restart. They reserve no numbers, so their
// nodes must not be reported as lost.

// stoppedSessions returns the commands that mark the sessions which a graceful stop of the whole Set
// left behind. Such a stop leaves no section with an owner.
func stoppedSessions(m *state.Meta) []state.Leave {
	if anySectionHasOwner(m) {
		return nil
	}
	var marks []state.Leave
	for _, session := range liveSessions(m) {
		if !session.Leaving {
			marks = append(marks, state.Leave{Session: session.ID, Incarnation: session.Incarnation})
		}
	}
	return marks
}

func anySectionHasOwner(m *state.Meta) bool {
	return slices.ContainsFunc(m.Sections, func(s state.SectionState) bool { return s.Owner != 0 })
}

// markStopped marks those sessions as leaving, before the term assigns any section. The mark is
// replicated, because a later leader finds sections with owners and cannot tell that there was a
// stop. An AllocSvr that resumes its session clears the mark.
func (t *term) markStopped() error {
	var marks []state.Leave
	err := t.l.group.Read(func(st *state.State) { marks = stoppedSessions(&st.Meta) })
	if err != nil {
		return err
	}
	for _, mark := range marks {
		// A refusal means that the session has ended or resumed, and needs no mark.
		if _, err := t.l.group.Propose(t.ctx, mark); err != nil {
			return err
		}
	}
	return nil
}

// endOf returns the command that ends an expired session, and the event to record. The event is nil
// for a node that stopped gracefully and has already joined again.
func endOf(m *state.Meta, e state.Expire) (state.Command, *state.Event) {
	session := m.Sessions[e.Session]
	if session == nil {
		return e, nil
	}
	if !session.Leaving || len(m.Owned(e.Session)) > 0 {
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
