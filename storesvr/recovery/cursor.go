package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// counter is one key of a copy.
type counter struct {
	key terms.Key
	// issued is the last number that is known to be issued or in a gap. most is the highest that may
	// have been issued.
	issued, most terms.Seq
	// bound is the end of the key's reserved range, or issued if it has none.
	bound terms.Seq
	gaps  []state.Gap
	// open is true if the key may have issued more than its copy knows. reserved is true if it could still do so
	// when the copy was made, without a write to the stores.
	open, reserved bool
}

// cursor reads a copy's counters in key order.
type cursor struct {
	*Copy
	*Share
	// ownID maps the ID of a space in the merge to its ID in the copy.
	ownID map[terms.SpaceID]terms.SpaceID
	// at is the current counter. It is valid unless done is set.
	at   counter
	done bool
	err  error
	next func() (counter, bool)
	stop func()
}

var errStopped = errors.New("the cursor was stopped")

// newCursor returns a cursor before the first counter. Its keys are those of a cluster with the given
// spaces. It skips the counters that have no place there.
func newCursor(ctx context.Context, c *Copy, share *Share, into []terms.Space) *cursor {
	cur := &cursor{Copy: c, Share: share, ownID: map[terms.SpaceID]terms.SpaceID{}}
	// A file has its spaces in the order of its own IDs. Where the other cluster's order differs, the
	// file is read once more. scanOf says in which reading a space is due.
	scanOf, scans := map[terms.SpaceID]int{}, 1
	var previous terms.SpaceID
	for _, space := range slices.SortedFunc(slices.Values(into), func(a, b terms.Space) int { return cmp.Compare(a.ID, b.ID) }) {
		if own, ok := match(c.Meta.Spaces(), space); ok {
			if own.ID < previous {
				scans++
			}
			cur.ownID[space.ID], scanOf[own.ID], previous = own.ID, scans-1, own.ID
		}
	}
	cur.next, cur.stop = iter.Pull(func(yield func(counter) bool) {
		for i := 0; i < scans && cur.err == nil; i++ {
			cur.err = c.each(ctx, func(n backup.Counter) error {
				if scanOf[n.Space.ID] != i {
					return nil
				}
				if key, err := Locate(into, n); err == nil && key.Position() == n.Key.Position() &&
					!yield(counter{key: key, issued: n.Issued, most: n.Most, bound: n.Bound, gaps: n.Gaps, open: n.Most > n.Issued, reserved: n.Reserved}) {
					return errStopped
				}
				return nil
			})
		}
	})
	return cur
}

// owns reports whether the copy's Set owned a key of the merge.
func (c *cursor) owns(key terms.Key) bool {
	var ok bool
	key.Space, ok = c.ownID[key.Space]
	return ok && c.Meta.Owns(key)
}

func (c *cursor) advance() error {
	var ok bool
	c.at, ok = c.next()
	c.done = !ok
	return c.err
}

func (c *Copy) each(ctx context.Context, visit func(backup.Counter) error) error {
	if c.isEmpty() {
		return nil
	}
	r, err := c.Open(ctx)
	if err != nil {
		return fmt.Errorf("read %s again: %w", c.Name, err)
	}
	defer r.Close()
	again, err := backup.Read(r, visit)
	if err == nil && again.Checksum != c.Checksum {
		err = errors.New("it has changed")
	}
	if err != nil {
		return fmt.Errorf("read %s again: %w", c.Name, err)
	}
	return ctx.Err()
}

// mostAfterMissed returns the most that the current key can have reached in the restores that the copy has
// missed. If its space is exempt, such a restore may also have added the margins that the copy includes.
func (c *cursor) mostAfterMissed() terms.Seq {
	most := c.at.most
	if c.Missed > 0 {
		space := c.ownID[c.at.key.Space]
		waived := c.Meta.UntouchedUnlessExempt(space) - c.Meta.UntouchedIn(space)
		most = min(most+waived, terms.MaxSeq)
	}
	return c.withMissed(most)
}

// lastOutsideGaps returns the last number that is known to be issued, or 0.
func (n *counter) lastOutsideGaps() terms.Seq {
	return n.lastBefore(func(state.Gap) bool { return true })
}

// lastClaimed is lastOutsideGaps, but includes an advance, whose numbers may be in use elsewhere.
func (n *counter) lastClaimed() terms.Seq {
	return n.lastBefore(func(g state.Gap) bool { return g.Cause != state.CauseAdvance })
}

// lastBefore returns the counter without the gaps at its end that are ignored.
func (n *counter) lastBefore(ignored func(state.Gap) bool) terms.Seq {
	last := n.issued
	for i := len(n.gaps) - 1; i >= 0 && n.gaps[i].To == last && ignored(n.gaps[i]); i-- {
		last = n.gaps[i].From - 1
	}
	return last
}
