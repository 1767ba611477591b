package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/seqsvr/seqsvr/internal/brief"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// This file plans the recovery of a Set whose data has missed a migration.

// reconcile takes the key ranges from the surviving Sets, if those of the base are out of date.
func (p *Plan) reconcile() (err error) {
	if p.request.Survivors == nil {
		return nil
	}
	p.survivors = p.request.Survivors(p.Base, p.ofCluster)
	if err := cmp.Or(p.checkSurvivorsAreCurrent(), p.checkNoRecoveryMissed()); err != nil {
		return err
	}
	if p.Base.Meta.Directory != nil {
		p.takeNewerUsers()
	}
	own := p.Settings()
	lost := append(p.keepExcluded(), p.request.Exclude...)
	p.Ownership, err = Reconcile(own, p.survivors, lost)
	if errors.Is(err, errStaleDirectory) {
		return fmt.Errorf("%w than %s, so it was rolled back: nothing was changed: recover it first, with %s, as in %s",
			err, p.Base.Name, Flag(p.Base.Set), status.SeveralSetsRunbook)
	}
	if silent, ok := errors.AsType[*SilentError](err); ok {
		err = fmt.Errorf("%w: %s", err, adviseSilent(own, silent.sets...))
	}
	if err != nil {
		return fmt.Errorf("%s may have missed a migration, so the other Sets must say who owns the keys: nothing was changed: %w", p.Base.Name, err)
	}
	if own.Directory == nil {
		p.noteDirectory()
		return nil
	}
	p.noteAssumptions()
	if p.Ownership != nil {
		p.noteOwnership()
	}
	return nil
}

// takeNewerUsers gives the first Set the user list that it has published since its base was written, if another Set has
// it. An older one would admit removed users, and could count Redis keys in other spaces.
func (p *Plan) takeNewerUsers() {
	for _, s := range p.survivors {
		if own := p.Settings(); s.Users.Version > own.Users.Version {
			p.note("taking the users and the Redis databases from Set %s, which has newer ones", s.Genesis.Set)
			m := own.Clone()
			m.Users, m.Version = s.Users, max(own.Version, s.Version)
			m.Users.Cutover = own.Users.Cutover // It belongs with the counter of its fence.
			p.withNewerUsers = &m
		}
	}
}

// adviseSilent words the next step if other Sets must say who owns the keys, but do not answer.
func adviseSilent(own *state.Meta, others ...string) string {
	if own.Directory == nil {
		return "start or recover the first Set, and repeat the command, as in " + status.SeveralSetsRunbook
	}
	var flags []string
	for _, set := range others {
		flags = append(flags, Flag(set))
	}
	return fmt.Sprintf("repeat the command when Set %s runs; if its addresses have changed, add a new backup of it to the folder of backups; "+
		"if it has lost data too, keep it stopped, pass %s, and recover it afterwards, as in %s",
		brief.Names(others), strings.Join(flags, " "), status.SeveralSetsRunbook)
}

// noteAssumptions names what the first Set cannot know without its directory.
func (p *Plan) noteAssumptions() {
	if p.Base.isEmpty() && len(p.Visible) == 1 {
		p.note("warning: this makes a new cluster that owns all keys: if there are other Sets, pass a backup of one as --backup instead")
		return
	}
	p.note("assuming that the cluster has no Sets but %s; any other that owns keys closes this one when it makes contact",
		brief.Names(p.Settings().Published.Map.Sets))
}

// noteDirectory tells the operator how the directory changes the keys of a further Set.
func (p *Plan) noteDirectory() {
	if gained := p.recoveredRanges().without(p.Base.Ranges()); len(gained) > 0 {
		p.note("adding the keys that the directory has assigned to this Set since: %v", gained)
	}
	lost := p.Base.Ranges().without(RangesOf(p.Settings().Ranges, p.Settings().Spaces()))
	if len(lost) == 0 {
		return
	}
	p.note("leaving out the keys that the directory assigns to other Sets: %v", lost)
	if own := p.Base.Meta; status.Recovered(own.Genesis.BootstrapID) || p.Settings().Published.Map.Version >= own.Published.Map.Version+versionJump {
		p.note("warning: after an earlier recovery, those keys may be higher here than at their owners: " +
			"add a backup of this data with seqctl restore --merge before the writers return")
	}
}

// noteOwnership tells the operator what the recovery of the first Set does to the other Sets.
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
	return cmp.Or(p.withNewerUsers, p.Base.Meta)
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
	return p.checkUncovered(gained)
}
