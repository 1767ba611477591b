package recovery

import (
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// A migration that the base has missed may have given its keys the margins of another Set, in two ways:
//
//   - An unused key starts above the margins of the Set that has it, and of every Set from which that one has received
//     keys of the space. Even an aborted migration has that effect.
//   - A used key gets the margin of a Set that is recovered or reopened while it has the key.
//
// The ranges do not show which keys those are, because a key may have passed through any Set, or have left and returned.
// But Untouched travels with the keys, so its highest value bounds what any of them has gained. A margin that a Set has
// got after the last migration has reached no other Set, and is not carried. Sets that are lost together therefore
// each get only their own margin.

// carryMargins sets the floor, and raises Missed.
func (p *Plan) carryMargins() {
	known, last := p.Base.lastMigration(), p.Base.lastMigration()
	for _, s := range p.survivors {
		last = max(last, LastMigration(s))
	}
	// The recovery of the first Set skips migration IDs. Those stand for migrations that nobody remembers, if there were
	// any. A used key that such a migration has taken to a recovered Set is in that recovery's backup.
	moved := (last-known)%movesSkipped != 0 || Migrating(p.Base.Meta) || len(p.Sources) > 0
	mayHaveMoved := moved || last > known || p.Ownership != nil

	// shared has, for each other Set, the highest Untouched that it may have had during a migration.
	shared := map[string]terms.Seq{}
	for _, c := range p.ofCluster {
		lostToo := p.Base.Meta.Directory != nil && survivorOf(p.survivors, c.Set) == nil
		if c.Set != p.Base.Set && (mayHaveMoved || lostToo) {
			shared[c.Set] = max(shared[c.Set], c.Untouched)
		}
	}
	var carried terms.Seq
	for _, s := range p.survivors {
		set := s.Genesis.Set
		if moved {
			shared[set] = max(shared[set], s.Untouched)
		}
		for _, c := range p.ofCluster {
			if c.Set == set && endedThrough(c.Meta) >= last && c.restoresAreIn(s) {
				shared[set] = min(shared[set], c.Untouched-c.Recovered.Margin)
			}
		}
		if moved {
			carried = max(carried, shared[set])
		}
	}
	for _, untouched := range shared {
		p.floor = max(p.floor, untouched)
	}

	lacks := func(c *Copy) terms.Seq { return carried - min(carried, c.Meta.UntouchedEverywhere()) }
	for _, c := range p.Load {
		if c.ID() == p.Base.ID() {
			c.Missed += lacks(c)
		}
	}
	if margin := lacks(p.Base); margin > 0 {
		p.note("a migration may have brought keys from a restored Set: adding its margin of %d", margin)
	} else if p.floor > p.Base.Untouched {
		p.note("a migration may have involved a restored Set: unused keys also skip its margins of %d", p.floor)
	}
}

// endedThrough returns the migration up to which the data knows that all have ended.
func endedThrough(m *state.Meta) sets.MoveID {
	if m.Directory != nil {
		return m.Directory.EndedThrough()
	}
	return m.MovesEnded
}
