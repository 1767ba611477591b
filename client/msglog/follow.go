package msglog

import (
	"cmp"
	"context"
	"fmt"
	"math"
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
	if err := cmp.Or(l.checkText("conversation", conversation), l.checkRead(conversation, cursor, limit)); err != nil {
		return Page{}, fmt.Errorf("msglog: %w", err)
	}
	var w wait
	for start, purged := time.Now(), false; ; {
		page, err := l.readWaiting(ctx, &w, conversation, cursor, math.MaxInt64, limit, l.payload(nil))
		page.Purged = page.Purged || purged
		if err == nil && (len(page.Messages) > 0 || page.Cursor >= issued) {
			l.emit(w.end(nil)...)
			return page, nil
		}
		if err == nil {
			cursor, purged = page.Cursor, page.Purged
			absent := span{position{conversation, cursor + 1}, issued}
			l.emit(w.at(l, absent.position)...)
			if time.Since(start) < l.cfg.Grace {
				err = pause(ctx, start)
			} else {
				err = l.voidWhenUnlocked(ctx, []span{absent}, start)
			}
		}
		if err != nil {
			w.finish(l, &err)
			return Page{}, fmt.Errorf("msglog: following %q to %d: %w", conversation, issued, err)
		}
	}
}
