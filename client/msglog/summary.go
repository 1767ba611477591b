package msglog

import (
	"context"
	"database/sql"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"time"
)

// Unread counts the stored messages after each conversation's read position. Unused numbers are not
// counted. The cost is proportional to the number of unread messages; see UnreadUpTo.
func (l *Log) Unread(ctx context.Context, read map[string]int64) (map[string]int64, error) {
	count := "SELECT column1, (SELECT COUNT(message_id) FROM $T WHERE conversation = column2 AND seq > column3)"
	if l.cfg.Dialect == PostgreSQL {
		count = "SELECT column1, COUNT(message_id) FROM (" + laterIDs + ") later"
	}
	return l.countUnread(ctx, count, read)
}

// UnreadUpTo is like Unread, but stops counting at limit, which also bounds its cost. For a "99+" badge,
// pass 100. Each different limit is another statement text, so use few of them.
func (l *Log) UnreadUpTo(ctx context.Context, read map[string]int64, limit int) (map[string]int64, error) {
	if limit < 1 {
		return nil, fmt.Errorf("msglog: counting unread messages: %w", invalid("the limit is %d: want at least 1", limit))
	}
	first := "SELECT seq FROM $T WHERE conversation = column2 AND seq > column3 AND " + isMessage + " ORDER BY seq"
	if l.cfg.Dialect == PostgreSQL {
		first = "SELECT FROM (" + laterIDs + ") later WHERE message_id IS NOT NULL"
	}
	return l.countUnread(ctx, "SELECT column1, COUNT(*) FROM ("+first+" LIMIT "+strconv.Itoa(limit)+") capped", read)
}

// laterIDs selects the rows after a position on PostgreSQL. The order and the hidden null limit select the
// primary key; see hideValues.
const laterIDs = "SELECT message_id FROM $T WHERE conversation = column2 AND seq > column3 ORDER BY seq LIMIT (SELECT CAST(NULL AS BIGINT))"

// countUnread runs a selection of forEach that yields a position's index and its count.
func (l *Log) countUnread(ctx context.Context, count string, read map[string]int64) (map[string]int64, error) {
	unread, positions := make(map[string]int64, len(read)), make([]position, 0, len(read))
	for c, seq := range read {
		unread[c], positions = 0, append(positions, position{c, seq})
	}
	for chunk := range l.chunks(positions) {
		query, args := l.forEach(count, spansAt(chunk))
		err := l.query(ctx, l.db, query, args, func(rows *sql.Rows) error {
			var i, n int64
			err := rows.Scan(&i, &n)
			unread[chunk[i].conversation] = n
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("msglog: counting unread messages: %w", err)
		}
	}
	return unread, nil
}

// Latest returns the stored message with the highest number in each conversation, for a list of
// conversations. Those without messages are absent from the result. It never waits for a writer, so
// its numbers are not cursors; use Tail to open a conversation.
func (l *Log) Latest(ctx context.Context, conversations []string) (map[string]Message, error) {
	const newest = "SELECT * FROM (SELECT conversation, seq, created_ms, message_id, body FROM $T WHERE conversation = column2 AND " +
		isMessage + " ORDER BY seq DESC LIMIT 1) newest"
	latest, positions := make(map[string]Message, len(conversations)), make([]position, len(conversations))
	for i, c := range conversations {
		positions[i].conversation = c
	}
	for chunk := range l.chunks(positions) {
		query, args := l.forEach(newest, spansAt(chunk))
		err := l.query(ctx, l.db, query, args, func(rows *sql.Rows) error {
			var conversation string
			var m Message
			var created int64
			err := rows.Scan(&conversation, &m.Seq, &created, &m.ID, &m.Body)
			m.Time = time.UnixMilli(created)
			latest[conversation] = m
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("msglog: reading the latest messages: %w", err)
		}
	}
	return latest, nil
}

// chunks divides conversations into one group per query. It leaves out names that the table cannot
// hold: they have no messages, and would fail the query for the others.
func (l *Log) chunks(positions []position) iter.Seq[[]position] {
	const perQuery = 128
	return slices.Chunk(slices.DeleteFunc(positions, func(p position) bool { return !l.storable(p.conversation) }), perQuery)
}
