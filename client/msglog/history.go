package msglog

import (
	"context"
	"fmt"
	"math"
	"slices"
)

// Tail returns a conversation's newest messages, up to limit. Pass the page's Cursor to Read for
// later messages, and its first message's Seq to Before for earlier ones. Together these calls miss
// no message. Tail waits for absent numbers within its page as Read does, and its cost does not
// depend on the length of the history.
func (l *Log) Tail(ctx context.Context, conversation string, limit int) (Page, error) {
	page, err := l.lastPage(ctx, conversation, math.MaxInt64, limit)
	if err != nil {
		return Page{}, fmt.Errorf("msglog: reading the end of %q: %w", conversation, err)
	}
	return page, nil
}

// Before returns the last messages with numbers below seq, up to limit, in ascending order. The
// page is empty at the start of the history. No message ever appears between the page's first
// message and seq, so Before waits for absent numbers there as Read does.
func (l *Log) Before(ctx context.Context, conversation string, seq int64, limit int) (Page, error) {
	if seq < 1 {
		return Page{}, fmt.Errorf("msglog: reading %q before %d: %w", conversation, seq, invalid("want the number of a message"))
	}
	page, err := l.lastPage(ctx, conversation, seq-1, limit)
	if err == nil && page.Cursor < seq-1 {
		err = ErrCursorAhead
	}
	if err != nil {
		return Page{}, fmt.Errorf("msglog: reading %q before %d: %w", conversation, seq, err)
	}
	return page, nil
}

// isMessage is an SQL condition that excludes placeholders. With "message_id IS NOT NULL" alone, a
// planner may choose the index of the IDs, and sort the whole conversation. The second term is
// true for every message, and needs a column that this index lacks.
const isMessage = "COALESCE(message_id, '') <> '' AND last_seq <> 0"

// lastPage returns the last messages up to a number. It finds where the page starts, and reads
// forwards from there, so that absent numbers are treated exactly as in Read.
func (l *Log) lastPage(ctx context.Context, conversation string, through int64, limit int) (Page, error) {
	if limit < 1 || limit > MaxLimit {
		return Page{}, invalid("limit %d: want 1 to %d", limit, MaxLimit)
	}
	if err := l.checkText("conversation", conversation); err != nil {
		return Page{}, err
	}
	if err := l.checkTable(ctx); err != nil {
		return Page{}, err
	}
	var page Page
	var end, floor int64
	err := l.db.QueryRowContext(ctx, l.sql(`SELECT
		COALESCE((SELECT seq - 1 FROM $T WHERE conversation = ? AND seq <= ? AND `+isMessage+` ORDER BY seq DESC LIMIT 1 OFFSET ?), 0),
		COALESCE((SELECT last_seq FROM $T WHERE conversation = ? ORDER BY seq DESC LIMIT 1), 0),
		COALESCE((SELECT last_seq FROM $T WHERE conversation = ? AND `+purgeMarker+`), 0)`),
		conversation, through, limit-1, conversation, conversation).Scan(&page.Cursor, &end, &floor)
	if err != nil {
		return Page{}, err
	}
	// The end is fixed now, so that a busy conversation cannot keep the call going.
	end = min(max(end, floor), through)
	for page.Cursor < end {
		next, err := l.read(ctx, conversation, page.Cursor, end, limit, "body")
		if err != nil {
			return Page{}, err
		}
		if next.Cursor == page.Cursor {
			return Page{}, ErrCursorAhead
		}
		if next.Purged {
			page = Page{Purged: true}
		}
		page.Messages = append(page.Messages, next.Messages...)
		page.Cursor = min(next.Cursor, end)
	}
	page.Messages = slices.DeleteFunc(page.Messages, func(m Message) bool { return m.Seq > end })
	// Slow writers may have added messages in the meantime.
	if extra := len(page.Messages) - limit; extra > 0 {
		page.Messages, page.Purged = page.Messages[extra:], false
	}
	return page, nil
}
