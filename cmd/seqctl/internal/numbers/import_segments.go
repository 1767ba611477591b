package numbers

import (
	"context"
	"errors"
	"fmt"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/internal/counters"
	"github.com/seqsvr/seqsvr/ids"
	"github.com/seqsvr/seqsvr/ids/counter"
	"github.com/seqsvr/seqsvr/internal/shell"
)

// segmentRow replaces the name of a segment generator by the key of its counter.
func segmentRow(row counters.Row) counters.Row {
	switch {
	case row.Err != nil:
	case row.IsField:
		row.Err = errors.New("a segment generator has no fields")
	case row.Number > ids.SegmentFloorMax:
		row.Err = fmt.Errorf("%d is too large for segment IDs: want at most 2^62", row.Number)
	default:
		row.Key, row.Err = ids.SegmentKey(row.Key)
	}
	return row
}

// checkGenerators refuses to start a segment generator in the wrong space, and to advance one that may be running.
func (im *importing) checkGenerators(ctx context.Context, cl *client.Client) error {
	if !im.segments {
		return nil
	}
	return im.eachTarget(func(t client.Target) error {
		current, err := counter.Reached(ctx, cl, t.Key.Space(), t.Key.Text(), t.To)
		if err != nil || current == 0 || current >= t.To || im.ifMissing {
			return err
		}
		return fmt.Errorf("the counter %s is in use, at %d, and running generators would go on issuing IDs below %d: use a new name, "+
			"or, if none is running, first run \"seqctl --space %s advance %s --to %[3]d\"",
			t.Key.Text(), current, t.To, t.Key.Space(), shell.Quote(t.Key.Text()))
	})
}
