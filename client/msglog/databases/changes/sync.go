package changes

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/msglog"
)

// lateWriters is how long a message may still appear inside a gap.
const lateWriters = time.Minute

// Place is how far a device that polls has got in one conversation.
type Place struct {
	// Cursor is 0, or the cursor of a page.
	Cursor int64
	// GapEnd is the end of a gap that the device has found empty. It is never a cursor, because that would skip a late
	// message. ReadAgain is when the gap gets its last read, or zero after that read.
	GapEnd    int64
	ReadAgain time.Time
}

// Sync sends a device its new messages, and updates its places. It reads only the conversations that have news.
// A conversation that cannot be read does not stop the others.
func Sync(ctx context.Context, numbers *client.Client, log *msglog.Log, space string, places map[string]*Place, send func(string, msglog.Page)) (failures error) {
	var marks []client.Mark
	for room, p := range places {
		marks = append(marks, client.Mark{Key: client.In(space, room), Last: p.Cursor})
	}
	ends := map[string]int64{} // A busy room may never be without news, so the call ends at the first number that it learns.
	for len(marks) > 0 {
		differences, err := numbers.Diff(ctx, marks)
		failures, marks = errors.Join(failures, err), nil
		for _, d := range differences {
			if d.Err != nil { // The error of Diff has reported it.
				continue
			}
			room := d.Key.Text()
			page, err := places[room].read(ctx, log, d)
			failures = errors.Join(failures, err)
			if len(page.Messages) > 0 || page.Purged {
				send(room, page)
			}
			ends[room] = cmp.Or(ends[room], d.Current)
			if page.Cursor > d.Last && page.Cursor < ends[room] {
				marks = append(marks, client.Mark{Key: d.Key, Last: page.Cursor})
			}
		}
	}
	return failures
}

// read returns the next page, or an empty one without a query if there is no news.
func (p *Place) read(ctx context.Context, log *msglog.Log, d client.Difference) (page msglog.Page, err error) {
	began, knownGap := time.Now(), d.Current == p.GapEnd
	if d.Missing == 0 || knownGap && (p.ReadAgain.IsZero() || began.Before(p.ReadAgain)) {
		return page, nil
	}
	if d.InHoles >= 0 && d.InHoles < d.Missing { // A number was issued. Follow waits for its message, or voids it.
		page, err = log.Follow(ctx, d.Key.Text(), p.Cursor, d.Current, msglog.MaxLimit)
	} else {
		page, err = log.Read(ctx, d.Key.Text(), p.Cursor, msglog.MaxLimit)
	}
	switch {
	case err != nil:
	case page.Cursor > p.Cursor:
		p.Cursor = page.Cursor
	case knownGap:
		p.ReadAgain = time.Time{}
	case d.InHoles == d.Missing:
		p.GapEnd, p.ReadAgain = d.Current, began.Add(lateWriters)
	}
	return page, err
}
