package moves

import (
	"fmt"
	"slices"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// A Set that loses its data also forgets the chunks that it was migrating. This file ends those chunks.

// confirmForgotten replaces the refusal of an Activate or a Drop in a Set that has no record of the
// chunk. A recovered Set takes its ranges from the directory, so they already show the
// commit, and the recovery has supplied the counters. Nothing is then left to do.
//
// A closed Set confirms nothing. Its old disks may yet return, and would need the directory's decision,
// which is forgotten once both Sets have confirmed it.
func (svc *Service) confirmForgotten(c state.Command, refusal state.Reply) state.Reply {
	outcome := refusal
	_ = svc.group.Read(func(st *state.State) { // After a failure, the refusal stands.
		p, forgotten := forgottenCommit(&st.Meta, c)
		switch {
		case !forgotten:
		case st.Closed != "":
			outcome.Detail = "the Set has lost its data: the migration continues once it is recovered"
		case !slices.Equal(st.Ranges, sets.Normal(p.Map.Owned(st.Genesis.Set))):
			outcome.Detail = "the Set has lost its data, and its ranges differ from the directory's: " +
				"if this lasts, " + status.StaleRangesRemedy
		default:
			outcome = state.Reply{}
		}
	})
	return outcome
}

// forgottenCommit reports whether c announces the commit of a chunk that is newer than any that the Set
// knows. It returns the map that came with c.
func forgottenCommit(m *state.Meta, c state.Command) (sets.Published, bool) {
	switch c := c.(type) {
	case state.Activate:
		known := m.In[c.Move]
		return c.Published, c.Move > m.MovesEnded && (known == nil || known.Part < c.Part)
	case state.Drop:
		known := m.Out[c.Move]
		return c.Published, c.Move > m.MovesEnded && (known == nil || known.Part < c.Part)
	}
	return sets.Published{}, false
}

// reclaimSealed takes back a sealed chunk whose outcome the directory no longer knows, if its map p
// leaves the keys with this Set. The directory forgets an outcome only after this Set has confirmed it,
// so one of the two has lost data. In the lost history the target may have served the keys. This Set
// therefore closes first, and serves them again only above a restore margin.
func (d *driver) reclaimSealed(s pendingChunk, p sets.Published) error {
	orphaned := false
	// The chunk is read again, because it may have ended normally while the directory was asked.
	err := d.svc.group.Read(func(st *state.State) {
		chunk := st.Out[s.move]
		sealed := chunk != nil && chunk.Part == s.part && chunk.Phase == state.OutSealed
		orphaned = sealed && sets.CoverAll(p.Map.Owned(st.Genesis.Set), chunk.Range)
	})
	if err != nil || !orphaned {
		return err
	}
	reason := fmt.Sprintf("the outcome of move %d was lost, so another Set may have served some of its keys", s.move)
	if err := d.closeSelf(reason); err != nil {
		return err
	}
	_, err = d.svc.group.Propose(d.ctx, state.Thaw{Move: s.move, Part: s.part, Forced: true})
	return err
}
