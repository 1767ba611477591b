package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/backup/bucket"
	"github.com/seqsvr/seqsvr/storesvr/state/growth"
)

// clockSlack is how far the dates of two stores' backups may disagree with their order in the log.
const clockSlack = 10 * time.Second

// sameLog reports whether c was taken from the same Raft log as old, with no restore between them. The
// header of a backup of a stopped store does not say, because its last entries may be uncommitted.
func (c *Copy) sameLog(old *Copy) bool {
	if headerTells := old.Heading.Applied > 0; !headerTells {
		return false
	}
	sameCluster := old.Meta == nil || old.ID() == c.ID() // Without metadata, the bootstrap ID must suffice.
	sameBootstrap := c.Set == old.Set && old.Covers.BootstrapID == c.Meta.Genesis.BootstrapID
	noRestoreBetween := old.Covers.Floor == c.Untouched // Every restore and reopen raises it.
	return sameCluster && sameBootstrap && noRestoreBetween && c.wasOpen()
}

func (c *Copy) index() uint64 { return cmp.Or(c.Applied, c.Heading.Applied) }

// follows reports whether c is from no earlier in the same log. Indexes repeat after a rollback, so the
// date and the recorded growth must agree.
func (c *Copy) follows(old *Copy) bool {
	indexAgrees := old.index() <= c.Applied
	notOlder := !old.Made.After(c.Made)
	olderOnlyByClock := old.Err == nil && old.index() < c.Applied && old.Made.Sub(c.Made) < clockSlack
	grown := max(c.Covers.Growth, c.Meta.Recovery.Growth.Total)
	growthAgrees := old.Covers.Growth <= grown+growth.BaseMargin/2
	return c != old && c.sameLog(old) && indexAgrees && (notOlder || olderOnlyByClock) && growthAgrees
}

// showsRollbackOf reports whether the log went back after old was made.
func (c *Copy) showsRollbackOf(old *Copy) bool {
	earlierInLog := c.Applied < old.index()
	clearlyLater := c.Made.Sub(old.Made) > clockSlack
	return c.sameLog(old) && earlierInLog && clearlyLater
}

// succeedsInOtherSet reports whether c is a later copy of another Set of the same cluster, with no restore
// since old. Any keys that the two share were then migrated to c's Set.
func (c *Copy) succeedsInOtherSet(old *Copy) bool {
	otherSetOfCluster := c.ID() == old.ID() && c.Set != old.Set
	later := c.Made.After(old.Made)
	newerMap := c.Meta.Published.Map.Version > old.Meta.Published.Map.Version
	knowsItsMigrations := c.lastMigration() >= old.lastMigration()
	restoredSince := slices.ContainsFunc(c.Meta.Recovery.Restores, func(ms int64) bool { return ms >= old.Made.UnixMilli() })
	return otherSetOfCluster && c.wasOpen() && later && newerMap && knowsItsMigrations && !restoredSince
}

// continuation returns a later copy of the same Set if the heads show that old adds nothing to the
// others, and otherwise nil.
func (p *Plan) continuation(old *Copy, others []*Copy) *Copy {
	later := first(others, func(c *Copy) bool { return c.follows(old) })
	rolledBack := func(c *Copy) bool { return c.showsRollbackOf(old) }
	if later == nil || slices.ContainsFunc(p.Visible, rolledBack) {
		return nil
	}
	if old.Meta == nil { // Only a checksum of its ranges is known.
		return first(others, func(c *Copy) bool {
			keptItsKeys := c.lastMigration() == 0 || c.Covers.Ranges == old.Covers.Ranges
			return c.follows(old) && keptItsKeys
		})
	}
	rest := p.needed(old.Ranges())
	for _, c := range others {
		if c.follows(old) || c.succeedsInOtherSet(old) {
			if rest = rest.without(c.Ranges()); len(rest) == 0 {
				return later
			}
		}
	}
	return nil
}

// required reports whether a copy is loaded even if it seems to add nothing.
func (p *Plan) required(c *Copy) bool { return c == p.Base || c.Origin >= OwnData }

func (p *Plan) leaveOutContinued() {
	p.Load = slices.Clone(p.Visible)
	for i, c := range slices.Backward(p.Visible) {
		if !p.required(c) && p.continuation(c, p.Load) != nil {
			p.Load = slices.Delete(p.Load, i, i+1)
		}
	}
}

// checkUnreadable refuses while a copy that may be ahead cannot be read.
func (p *Plan) checkUnreadable(all []*Copy) error {
	var problems, flags []string
	archived := 0
	for _, c := range filter(all, func(c *Copy) bool { return c.Err != nil }) {
		ofUnaffectedSet := p.Base != nil && !p.bearsOnBase(c)
		switch later := p.continuation(c, p.Visible); {
		case ofUnaffectedSet:
		case later != nil:
			p.note("%s cannot be read, but %s continues it: %v", c.Name, later.Name, c.Err)
		case errors.Is(c.Err, bucket.ErrArchived) && p.hasLaterByName(c):
			archived++
		default:
			problems = append(problems, fmt.Sprintf("%s may have newer data, but cannot be read (%v)", c.Name, c.Err))
			flags = append(flags, Flag(c.Name))
		}
	}
	if archived > 0 {
		p.note("assuming that %d archived backups add nothing, because their names show that they are older", archived)
	}
	if problems == nil {
		return nil
	}
	return errors.New(strings.Join(problems, "; ") + ": nothing was changed: make it readable, or repeat the command with " +
		strings.Join(flags, " ") + ", and with another node's newest backup or " +
		adviseMargin(p.Load) + " that covers what is lost")
}

// hasLaterByName reports whether a store's name for old shows that its Set has a later, readable copy.
func (p *Plan) hasLaterByName(old *Copy) bool {
	name := baseName(old.Name)
	made := backup.TimeIn(name)
	return !made.IsZero() && slices.ContainsFunc(p.Visible, func(c *Copy) bool {
		sameSet := p.Owns(c) && strings.HasPrefix(name, c.Set+"-")
		return sameSet && c.Dated() && c.Made.After(made)
	})
}
