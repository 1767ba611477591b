package msglog

import (
	"context"
	"fmt"
	"time"
)

// Follow is like Read, for a reader to which seqsvr has reported a number, usually through WatchKeys.
// A number is reported before its message is stored, so Follow waits until it has messages or its
// cursor reaches issued. Repeat it while the cursor is below issued. After that, no query is needed
// until the watch reports a higher number.
//
// A Gateway does this for many conversations, with few queries.
//
// If the number is still absent after Config.Grace, Follow voids it, so that a late writer has to take
// a new one. Pass only a number that seqsvr reported for this conversation, and never one from a
// device: appends fail while the counter is below it.
func (l *Log) Follow(ctx context.Context, conversation string, cursor, issued int64, limit int) (Page, error) {
	if err := l.checkText("conversation", conversation); err != nil {
		return Page{}, fmt.Errorf("msglog: %w", err)
	}
	start, purged := time.Now(), false
	for {
		page, err := l.Read(ctx, conversation, cursor, limit)
		if err != nil {
			return Page{}, err
		}
		page.Purged = page.Purged || purged
		if len(page.Messages) > 0 || page.Cursor >= issued {
			return page, nil
		}
		cursor, purged = page.Cursor, page.Purged
		if time.Since(start) < l.cfg.Grace {
			err = pause(ctx, start)
		} else {
			err = l.voidWhenUnlocked(ctx, []span{{position{conversation, cursor + 1}, issued}})
		}
		if err != nil {
			return Page{}, fmt.Errorf("msglog: following %q to %d: %w", conversation, issued, err)
		}
	}
}
