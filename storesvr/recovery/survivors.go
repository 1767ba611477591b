package recovery

import (
	"fmt"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// This file plans the recovery of a first Set whose data has missed a migration.

// reconcile takes the key ranges from the surviving Sets, if those of the base are out of date.
func (p *Plan) reconcile() (err error) {
	if p.Base.Meta.Directory == nil || p.request.Survivors == nil {
		return nil
	}
	ofCluster := filter(p.Visible, func(c *Copy) bool { return c.ID() == p.Base.ID() })
	p.survivors = p.request.Survivors(p.Base, ofCluster)
	if p.Ownership, err = Reconcile(p.Base.Meta, p.survivors); err != nil {
		return fmt.Errorf("%s predates the end of a migration, so the other Sets must say who owns the keys, but %w: "+
			"nothing was changed: repeat the command when they run, or use newer data; if another Set has lost data too, "+
			`follow "Rebuild a cluster of several Sets" in docs/operate/recovery-exceptions.md`, p.Base.Name, err)
	}
	if p.Ownership != nil {
		p.noteOwnership()
	}
	return nil
}

// noteOwnership tells the operator what the recovery does to the other Sets.
func (p *Plan) noteOwnership() {
	p.note("taking the key ranges and spaces from the other Sets, because the data predates the end of a migration; " +
		"an unfinished one is cancelled, so repeat its seqctl set balance or set move afterwards")
	for _, c := range p.Ownership.Unserved {
		p.note("returning the current chunk of move %d to Set %s without a gap, because Set %s has not served it",
			c.Move, c.Source, c.Target)
	}
	for _, c := range p.Ownership.MaybeServed {
		p.note("warning: Set %s will close when this node starts, because Set %s may have served the current chunk "+
			"of move %d: then run seqctl reopen with the --age of this data", c.Source, c.Target, c.Move)
	}
}

// Settings returns the metadata with which a Set is recovered.
func (p *Plan) Settings() *state.Meta {
	if p.Ownership != nil {
		return p.Ownership.Meta
	}
	return p.Base.Meta
}

func (p *Plan) recoveredRanges() Ranges { return ownedBy(p.Settings()) }

// coverGained finds the newest copies of the keys that the Set has received since its base was written.
func (p *Plan) coverGained() error {
	gained := p.recoveredRanges().without(p.Base.Ranges())
	for _, c := range p.Load {
		if c.ID() == p.Base.ID() && c.Dated() && c.Ranges().Overlaps(gained) {
			p.Sources = append(p.Sources, c)
			gained = gained.without(c.Ranges())
		}
	}
	return p.checkCovered(p.Base.Set, gained, nil)
}

// CarrySurvivorMargins raises Missed by the restores of the surviving Sets, of which this machine's journal need
// not know. It returns what it has added to the base.
//
// The ranges do not show which keys have those margins. A key may have passed through any Set, or have left and
// returned, and even an aborted migration makes the target's new keys start as high as the source's. But
// Untouched travels with the keys, so its highest value bounds what any of them has gained.
func (p *Plan) CarrySurvivorMargins() terms.Seq {
	var highest terms.Seq
	migrated := p.Ownership != nil
	for _, s := range p.survivors {
		highest = max(highest, s.Untouched)
		migrated = migrated || LastMigration(s) > p.Base.lastMigration()
	}
	if !migrated {
		return 0
	}
	lacks := func(c *Copy) terms.Seq { return highest - min(highest, c.Untouched) }
	for _, c := range p.Load {
		if c.ID() == p.Base.ID() {
			c.Missed += lacks(c)
		}
	}
	return lacks(p.Base)
}
