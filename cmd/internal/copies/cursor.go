package copies

import (
	"context"
	"errors"
	"fmt"
	"iter"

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
	gaps         []state.Gap
}

// cursor reads a copy's counters in key order.
type cursor struct {
	*Copy
	*Share
	// at is the current counter. It is valid unless done is set.
	at   counter
	done bool
	err  error
	next func() (counter, bool)
	stop func()
}

var errStopped = errors.New("the cursor was stopped")

// newCursor returns a cursor before the first counter. It skips the spaces that the given metadata
// does not define in the same way, and records one of them in share.
func newCursor(ctx context.Context, c *Copy, share *Share, into *state.Meta) *cursor {
	cur := &cursor{Copy: c, Share: share}
	matches := map[terms.SpaceID]bool{}
	for _, own := range c.Meta.Spaces() {
		for _, other := range into.Spaces() {
			matches[own.ID] = matches[own.ID] || own.Layout() == other.Layout()
		}
	}
	cur.next, cur.stop = iter.Pull(func(yield func(counter) bool) {
		cur.err = c.each(ctx, func(n backup.Counter, issued terms.Seq, gaps []state.Gap) error {
			if !matches[n.Space.ID] {
				share.ForeignSpace = n.Space.Name
			} else if !yield(counter{key: n.Key, issued: issued, most: n.Most, gaps: gaps}) {
				return errStopped
			}
			return nil
		})
	})
	return cur
}

func (c *cursor) advance() error {
	var ok bool
	c.at, ok = c.next()
	c.done = !ok
	return c.err
}

func (c *Copy) each(ctx context.Context, visit func(backup.Counter, terms.Seq, []state.Gap) error) error {
	r, err := c.Open(ctx)
	if err != nil {
		return fmt.Errorf("read %s again: %w", c.Name, err)
	}
	defer r.Close()
	again, err := backup.ReadHistory(r, visit)
	if err == nil && again.Checksum != c.Checksum {
		err = errors.New("it has changed")
	}
	if err != nil {
		return fmt.Errorf("read %s again: %w", c.Name, err)
	}
	return ctx.Err()
}
