package msglog

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// Message is a stored message.
type Message struct {
	Seq  int64
	ID   string
	Body []byte
	// Time is from the writer's clock, so a later message may have an earlier time.
	Time time.Time
}

// Page is the result of Read.
type Page struct {
	// Messages is in ascending order. It is empty only if the reader has caught up.
	Messages []Message
	// Cursor is the argument for the next Read.
	Cursor int64
	// Purged reports that history after the given cursor was purged, and has been skipped.
	Purged bool
}

// ErrCursorAhead means that a cursor is beyond the conversation's last row. It belongs to another
// conversation, or the database has lost commits.
var ErrCursorAhead = errors.New("the cursor is beyond the end of the conversation")

// MaxLimit is the maximum number of messages in one Read.
const MaxLimit = 1000

// Read returns up to limit messages after a cursor. Pass 0 to start at the beginning. If the next
// message is absent but a later one exists, Read waits up to Config.Grace for it. Read also waits
// if that message is being committed.
func (l *Log) Read(ctx context.Context, conversation string, cursor int64, limit int) (Page, error) {
	if cursor < 0 || limit < 1 || limit > MaxLimit {
		return Page{}, fmt.Errorf("msglog: cursor %d and limit %d: want a cursor from 0 and a limit from 1 to %d", cursor, limit, MaxLimit)
	}
	page, err := l.read(ctx, conversation, cursor, limit, "body")
	if err != nil {
		return Page{}, fmt.Errorf("msglog: reading %q after %d: %w", conversation, cursor, err)
	}
	return page, nil
}

// row is a table row. Its ID is empty if it is a placeholder for unused numbers.
type row struct {
	Message
	last int64
}

// noBody is an SQL expression for an empty body, which avoids transferring the real one.
const noBody = "SUBSTR(body, 1, 0)"

func (l *Log) read(ctx context.Context, conversation string, cursor int64, limit int, body string) (Page, error) {
	page := Page{Cursor: cursor}
	start, awaited := time.Now(), int64(0)
	for {
		rows, err := l.rows(ctx, conversation, page.Cursor, limit, body)
		if err != nil {
			return page, err
		}
		if page.Cursor > 0 && !slices.ContainsFunc(rows, func(r row) bool { return r.last >= page.Cursor }) {
			return page, ErrCursorAhead
		}
		before := page.Cursor
		rows = page.advance(rows, limit)
		switch {
		case len(page.Messages) > 0, len(rows) == 0 && page.Cursor == before:
			return page, nil
		case len(rows) == 0:
			continue
		case rows[0].Seq > awaited:
			start, awaited = time.Now(), rows[len(rows)-1].Seq
		}
		// Stop waiting for a missing message once the row after it is older than the grace period.
		// The writer's clock may be ahead, so also limit the wait by the local clock.
		var overdue []int64
		last := page.Cursor
		for _, r := range rows {
			if time.Since(r.Time) < l.cfg.Grace && (r.Seq > awaited || time.Since(start) < l.cfg.Grace) || len(overdue) > MaxLimit {
				break
			}
			overdue, last = append(overdue, following(last, min(r.Seq-last-1, fenceWidth))...), r.last
		}
		if len(overdue) > 0 {
			err = l.void(ctx, conversation, overdue)
		} else {
			err = pause(ctx, start)
		}
		if err != nil {
			return page, err
		}
	}
}

// advance moves consecutive rows into the page, and returns the rest. It stops when the page is
// full or the next sequence number has no row.
func (p *Page) advance(rows []row, limit int) []row {
	for ; len(rows) > 0 && rows[0].Seq-1 <= p.Cursor && len(p.Messages) < limit; rows = rows[1:] {
		r := rows[0]
		if r.last <= p.Cursor {
			continue
		}
		if r.ID != "" {
			p.Messages = append(p.Messages, r.Message)
		}
		p.Cursor, p.Purged = r.last, p.Purged || r.Seq == 0
	}
	return rows
}

