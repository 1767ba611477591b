package msglog

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"time"
)

// Each row covers the numbers from seq to last_seq:
//
//   - A message covers one number. So does a placeholder (void row), which has no message_id.
//   - A long gap gets fenceWidth consecutive placeholders. The last one covers the rest of the gap.
//   - The row with seq 0 covers the purged numbers. Its last_seq is called the floor.
//
// A slow writer must not store a message in a gap that readers have passed. Most numbers of a long
// gap have no row of their own, so the primary key alone cannot prevent this. A writer that is more
// than fenceWidth past the preceding row must therefore insert the placeholders too, which fails if
// they already exist.
//
// docs/reference/message-table.md specifies these rules for other implementations.

// fenceWidth is how many placeholder rows mark a long run of unused numbers. All processes that
// share a table must use the same value.
const fenceWidth = 32

// position is a number in a conversation.
type position struct {
	conversation string
	seq          int64
}

// ticket is an allocated number that has no row yet.
type ticket struct {
	position
	// voidGap allows the writer to void a long gap below the number.
	voidGap bool
	// last is the highest covered number below this one, as of the latest attempt.
	last int64
}

func (t *ticket) taken() bool     { return t.last >= t.seq }
func (t *ticket) afterGap() bool  { return t.seq-t.last > fenceWidth }
func (t *ticket) mustWait() bool  { return t.afterGap() && !t.voidGap }
func (t *ticket) below() position { return position{t.conversation, t.seq - 1} }

// errFenced means that the rules forbid at least one of the rows. The tickets tell which.
var errFenced = errors.New("a number is taken, or too many lower numbers are still absent")

// insert adds one row per ticket, with the same ID and body. A nil ID makes them placeholders. It
// must check for purged numbers itself: their rows are deleted, so the primary key would not reject
// them.
func (l *Log) insert(ctx context.Context, tx *sql.Tx, tickets []*ticket, id *string, body []byte) error {
	own, below := make([]position, len(tickets)), make([]position, len(tickets))
	for i, c := range tickets {
		own[i], below[i] = c.position, c.below()
	}
	from, args := l.spanTable(spansAt(own))
	query := "INSERT INTO $T (conversation, seq, last_seq, created_ms, message_id, body) SELECT column2, column3, column3, ?, ?, ? FROM " + from
	if _, err := tx.ExecContext(ctx, l.sql(query), append([]any{time.Now().UnixMilli(), id, body}, args...)...); err != nil {
		return err
	}
	covers, err := l.covered(ctx, tx, below...)
	if err != nil {
		return err
	}
	for i, c := range tickets {
		c.last = covers[i].last
	}
	var fences []span
	for _, c := range tickets {
		if c.taken() || c.mustWait() {
			return errFenced
		}
		if c.afterGap() {
			fences = append(fences, following(c.conversation, c.last, fenceWidth)...)
			fences[len(fences)-1].last = c.seq - 1
		}
	}
	if len(fences) == 0 {
		return nil
	}
	if err := l.insertVoids(ctx, tx, fences, ""); err != nil {
		return err
	}
	// A concurrent purge may have deleted the rows with which the placeholders should conflict.
	covers, err = l.covered(ctx, tx, below...)
	if err != nil {
		return err
	}
	for i, c := range tickets {
		if c.afterGap() && covers[i].floor > c.last {
			return errFenced
		}
	}
	return nil
}

type querier interface {
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
}

// cover is the last_seq column of the last row at or before a position, and the highest purged
// number. The first is never less than the second.
type cover struct{ last, floor int64 }

// covered returns the cover of each position, in one statement.
func (l *Log) covered(ctx context.Context, q querier, positions ...position) ([]cover, error) {
	const selection = `SELECT column1,
		COALESCE((SELECT last_seq FROM $T WHERE conversation = column2 AND seq <= column3 ORDER BY seq DESC LIMIT 1), 0),
		COALESCE((SELECT last_seq FROM $T WHERE conversation = column2 AND ` + purgeMarker + `), 0)`
	query, args := l.forEach(selection, spansAt(positions))
	covers := make([]cover, len(positions))
	err := l.query(ctx, q, query, args, func(rows *sql.Rows) error {
		var i int
		var last, floor int64
		err := rows.Scan(&i, &last, &floor)
		covers[i] = cover{max(last, floor), floor}
		return err
	})
	return covers, err
}

// span is the numbers that a placeholder covers.
type span struct {
	position
	last int64
}

// following returns a span for each of the n numbers after last.
func following(conversation string, last, n int64) (spans []span) {
	for i := range n {
		seq := last + 1 + i
		spans = append(spans, span{position{conversation, seq}, seq})
	}
	return spans
}

// insertVoids inserts one placeholder row per span. The suffix ends each statement.
func (l *Log) insertVoids(ctx context.Context, tx *sql.Tx, spans []span, suffix string) error {
	for chunk := range slices.Chunk(spans, listMax) {
		from, args := l.spanTable(chunk)
		// Without a WHERE clause, SQLite would read the suffix as the condition of a join.
		query := "INSERT INTO $T (conversation, seq, last_seq, created_ms) SELECT column2, column3, column4, ? FROM " + from + " WHERE TRUE " + suffix
		args = append([]any{time.Now().UnixMilli()}, args...)
		if _, err := tx.ExecContext(ctx, l.sql(query), args...); err != nil {
			return err
		}
	}
	return nil
}
