package status

import (
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// gapsMax limits the number of gaps in a message. It is higher than the stores' own limit
// (state.GapsMax), so that a later version can raise that limit.
const gapsMax = 1024

// Gap is a recorded range of numbers, From to To inclusive, that may never have been issued.
type Gap struct {
	From, To terms.Seq
	// Cause is a human-readable reason, such as "machine loss".
	Cause string
}

// Between returns how many of the gap's numbers are above last and at most current.
func (g Gap) Between(last, current terms.Seq) int64 {
	return max(0, int64(min(g.To, current))-int64(max(g.From-1, last)))
}

// ParseGaps converts and validates a list of gaps, which must be in ascending order.
func ParseGaps(pb []*seqpb.Gap) ([]Gap, error) {
	if len(pb) > gapsMax {
		return nil, Malformedf("gaps", "%d, at most %d are read", len(pb), gapsMax)
	}
	out := make([]Gap, 0, len(pb))
	var last uint64
	for _, g := range pb {
		if g == nil || g.From == 0 || g.From > g.To || terms.Seq(g.To) > terms.MaxSeq || len(g.Cause) > textBytesMax {
			return nil, Malformedf("gaps", "%+v is not a gap", g)
		}
		if g.From <= last {
			return nil, Malformedf("gaps", "%d..%d is not after %d", g.From, g.To, last)
		}
		last = g.To
		out = append(out, Gap{From: terms.Seq(g.From), To: terms.Seq(g.To), Cause: g.Cause})
	}
	return out, nil
}

// KeysOfGaps returns the keys that a GapsRequest asks about.
func KeysOfGaps(q *seqpb.GapsRequest) (uids []uint64, names []string) {
	switch {
	case len(q.Uids)+len(q.Names) > 0:
		return q.Uids, q.Names
	case q.Name != "":
		return nil, []string{q.Name}
	}
	return []uint64{q.Uid}, nil
}

// ParseGapsOf converts and validates the gaps in a reply for n keys. It returns one list per key.
func ParseGapsOf(n int, pb []*seqpb.Gap) ([][]Gap, error) {
	of := make([][]*seqpb.Gap, n)
	for _, g := range pb {
		if int(g.GetIndex()) >= n {
			return nil, Malformedf("gaps", "of key %d of %d", g.GetIndex(), n)
		}
		of[g.GetIndex()] = append(of[g.GetIndex()], g)
	}
	out := make([][]Gap, n)
	for i := range of {
		var err error
		if out[i], err = ParseGaps(of[i]); err != nil {
			return nil, err
		}
	}
	return out, nil
}
