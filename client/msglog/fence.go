package msglog

import (
	"cmp"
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

// compare orders positions. All transactions lock their rows in this order, which prevents deadlocks.
func (p position) compare(other position) int {
	return cmp.Or(cmp.Compare(p.conversation, other.conversation), cmp.Compare(p.seq, other.seq))
}

// content is a message's ID and body. The rows of a fan-out point to the same content.
type content struct {
	id   string
	body []byte
}

// ticket is an allocated number that has no row yet.
type ticket struct {
	position
	// content is nil if the row is a placeholder.
	content *content
	// voidGap allows the writer to void a long gap below the number.
	voidGap bool
	// last is the highest covered number below this one, as of the latest attempt.
	last int64
	// refused is set if the rules forbade the row in the latest attempt.
	refused bool
}

func (t *ticket) taken() bool     { return t.last >= t.seq }
func (t *ticket) afterGap() bool  { return t.seq-t.last > fenceWidth }
func (t *ticket) mustWait() bool  { return t.afterGap() && !t.voidGap }
func (t *ticket) below() position { return position{t.conversation, t.seq - 1} }

// errFenced means that the rules forbid at least one of the rows. The tickets tell which.
var errFenced = errors.New("a number is taken, or too many lower numbers are still absent")

// insert adds one row per ticket. It must check for purged numbers itself: their rows are deleted, so
// the primary key would not reject them.
//
// Several tickets may be of one conversation. The check of each then sees the rows of the lower ones, which
// is safe only because they commit together. After any error, the caller must roll the transaction back.
func (l *Log) insert(ctx context.Context, tx *sql.Tx, tickets []*ticket) error {
	if err := l.insertRows(ctx, tx, tickets); err != nil {
		return err
	}
	below := make([]position, len(tickets))
	for i, c := range tickets {
		below[i] = c.below()
	}
	covers, err := l.covered(ctx, tx, below...)
	if err != nil {
		return err
	}
	for i, c := range tickets {
		c.last = covers[i].last
		c.refused = c.taken() || c.mustWait()
	}
	if anyRefused(tickets) {
		return errFenced
	}
	var fences []span
	for _, c := range tickets {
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
		c.refused = c.afterGap() && covers[i].floor > c.last
	}
	if anyRefused(tickets) {
		return errFenced
	}
	return nil
}

func anyRefused(tickets []*ticket) bool {
	return slices.ContainsFunc(tickets, func(t *ticket) bool { return t.refused })
}

// failIfRowsAreLocked returns the end of a batch's insert. On MySQL 8, it makes the insert fail at once if another
// transaction has one of its numbers or IDs. The shortest lock wait there is a second, which would use up the
// deadlines of the other members. The joins add no rows. Older versions and MariaDB ignore the comment.
func (l *Log) failIfRowsAreLocked() string {
	if l.cfg.Dialect != MySQL {
		return ""
	}
	return " /*!80001 LEFT JOIN $T same_seq ON same_seq.conversation = v.column2 AND same_seq.seq = v.column3" +
		" LEFT JOIN $T same_id ON same_id.conversation = v.column2 AND same_id.message_id = v.column4 FOR SHARE NOWAIT */"
}

// insertRows is the statement of insert that adds the rows. Either all of them are placeholders, or none.
func (l *Log) insertRows(ctx context.Context, tx *sql.Tx, tickets []*ticket) error {
	query := "INSERT INTO $T (conversation, seq, last_seq, created_ms, message_id, body) SELECT v.column2, v.column3, v.column3, ?, "
	args := []any{time.Now().UnixMilli()}
	first := tickets[0].content
	if slices.ContainsFunc(tickets, func(t *ticket) bool { return t.content != first }) {
		from, rows := l.messageTable(tickets)
		query, args = query+"v.column4, v.column5 FROM "+from+l.failIfRowsAreLocked(), append(args, rows...)
	} else { // The ID and the body are sent once.
		spans := make([]span, len(tickets))
		for i, t := range tickets {
			spans[i] = span{t.position, t.seq}
		}
		var id *string
		var body []byte
		if first != nil {
			id, body = &first.id, first.body
		}
		from, rows := l.spanTable(spans)
		query, args = query+"?, ? FROM "+from, append(append(args, id, body), rows...)
	}
	_, err := tx.ExecContext(ctx, l.sql(query), args...)
	return err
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
