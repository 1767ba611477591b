package copies

import (
	"maps"
	"slices"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
)

// A copy in which a space is dropped lacks its counters, so it shows nothing of the numbers that the space has
// issued. A plan therefore does one of two things with such a space:
//
//   - It keeps the space dropped. No copy need cover its keys, and its counters are not loaded.
//   - It brings the space back from the copies that predate the drop. Those must cover its keys, and their
//     age sets the margin. A copy with the drop never stands in for them (see Copy.Ranges).
//
// The copy that supplies the settings decides. Not every copy with the drop may do so: a recovery from older
// data can have brought the space back since, and it may be in use again.

// Drops reports whether the named space is dropped once the plan is carried out.
func (p *Plan) Drops(space string) bool { return p.dropped[space] }

// Dropped returns the names of all such spaces, in alphabetical order.
func (p *Plan) Dropped() []string { return slices.Sorted(maps.Keys(p.dropped)) }

// HasDropped reports whether a space is dropped in the copy.
func (c *Copy) HasDropped(space string) bool {
	saved, _ := spaceNamed(c.Meta.Spaces(), space)
	return saved.Dropped
}

// hasLive reports whether the copy has a space, and that space is not dropped.
func (c *Copy) hasLive(space string) bool {
	saved, exists := spaceNamed(c.Meta.Spaces(), space)
	return exists && !saved.Dropped
}

// decideDrops needs the base.
func (p *Plan) decideDrops() {
	q := &p.request
	p.dropped = map[string]bool{}
	known := q.Spaces
	if q.Recover != "" {
		known = p.Settings().Spaces()
	}
	for _, name := range terms.DroppedNames(known) {
		p.dropped[name] = true
	}
	if q.Recover != "" {
		return
	}
	owned := append([]*Copy{p.Base}, filter(p.Visible, p.Owns)...)
	for _, name := range p.Dropped() {
		if !p.Base.HasDropped(name) && slices.ContainsFunc(owned, func(c *Copy) bool { return c.hasLive(name) }) {
			p.note("warning: this cluster has dropped space %s, so its counters in the backup are skipped, "+
				"and it stays dropped", name)
		}
	}
	// If the base is older than a space, the newest copy that has the space decides.
	decided := maps.Clone(p.dropped)
	for _, c := range owned {
		for _, saved := range c.Meta.Spaces() {
			if !decided[saved.Name] && saved.Dropped {
				p.carryDrop(c, saved.Name)
			}
			decided[saved.Name] = true
		}
	}
}

// carryDrop repeats a copy's drop in the target, unless the target uses the space in its own right.
func (p *Plan) carryDrop(c *Copy, space string) {
	q := &p.request
	_, live := spaceNamed(q.Spaces, space)
	inUse := slices.Contains(q.UsedSpaces, space)
	if c.ID() == q.ClusterID {
		// Only a restore or a recovery brings a space back above its numbers. Without one since the drop,
		// the target was rolled back, and its counters of the space are stale.
		inUse = q.RestoredAt.After(c.AsOf())
	}
	switch {
	case live && inUse:
		p.note("warning: space %s is dropped in %s, but this cluster has restored or used it, so it stays", space, c.Name)
		return
	case live:
		p.note("dropping space %s and its counters in this cluster, because it is dropped in %s", space, c.Name)
	default:
		p.note("space %s stays dropped, as in %s", space, c.Name)
	}
	p.dropped[space] = true
}

// needed returns the ranges without those of the spaces that the plan keeps dropped.
func (p *Plan) needed(all Ranges) Ranges {
	all = maps.Clone(all)
	maps.DeleteFunc(all, func(space string, _ []sets.Range) bool { return p.dropped[space] })
	return all
}
