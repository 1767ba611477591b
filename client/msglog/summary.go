package msglog

import (
	"context"
	"database/sql"
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"
)

// Unread counts the stored messages after each conversation's read position. Unused numbers are not
// counted. The cost is proportional to the number of unread messages.
func (l *Log) Unread(ctx context.Context, read map[string]int64) (map[string]int64, error) {
	unread := make(map[string]int64, len(read))
	for c := range read {
		unread[c] = 0
	}
	for conversations := range l.chunks(slices.Collect(maps.Keys(read))) {
		args, counts := make([]any, 0, 2*len(conversations)), make([]any, len(conversations))
		for i, c := range conversations {
			args, counts[i] = append(args, c, read[c]), new(int64)
		}
		query := "SELECT " + repeat("(SELECT COUNT(message_id) FROM $T WHERE conversation = ? AND seq > ?)", ", ", len(conversations))
		if err := l.db.QueryRowContext(ctx, l.sql(query), args...).Scan(counts...); err != nil {
			return nil, fmt.Errorf("msglog: counting unread messages: %w", err)
		}
		for i, c := range conversations {
			unread[c] = *counts[i].(*int64)
		}
	}
	return unread, nil
}

// Latest returns the stored message with the highest number in each conversation, for a list of
// conversations. Those without messages are absent from the result. It never waits for a writer, so
// its numbers are not cursors; use Tail to open a conversation.
func (l *Log) Latest(ctx context.Context, conversations []string) (map[string]Message, error) {
	const newest = "SELECT * FROM (SELECT conversation, seq, created_ms, message_id, body FROM $T WHERE conversation = ? AND " +
		isMessage + " ORDER BY seq DESC LIMIT 1) newest"
	latest := make(map[string]Message, len(conversations))
	for chunk := range l.chunks(conversations) {
		args := make([]any, len(chunk))
		for i, c := range chunk {
			args[i] = c
		}
		err := l.query(ctx, l.db, repeat(newest, " UNION ALL ", len(chunk)), args, func(rows *sql.Rows) error {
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
func (l *Log) chunks(conversations []string) iter.Seq[[]string] {
	const perQuery = 100
	storable := slices.DeleteFunc(slices.Clone(conversations), func(c string) bool { return !l.storable(c) })
	return slices.Chunk(storable, perQuery)
}
