package recovery

import (
	"iter"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Table has the last numbers of a space according to the application, which knows what it has stored.
// In a merge, each key of the space becomes the greater of its number here and its last known number in the
// copies. Margins are left out, so the space must then be exempt from the margin.
type Table struct {
	Space terms.Space
	// Exported is when the table was written.
	Exported time.Time
	// Rows visits each key once, in key order.
	Rows func(visit func(key terms.Key, last terms.Seq) error) error
	// Findings are the result of the latest merge.
	Findings
}

// Findings say how a Table relates to the copies.
type Findings struct {
	Tally Tally
	// Behind and Absent have the first few keys that the Tally counts as such.
	Behind, Absent []Example
	// DataAsOf is the time of the latest copy that has one of the table's restored keys.
	DataAsOf time.Time
	// Outdated is true if some keys count as behind because a copy is later than the table.
	Outdated bool
	// Witnessed is true if the space has continued from a file on this very node, which is still its Set's only
	// member, and no copy stems from another recovery. The node's data then shows every use since, so the table's date
	// does not matter.
	Witnessed bool
}

// Example is a key with its last numbers. Reserved is the end of its reserved range in the copies, or 0.
type Example struct {
	Key                         terms.Key
	InTable, InCopies, Reserved terms.Seq
}

const (
	examplesMax = 3
	// FileTimeTick is how far the kernel's time for a file can lag behind the clock.
	FileTimeTick = 20 * time.Millisecond
)

// Tally counts how the keys of a Table relate to the copies. Gaps at the end of a counter are ignored,
// because the application may have stored nothing in them.
//
// A copy does not show how much of a reserved range was used. A resident key even stands at 0 until it has used
// up its first range. But only an allocation makes a key reserve one, so such a key has issued numbers.
type Tally struct {
	// New keys are only in the table, and Absent keys have issued numbers but are not in it.
	New       uint64
	Ahead     uint64
	Unchanged uint64
	Behind    uint64
	Absent    uint64
	// Elsewhere counts the rows of other Sets.
	Elsewhere uint64
	// Excess is the margin that a restore without the table would need to cover all its numbers. The key
	// that needs it has the number ExcessAt.
	Excess   terms.Seq
	ExcessAt terms.Seq
}

// isExempt reports whether the copy's last restore has continued a space from a file.
func (c *Copy) isExempt(name string) bool {
	space, exists := terms.SpaceNamed(c.Meta.Spaces(), name)
	return exists && slices.Contains(c.Meta.Recovery.Exempt, space.ID)
}

// tableCursor reads a Table beside the copies of a merge.
type tableCursor struct {
	*Table
	restored func(terms.Key) bool
	// exempt has the copies in which the space has continued from a file.
	exempt map[*Copy]bool
	// hasOwnData is true if one of those is a data directory.
	hasOwnData bool
	// key and last are the current row. They are valid unless done is set.
	key  terms.Key
	last terms.Seq
	done bool
	err  error
	next func() (terms.Key, terms.Seq, bool)
	stop func()
}

func newTableCursor(t *Table, all []*Copy, restored func(terms.Key) bool) *tableCursor {
	t.Findings = Findings{}
	c := &tableCursor{Table: t, restored: restored, exempt: map[*Copy]bool{}}
	for _, saved := range all {
		if saved.isExempt(t.Space.Name) {
			c.exempt[saved], c.hasOwnData = true, c.hasOwnData || saved.Origin == OwnData
			recoveredElsewhere := saved.Missed > 0 || slices.ContainsFunc(all, func(c *Copy) bool { return !c.restoresAreIn(saved.Meta) })
			t.Witnessed = t.Witnessed || saved.Origin == OwnData && !recoveredElsewhere && len(saved.Meta.Stores) <= 1
		}
	}
	c.next, c.stop = iter.Pull2(func(yield func(terms.Key, terms.Seq) bool) {
		c.err = t.Rows(func(key terms.Key, last terms.Seq) error {
			if !yield(key, last) {
				return errStopped
			}
			return nil
		})
	})
	return c
}

// mayBeUsedSince reports whether a copy suggests that its current key has issued numbers since the export.
func (c *tableCursor) mayBeUsedSince(saved *cursor) bool {
	if !c.exempt[saved.Copy] {
		return false // The caller compares DataAsOf with the table's date.
	}
	later := saved.AsOf().Sub(c.Exported)
	// The space has continued from a file before, and this may be that file. Its last export precedes the next
	// backup only by moments, so the clocks get no allowance. Without the node's own data, nothing shows
	// which keys were used after that backup.
	return later > FileTimeTick && (saved.at.reserved || !c.hasOwnData)
}

func (c *tableCursor) advance() error {
	var ok bool
	c.key, c.last, ok = c.next()
	c.done = !ok
	return c.err
}

// apply takes a key's counter in the copies, and returns its final one. If the copies have none, known is
// false, and the counter has the value of an unused key as its most.
func (c *tableCursor) apply(n counter, known bool, copies []*cursor) (_ counter, keep bool, err error) {
	listed, restored := !c.done && c.key == n.key, c.restored(n.key)
	switch {
	case listed && restored:
		c.addRow(&n, copies)
		known = known || c.last > 0
		n.issued = max(n.issued, c.last)
	case listed:
		c.Tally.Elsewhere++
	case known && restored && (n.lastOutsideGaps() > 0 || n.open):
		c.Tally.Absent++
		c.Absent = withExample(c.Absent, &n, 0, copies)
	}
	c.skipReserved(&n, copies)
	n.most = n.issued
	if listed {
		err = c.advance()
	}
	return n, known, err
}

// skipReserved declares the rest of a key's reserved range as a gap. No copy shows how much of that range was used, so
// nothing could tell that the table lags within it. In an exact space, a range that waits for a margin holds only the
// margins of earlier recoveries.
func (c *tableCursor) skipReserved(n *counter, copies []*cursor) {
	for _, saved := range copies {
		if saved.has(n.key) && saved.at.bound > n.issued && (saved.at.reserved || !c.Space.Exact) {
			n.gaps = state.WithGap(n.gaps, state.Gap{From: n.issued + 1, To: saved.at.bound, Cause: state.CauseRestore})
			n.issued = saved.at.bound
		}
	}
}

// addRow counts the current row, whose key has the counter n in the copies.
func (c *tableCursor) addRow(n *counter, copies []*cursor) {
	usedSince := false
	for _, saved := range copies {
		if saved.has(n.key) {
			usedSince = usedSince || c.mayBeUsedSince(saved)
			if saved.AsOf().After(c.DataAsOf) {
				c.DataAsOf = saved.AsOf()
			}
		}
	}
	t := &c.Tally
	switch inCopies := n.lastOutsideGaps(); {
	case c.last < inCopies, usedSince:
		t.Behind++
		c.Outdated = c.Outdated || usedSince
		c.Behind = withExample(c.Behind, n, c.last, copies)
	case c.last == inCopies:
		t.Unchanged++
	case inCopies == 0 && !n.open:
		t.New++
	default:
		t.Ahead++
	}
	if c.last > n.most && c.last-n.most > t.Excess {
		t.Excess, t.ExcessAt = c.last-n.most, c.last
	}
}

func withExample(examples []Example, n *counter, inTable terms.Seq, copies []*cursor) []Example {
	if len(examples) == examplesMax {
		return examples
	}
	e := Example{Key: n.key, InTable: inTable, InCopies: n.lastOutsideGaps()}
	for _, saved := range copies { // n.most may include margins.
		if saved.has(n.key) && saved.at.reserved && saved.at.most > n.issued {
			e.Reserved = max(e.Reserved, saved.at.most)
		}
	}
	return append(examples, e)
}

// Restore is an earlier recovery or reopening, after which the Set's keys may have been used.
type Restore struct {
	At time.Time
	// Exports is as in backup.Recovered.
	Exports []int64
}

// Earlier returns the restores of which the copies and the journal know. A table must be later than all of them.
func (p *Plan) Earlier() (all []Restore) {
	for _, c := range p.Visible {
		all = append(all, Restore{At: c.lastRestore(), Exports: c.Recovered.Exports})
	}
	for _, e := range p.journal {
		// Another cluster may have divided the keys differently.
		if e.TargetID != p.Base.ID() || e.Sets == nil || slices.Contains(e.Sets, p.Base.Set) {
			all = append(all, Restore{At: time.UnixMilli(e.TimeMS), Exports: e.Exports})
		}
	}
	return all
}
