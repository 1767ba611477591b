package recovery

import (
	"fmt"
	"slices"
	"strings"

	"github.com/seqsvr/seqsvr/internal/shell"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// The history of a Set forks if it is created a second time, or if it runs on after a recovery. The latest bootstrap ID
// is then no proof of the real branch, because it may stem from a mistake or a rehearsal. A plan does not guess.

func (c *Copy) bootstrapID() string { return c.Meta.Genesis.BootstrapID }

// checkCreatedOnce refuses if the first Set was created again from its settings, which have the cluster's ID. The
// new Set lacks the users, the spaces and the other Sets. own has the copies of the Set, the base first.
func (p *Plan) checkCreatedOnce(own []*Copy) error {
	related := func(c *Copy) bool { return c.Progress().Related(p.Base.Progress()) }
	rival := first(own, func(c *Copy) bool { return c.Origin != Nearby && !related(c) })
	if p.Base.Meta.Directory == nil || rival == nil {
		return nil
	}
	if slices.ContainsFunc(own, func(c *Copy) bool { return related(c) && (c.Origin == Named || c.Made.Before(rival.Made)) }) {
		return nil
	}
	choice := func(c *Copy) string {
		if c.Origin == OwnData {
			return "nothing"
		}
		return shell.Quote(c.Name)
	}
	return fmt.Errorf("the first Set was created twice: nothing was changed: in place of the folder, name %s for the users, spaces and Sets "+
		"of the earlier one; or %s for those of the later one", choice(rival), choice(p.Base))
}

// checkNotRehearsed refuses if the base is from a recovery that the Set's former stores have outlasted.
func (p *Plan) checkNotRehearsed(own []*Copy) error {
	recovered := filter(own, func(c *Copy) bool { return c.bootstrapID() == p.Base.bootstrapID() })
	later := first(own, func(c *Copy) bool {
		outlasted := !slices.ContainsFunc(recovered, func(r *Copy) bool { return r.Origin >= OwnData || c.Made.Sub(r.Made) <= clockSlack })
		return c.Dated() && outlasted && p.Base.Progress().NewerThan(c.Progress())
	})
	if later == nil {
		return nil
	}
	var flags []string
	for _, c := range recovered {
		flags = append(flags, Flag(c.Name))
	}
	return fmt.Errorf("%s is from a recovery, but %s shows that Set %s ran on without it: nothing was changed: if that was a rehearsal, "+
		"pass %s; otherwise add --backup %s", p.Base.Name, later.Name, p.Base.Set, strings.Join(flags, " "), shell.Quote(p.Base.Name))
}

// newestOf returns the latest copy of a Set by date, or nil.
func (p *Plan) newestOf(set string) *Copy {
	return first(p.ofCluster, func(c *Copy) bool { return c.Set == set && c.HasServed() })
}

// checkSurvivorsAreCurrent refuses the answer of a Set that was recovered elsewhere. If the result took that recovery for
// real, it could stop a healthy Set for good. If it did not, old machines could serve.
func (p *Plan) checkSurvivorsAreCurrent() error {
	for _, s := range p.survivors {
		set := s.Genesis.Set
		for _, c := range []*Copy{p.newestOf(set), p.Base} {
			if c != nil && status.Supersedes(recoveryIn(c.Meta, set), s.Genesis.BootstrapID) {
				return fmt.Errorf("the stores of Set %s run with data from before the recovery that %s shows: nothing was changed: "+
					"if that was a rehearsal, pass %s; otherwise stop them, because they repeat numbers", set, c.Name, Flag(c.Name))
			}
		}
	}
	return nil
}

// checkNoRecoveryMissed refuses if another Set knows of a recovery that no copy includes. The Set has issued numbers above
// that recovery's margin, so the same command would issue them again.
func (p *Plan) checkNoRecoveryMissed() error {
	set := p.Base.Set
	for _, other := range slices.Concat(p.survivors, p.silentSets()) {
		recovery := recoveryIn(other, set)
		if !status.Recovered(recovery) || p.request.LacksBackup() {
			continue
		}
		includes := func(c *Copy) bool {
			return c.Set == set && c.HasServed() && !status.Supersedes(recovery, c.bootstrapID())
		}
		if !slices.ContainsFunc(p.ofCluster, includes) {
			return fmt.Errorf("no backup here includes the last recovery of Set %s, of which Set %s knows: nothing was changed: add the backup "+
				"that it wrote, or a later one; if there is none, pass %s and a --margin that covers that recovery's margin and all growth since this data",
				set, other.Genesis.Set, Flag(set))
		}
	}
	return nil
}

// silentSets returns the latest saved metadata of each other Set that has not answered.
func (p *Plan) silentSets() (saved []*state.Meta) {
	for _, c := range p.ofCluster {
		if c.Set != p.Base.Set && c == p.newestOf(c.Set) && survivorOf(p.survivors, c.Set) == nil {
			saved = append(saved, c.Meta)
		}
	}
	return saved
}

// recoveryIn returns the latest bootstrap ID that m has for a Set, or "".
func recoveryIn(m *state.Meta, set string) string {
	if m.Genesis.Set == set {
		return m.Genesis.BootstrapID
	}
	info, _ := m.Published.Info(set)
	return info.Recovery
}
