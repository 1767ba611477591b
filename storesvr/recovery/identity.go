package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/internal/shell"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

var errNoBackup = errors.New("it has no backup to use: name a folder that backup_url has named, or a *.seqbackup in it")

// lineage has the copies whose cluster is known, newest first.
type lineage []*Copy

func (l lineage) newest(id string) *Copy { return first(l, func(c *Copy) bool { return c.ID() == id }) }

// mayBeMeant reports whether an operator who names a folder may want another cluster than the target's
// own. A new cluster may have been created by mistake after a loss, so having data proves nothing. The
// target's cluster is meant if it is in the folder too, and has run beside the other one, not before it.
func (l lineage) mayBeMeant(other, own string) bool {
	inFolder := func(id string) []*Copy {
		return filter(l, func(c *Copy) bool { return c.Origin == InFolder && c.ID() == id })
	}
	if other == own || len(inFolder(other)) == 0 {
		return false
	}
	ranBeside := slices.ContainsFunc(inFolder(own), func(c *Copy) bool { return c.Made.Before(l.newest(other).Made) })
	return !ranBeside
}

func onePerCluster(all []*Copy) (firsts []*Copy) {
	for _, c := range all {
		if lineage(firsts).newest(c.ID()) == nil {
			firsts = append(firsts, c)
		}
	}
	return firsts
}

// identify decides whose backups are loaded. It returns the copy that stands for that cluster.
func (p *Plan) identify(all []*Copy) (anchor *Copy, err error) {
	q := &p.request
	known := lineage(filter(newestFirst(all), func(c *Copy) bool { return c.Meta != nil }))
	named := filter(all, func(c *Copy) bool { return c.Origin == Named })
	for _, c := range named {
		if g := &c.Meta.Genesis; g.Cluster != q.Cluster || g.Set != q.Recover && !q.LacksBackup() {
			err := fmt.Errorf("%s is from Set %s of cluster %s, but this node is configured for Set %s of %s",
				c.Name, g.Set, g.Cluster, q.Recover, q.Cluster)
			if g.Cluster == q.Cluster {
				err = fmt.Errorf("%w: to add another Set's backup, name its folder instead", err)
			}
			return nil, err
		}
	}
	if len(named) > 0 {
		anchor = named[0]
	} else if anchor, err = p.chooseCluster(known); errors.Is(err, errNoBackup) {
		return nil, cmp.Or(p.checkUnreadable(all), err)
	} else if err != nil {
		return nil, err
	}

	p.own = map[string]bool{}
	for _, c := range onePerCluster(known) {
		p.own[c.ID()] = c.ID() == anchor.ID() || c.ID() == q.ClusterID || lineage(named).newest(c.ID()) != nil
		if !p.concerns(c, anchor) {
			p.note("ignoring the backups of %s", c.Whose())
		} else if c.ID() != anchor.ID() && c.Dated() && c.Made.After(known.newest(anchor.ID()).Made) {
			p.note("warning: %s is newer, but from %s: for its users and settings, name it instead", c.Name, c.Whose())
		}
	}
	return anchor, nil
}

// chooseCluster chooses where the operator has named no file. It refuses to guess.
func (p *Plan) chooseCluster(known lineage) (*Copy, error) {
	q := &p.request
	offered := filter(known, func(c *Copy) bool { return c.Origin != Nearby && c.HasServed() })
	if len(offered) == 0 {
		return nil, fmt.Errorf("the folder cannot be restored: %w", errNoBackup)
	}
	fitting := onePerCluster(filter(offered, func(c *Copy) bool { return c.Meta.Genesis.Cluster == q.Cluster }))
	own := lineage(offered).newest(q.ClusterID)
	rivals := filter(fitting, func(c *Copy) bool { return own != nil && known.mayBeMeant(c.ID(), own.ID()) })
	problem := "the folder has no backup of this cluster, " + q.Cluster
	switch {
	case len(rivals) > 0:
		problem, fitting = "this is "+own.Whose()+", but the folder has backups of another one", append(rivals, own)
	case own != nil && !p.namesOnlyOthers(known):
		return own, nil
	case own != nil:
		other := first(offered, func(c *Copy) bool { return c.Origin == InFolder })
		return nil, fmt.Errorf("%s, but one of %s: nothing was changed: name another folder, or none", problem, other.Whose())
	case len(fitting) == 1:
		return fitting[0], nil
	case len(fitting) > 1:
		problem = "the folder has backups of several clusters"
	default:
		return nil, fmt.Errorf("%s, but one of %s: nothing was changed: name another folder, or correct the setting cluster", problem, offered[0].Whose())
	}
	var choices []string
	var advised []*Copy
	for _, cluster := range fitting {
		if c := first(offered, func(c *Copy) bool {
			return c.ID() == cluster.ID() && (p.canBeBase(c) || c.Err == nil && q.LacksBackup())
		}); c != nil {
			advised = append(advised, c)
			name := shell.Quote(c.Name)
			if c.Origin == OwnData {
				name = "nothing"
			}
			choices = append(choices, fmt.Sprintf("%s for %s, as of %s", name, c.Whose(), c.Made.Format(time.RFC3339)))
		}
	}
	orWithout := ""
	if len(advised) < len(fitting) {
		orWithout = fmt.Sprintf("; if your cluster has no backup of Set %s, follow %s", q.Recover, status.NoBackupRunbook)
	}
	if advised == nil {
		return nil, fmt.Errorf("%s, but %w%s", problem, errNoBackup, orWithout)
	}
	return nil, &adviceError{fmt.Errorf("%s: nothing was changed: in place of the folder, name %s%s", problem, strings.Join(choices, "; or "), orWithout), advised}
}

