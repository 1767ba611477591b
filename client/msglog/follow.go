package msglog

import (
	"context"
	"database/sql"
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
			err = l.voidIssued(ctx, position{conversation, issued}, cursor)
		}
		if err != nil {
			return Page{}, fmt.Errorf("msglog: following %q to %d: %w", conversation, issued, err)
		}
	}
}

// voidIssued voids a number that has no later row, as its own writer would. It gives up once there is
// a row to read after the cursor. As in void, one reader polls a hung writer, and the others wait.
func (l *Log) voidIssued(ctx context.Context, issued position, cursor int64) error {
	_, leave, err := enter(ctx, gateKey{l.db, issuedGate, l.cfg.Table, issued.conversation, cursor}, 1)
	if err != nil {
		return err
	}
	defer leave()
	return l.retry(ctx, func() error {
		covers, err := l.covered(ctx, l.db, issued)
		if err != nil || covers[0].last > cursor {
			return err
		}
		return l.writeVoids(ctx, func(tx *sql.Tx) error {
			next := position{issued.conversation, cursor + 1}
			if err := l.failIfLocked(ctx, tx, spansAt([]position{next, issued})); err != nil {
				return err
			}
			return l.insert(ctx, tx, []*claim{{position: issued, voidGap: true}}, nil, nil)
		})
	})
}
