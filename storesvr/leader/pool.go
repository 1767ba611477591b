package leader

import (
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// forgetMemberAfter is how long a lost member of a pool is still reported after its sections have new owners.
// It leaves time for an alert to fire. A new leader starts this time again.
const forgetMemberAfter = 5 * time.Minute

// memberMayReturn reports whether a member of a pool with this name has a session that owns sections. Without a stream,
// as after an election, that member may still resume. A second session would share its address, which leads to only one
// of them. The newcomer loses nothing by waiting, because those sections stay where they are until the lease ends.
func (t *term) memberMayReturn(node string) (id terms.SessionID, found bool) {
	if terms.PoolOf(node) == "" {
		return 0, false
	}
	// If the read fails, so does the registration.
	_ = t.l.group.Read(func(st *state.State) {
		for _, s := range st.Meta.Sessions {
			if s.Node == node && len(st.Meta.Owned(s.ID)) > 0 {
				id, found = s.ID, true
			}
		}
	})
	return id, found
}

// goneMembers returns the commands that forget the members of pools which have no session, by their names. A member's
// name is rarely used again, so nothing else would remove it. While a section has no owner, a loss may be the cause,
// and nothing is forgotten.
func goneMembers(m *state.Meta) map[string]state.Command {
	if slices.ContainsFunc(m.Sections, func(s state.SectionState) bool { return s.Owner == 0 }) {
		return nil
	}
	gone := map[string]state.Command{}
	for node := range m.Draining {
		gone[node] = state.SetDraining{Node: node}
	}
	for _, n := range m.Lost {
		gone[n.Node] = state.RemoveLost{Node: n.Node} // This also ends a drain.
	}
	for _, session := range m.Sessions {
		delete(gone, session.Node)
	}
	maps.DeleteFunc(gone, func(node string, _ state.Command) bool { return terms.PoolOf(node) == "" })
	return gone
}

// forgetMembers removes the members that have been gone for forgetMemberAfter. The audit log keeps their loss.
func (t *term) forgetMembers() error {
	var gone map[string]state.Command
	if err := t.l.group.Read(func(st *state.State) { gone = goneMembers(&st.Meta) }); err != nil {
		return err
	}
	maps.DeleteFunc(t.goneSince, func(node string, _ time.Duration) bool { return gone[node] == nil })
	now := t.l.cfg.Clock.Now()
	for _, node := range slices.Sorted(maps.Keys(gone)) {
		if since, known := t.goneSince[node]; !known {
			t.goneSince[node] = now
		} else if now-since >= forgetMemberAfter {
			// A refusal means that the member has returned, or that an operator has removed it.
			if _, err := t.l.group.Propose(t.ctx, gone[node]); err != nil {
				return err
			}
			t.log.Info("member of a pool forgotten", zap.String("node", node))
			t.mu.Lock()
			delete(t.failedProbes, node)
			t.mu.Unlock()
			return nil // A commit for each of many members would delay the next decision.
		}
	}
	return nil
}