// namesOnlyOthers reports whether the operator has named a folder whose backups are all from clusters of
// other names. The node's own data does not stand in for what the operator has expected there.
func (p *Plan) namesOnlyOthers(known lineage) bool {
	inFolder := filter(known, func(c *Copy) bool { return c.Origin == InFolder })
	return len(inFolder) > 0 && !slices.ContainsFunc(inFolder, func(c *Copy) bool { return c.Meta.Genesis.Cluster == p.request.Cluster })
}

// checkVersion refuses to recover data that this binary could not run.
func (p *Plan) checkVersion() error {
	version := p.Base.Meta.ClusterVersion()
	if version <= state.MaxVersion {
		return nil
	}
	return fmt.Errorf("%s has cluster version %d, but this release supports only %d: nothing was changed: use the newer release; to roll back, "+
		"recover from a backup that predates the upgrade, in a folder of its own, and then add the newer one with seqctl restore --merge",
		p.Base.Name, version, state.MaxVersion)
}

// checkLogins refuses settings without users if another copy has users. Older backups of the cluster do not count,
// because its users have been removed since.
func (p *Plan) checkLogins() error {
	withUsers := first(p.Visible, func(c *Copy) bool {
		return len(c.Meta.Users.List) > 0 && (c.Origin == OwnData || !p.Owns(c) || c.Made.After(p.Base.Made))
	})
	if withUsers == nil || len(p.Settings().Users.List) > 0 || p.request.AllowLoginsOff {
		return nil
	}
	return fmt.Errorf("logins will be off, so that anybody who reaches a node is served: %s has no users, although %s has: "+
		"nothing was changed: name a backup with users, or pass --allow-logins-off", p.Base.Name, withUsers.Name)
}

// concerns reports whether a copy may hold numbers that the target has issued. A cluster of the same name
// may: it can be one that this cluster has replaced, or a start at 1 by mistake. Its counters are
// loaded, because advancing a counter never repeats a number.
func (p *Plan) concerns(c, anchor *Copy) bool {
	return c.Meta == nil || p.Owns(c) || c.Meta.Genesis.Cluster == anchor.Meta.Genesis.Cluster
}

// canBeBase passes over a Set that was bootstrapped empty in a recovery. That Set has started its versions again, and its
// AllocSvrs know the bootstrap ID of the lost one.
func (p *Plan) canBeBase(c *Copy) bool {
	return c.Err == nil && c.Set == p.request.Recover && c.HasServed()
}

// chooseBase takes the settings from the most current copy of the anchor's cluster.
func (p *Plan) chooseBase(anchor *Copy) error {
	candidates := filter(p.Visible, func(c *Copy) bool { return c.ID() == anchor.ID() && p.canBeBase(c) })
	if len(candidates) == 0 && p.request.LacksBackup() && anchor.Err == nil {
		candidates = []*Copy{EmptyCopy(anchor.Meta, p.request.Recover, p.request.Sections)}
		p.Visible = append(p.Visible, candidates[0])
	}
	if len(candidates) == 0 {
		return fmt.Errorf("%s has no usable backup of Set %s here: nothing was changed: name a file of that Set; if there is none, follow %s",
			anchor.Whose(), p.request.Recover, status.NoBackupRunbook)
	}
	if !slices.Contains(candidates, anchor) {
		anchor = cmp.Or(first(candidates, (*Copy).Dated), candidates[0])
	}
	bySettings(candidates, anchor)
	if p.Base = candidates[0]; p.Base != anchor {
		p.note("taking the spaces, key ranges and users from %s, which is newer than %s", p.Base.Name, anchor.Name)
	}
	if p.Base.Meta.Users.Version != anchor.Meta.Users.Version {
		p.note("warning: the two may have different users: check seqctl user list afterwards")
	}
	p.ofCluster = filter(p.Visible, func(c *Copy) bool { return c.ID() == p.Base.ID() })
	err := cmp.Or(p.checkCreatedOnce(candidates), p.checkNotRehearsed(candidates))
	if err == nil {
		err = p.reconcile()
	}
	p.Visible = filter(p.Visible, p.bearsOnBase)
	return err
}

// bearsOnBase reports whether a copy may have keys of the Set that is recovered.
func (p *Plan) bearsOnBase(c *Copy) bool {
	return c.Set == p.Base.Set || c.Meta == nil || c.Ranges().Overlaps(p.recoveredRanges())
}
