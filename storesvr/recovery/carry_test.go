package recovery

import (
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Set s2 is recovered from data that knows of one migration, and that has a margin of 100 already.
func TestOnlyAMarginThatMayHaveMigratedIsCarried(t *testing.T) {
	const skipped = 1 + movesSkipped
	// saved is a copy of s3. With a margin, it is the result of a recovery at that time.
	saved := func(ended sets.MoveID, untouched, margin terms.Seq) *Copy {
		c := &Copy{Set: "s3", Untouched: untouched, Meta: &state.Meta{MovesEnded: ended}}
		if c.Recovered.Margin = margin; margin > 0 {
			c.Meta.Recovery.Restores = []int64{int64(margin)}
		}
		return c
	}
	for name, c := range map[string]struct {
		// last is the latest migration, of which the running s3 knows. Its Untouched is 9,000.
		last          sets.MoveID
		copies        []*Copy
		missed, floor terms.Seq
	}{
		"there was no migration":             {last: 1, copies: []*Copy{saved(1, 9000, 9000)}},
		"a migration, and no copy":           {last: 2, missed: 8900, floor: 9000},
		"a migration after the recovery":     {last: 2, copies: []*Copy{saved(1, 9000, 9000)}, missed: 8900, floor: 9000},
		"a migration before the recovery":    {last: 2, copies: []*Copy{saved(1, 0, 0), saved(2, 9000, 9000)}},
		"a migration between two recoveries": {last: 2, copies: []*Copy{saved(1, 700, 700), saved(2, 9000, 8300)}, missed: 600, floor: 700},
		"a backup before a reopening":        {last: 2, copies: []*Copy{saved(2, 0, 0)}},
		"an abandoned recovery":              {last: 2, copies: []*Copy{saved(skipped, 5, 5)}, missed: 8900, floor: 9000},
		"all Sets were lost":                 {last: skipped, copies: []*Copy{saved(1, 0, 0), saved(skipped, 9000, 9000)}},
		"the same, from separate folders":    {last: skipped},
		"the same, after an earlier margin":  {last: skipped, copies: []*Copy{saved(1, 700, 700), saved(skipped, 9000, 8300)}, floor: 700},
	} {
		base := &Copy{Set: "s2", Untouched: 100, Meta: &state.Meta{MovesEnded: 1, Untouched: 100}}
		running := &state.Meta{Genesis: state.Genesis{Set: "s3"}, Untouched: 9000, MovesEnded: c.last}
		running.Recovery.Restores = []int64{700, 8300, 9000}
		p := &Plan{Base: base, Load: []*Copy{base}, ofCluster: append(c.copies, base), survivors: []*state.Meta{running}}
		if p.carryMargins(); base.Missed != c.missed || p.floor != c.floor {
			t.Errorf("%s: the base has missed %d, and unused keys start at %d", name, base.Missed, p.floor)
		}
	}
}
