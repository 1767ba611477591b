package moves

import (
	"cmp"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// reportUnusedKeys describes where the unused keys of a Set start.
func reportUnusedKeys(m *state.Meta) *seqpb.UnusedKeys {
	rep := &seqpb.UnusedKeys{Untouched: uint64(m.Untouched), ExemptSpaces: exemptSpaces(m), UntouchedBySpace: map[uint32]uint64{}}
	for _, space := range m.Spaces() {
		rep.UntouchedBySpace[uint32(space.ID)] = uint64(m.UntouchedUnlessExempt(space.ID))
	}
	return rep
}

func exemptSpaces(m *state.Meta) (ids []uint32) {
	for _, space := range m.Recovery.Exempt {
		ids = append(ids, uint32(space))
	}
	return ids
}

func unusedStartIn(space terms.SpaceID, rep *seqpb.UnusedKeys) sets.UnusedStart {
	untouched, listed := rep.GetUntouchedBySpace()[uint32(space)]
	if !listed {
		untouched = rep.GetUntouched()
	}
	return sets.UnusedStartOf(space, untouched, rep.GetExemptSpaces())
}

// checkUnusedKeys checks each space of a migration. A refusal takes precedence over a warning.
func checkUnusedKeys(q *seqpb.SetMoveRequest, from, to *seqpb.UnusedKeys, plan []sets.Range, spaces []terms.Space) (warning string, refused bool) {
	for _, space := range spaces {
		if !sets.OverlapAny(plan, sets.Whole(space)) {
			continue
		}
		move := sets.UnusedMove{From: q.From, To: q.To, Source: unusedStartIn(space.ID, from), Target: unusedStartIn(space.ID, to)}
		problem, refused := move.Check(space)
		if refused {
			return problem, true
		}
		warning = cmp.Or(problem, warning)
	}
	return warning, false
}
