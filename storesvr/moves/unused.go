package moves

import (
	"cmp"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// unusedKeysReply is a reply that describes the unused keys of the answering Set.
type unusedKeysReply interface {
	GetUntouched() uint64
	GetExemptSpaces() []uint32
}

func unusedKeysOf(rep unusedKeysReply) sets.UnusedStart {
	return sets.UnusedStartOf(rep.GetUntouched(), rep.GetExemptSpaces())
}

// reportUnusedKeys returns the fields of an unusedKeysReply.
func reportUnusedKeys(m *state.Meta) (untouched uint64, exempt []uint32) {
	for _, space := range m.Recovery.Exempt {
		exempt = append(exempt, uint32(space))
	}
	return uint64(m.Untouched), exempt
}

// checkUnusedKeys checks each space of a migration. A refusal takes precedence over a warning.
func checkUnusedKeys(move sets.UnusedMove, plan []sets.Range, spaces []terms.Space) (warning string, refused bool) {
	for _, space := range spaces {
		if !sets.OverlapAny(plan, sets.Whole(space)) {
			continue
		}
		problem, refused := move.Check(space)
		if refused {
			return problem, true
		}
		warning = cmp.Or(problem, warning)
	}
	return warning, false
}
