package recovery

import (
	"cmp"
	"slices"

	"github.com/seqsvr/seqsvr/sets"
)

// bySettings sorts copies by how current their settings are, which are the spaces, key ranges and
// users. Unlike counters, settings have no maximum, so a recovery takes them from the first copy.
//
// That copy descends from the same bootstrap as the one that the operator has named. Migrations and
// spaces are never undone, so a copy that knows more of them precedes even a later one, which must
// stem from a recovery from old data.
func bySettings(all []*Copy, named *Copy) {
	related := func(c *Copy) bool { return c.Progress().Related(named.Progress()) }
	slices.SortStableFunc(all, func(a, b *Copy) int {
		if !related(a) || !related(b) {
			return cmp.Or(trueFirst(related(a), related(b)), b.AsOf().Compare(a.AsOf()))
		}
		return cmp.Or(
			cmp.Compare(b.lastMigration(), a.lastMigration()),
			cmp.Compare(len(b.Meta.Spaces()), len(a.Meta.Spaces())),
			trueFirst(a.Progress().NewerThan(b.Progress()), b.Progress().NewerThan(a.Progress())),
			b.AsOf().Compare(a.AsOf()),
		)
	})
}

func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

func (c *Copy) lastMigration() sets.MoveID { return LastMigration(c.Meta) }

// forMerge returns the copies to load, Base first, and the others by how current their settings are.
func (p *Plan) forMerge() []*Copy {
	others := filter(p.Load, func(c *Copy) bool { return c != p.Base })
	bySettings(others, p.Base)
	return append([]*Copy{p.Base}, others...)
}