// rows returns the rows after the cursor. For a consistent view, the same query also returns the
// row that records purges (seq 0) and the last row at or before the cursor.
func (l *Log) rows(ctx context.Context, conversation string, cursor int64, limit int, body string) (all []row, err error) {
	const columns = "SELECT seq, last_seq, created_ms, message_id, "
	found, err := l.db.QueryContext(ctx, l.sql(
		columns+noBody+" AS body FROM $T WHERE conversation = ? AND seq = 0 UNION ALL "+
			"SELECT * FROM ("+columns+body+" AS body FROM $T WHERE conversation = ? AND seq > ? ORDER BY seq LIMIT ?) later UNION ALL "+
			"SELECT * FROM ("+columns+noBody+" AS body FROM $T WHERE conversation = ? AND seq <= ? ORDER BY seq DESC LIMIT 1) earlier ORDER BY seq"),
		conversation, conversation, cursor, limit, conversation, cursor)
	if err != nil {
		return nil, err
	}
	defer found.Close()
	for found.Next() {
		var r row
		var id sql.NullString
		var created int64
		if err := found.Scan(&r.Seq, &r.last, &created, &id, &r.Body); err != nil {
			return nil, err
		}
		r.ID, r.Time = id.String, time.UnixMilli(created)
		all = append(all, r)
	}
	return all, found.Err()
}

// Unread counts the stored messages after each conversation's read position. Unused numbers are not
// counted. The cost is proportional to the number of unread messages.
func (l *Log) Unread(ctx context.Context, read map[string]int64) (map[string]int64, error) {
	const perQuery = 100
	unread := make(map[string]int64, len(read))
	for conversations := range slices.Chunk(slices.Collect(maps.Keys(read)), perQuery) {
		args, counts := make([]any, 0, 2*len(conversations)), make([]any, len(conversations))
		for i, c := range conversations {
			args, counts[i] = append(args, c, read[c]), new(int64)
		}
		query := "SELECT " + strings.Repeat(", (SELECT COUNT(message_id) FROM $T WHERE conversation = ? AND seq > ?)", len(conversations))[2:]
		if err := l.db.QueryRowContext(ctx, l.sql(query), args...).Scan(counts...); err != nil {
			return nil, fmt.Errorf("msglog: counting unread messages: %w", err)
		}
		for i, c := range conversations {
			unread[c] = *counts[i].(*int64)
		}
	}
	return unread, nil
}

// Purge deletes the stored messages up to a number, in one transaction, and forgets their IDs. It
// leaves one row that records the purge for readers. Never delete rows yourself: a late writer
// could then store a message that readers have already passed.
func (l *Log) Purge(ctx context.Context, conversation string, through int64) error {
	if err := l.purge(ctx, conversation, through); err != nil {
		return fmt.Errorf("msglog: purging %q through %d: %w", conversation, through, err)
	}
	return nil
}

func (l *Log) purge(ctx context.Context, conversation string, through int64) (err error) {
	// Read the range first. Reading marks its unused numbers, so a slow writer cannot add a message
	// there during the purge.
	var page Page
	for more := true; more && page.Cursor < through; more = len(page.Messages) > 0 {
		if page, err = l.read(ctx, conversation, page.Cursor, MaxLimit, noBody); err != nil {
			return err
		}
	}
	floor, _, err := l.covered(ctx, l.db, conversation, min(through, page.Cursor))
	if err != nil || floor == 0 {
		return err
	}
	if err := l.void(ctx, conversation, []int64{0}); err != nil {
		return err
	}
	tx, err := l.db.BeginTx(ctx, &sql.TxOptions{Isolation: l.dialect.isolation})
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }()
	if _, err := tx.ExecContext(ctx, l.sql("UPDATE $T SET last_seq = ? WHERE conversation = ? AND seq = 0 AND last_seq < ?"), floor, conversation, floor); err != nil {
		return err
	}
	if _, err := tx.ExecContext(ctx, l.sql("DELETE FROM $T WHERE conversation = ? AND seq > 0 AND seq <= ?"), conversation, floor); err != nil {
		return err
	}
	return tx.Commit()
}
