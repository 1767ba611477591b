// Package msglog stores chat messages in PostgreSQL, MySQL, MariaDB or SQLite, numbered by seqsvr.
// A reader that follows a cursor misses no message.
//
// A plain "seq > N" query loses messages, because message 8 can commit before message 7. Here, a
// reader that sees 8 waits for 7. After a grace period, it inserts a placeholder row as number 7.
// The slow writer then gets a primary key conflict, and retries with a new number. So no message
// ever appears at or below a cursor that Read has returned, even if clocks are wrong.
//
// Any number of processes can share a table. Only appending needs seqsvr. Every method must use the
// primary database server, and a failover that loses commits breaks the guarantee.
package msglog

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/client"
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

// fenceWidth is how many placeholder rows mark a long run of unused numbers. All processes that
// share a table must use the same value.
const fenceWidth = 32

// Dialect is the kind of database.
type Dialect int

// The supported databases. MySQL includes MariaDB.
const (
	PostgreSQL Dialect = iota + 1
	MySQL
	SQLite
)

type dialect struct {
	text, blob, tableOptions, ignoreConflicts string
	// The isolation level must let a transaction see concurrent commits. SQLite needs no setting,
	// because it has one writer at a time.
	isolation sql.IsolationLevel
}

var dialects = map[Dialect]dialect{
	PostgreSQL: {`TEXT COLLATE "C"`, "BYTEA", "", "ON CONFLICT DO NOTHING", sql.LevelReadCommitted},
	MySQL:      {"VARBINARY(255)", "LONGBLOB", " ENGINE=InnoDB", "ON DUPLICATE KEY UPDATE seq = seq", sql.LevelReadCommitted},
	SQLite:     {"TEXT", "BLOB", "", "ON CONFLICT DO NOTHING", sql.LevelDefault},
}

// Allocator is the part of *client.Client that a Log uses.
type Allocator interface {
	Alloc(ctx context.Context, key client.Key, opts ...client.CallOption) (client.Result, error)
}

// Config describes a Log. Only Dialect is required.
type Config struct {
	Dialect Dialect
	// Numbers allocates the sequence numbers, and is usually a *client.Client. It may be nil in a
	// process that never appends.
	Numbers Allocator
	// Space is the seqsvr key space of the conversations' counters. Each key is a conversation's
	// name or decimal uid. The default is "conv".
	Space string
	// Table stores the messages. Use one table per space. The default is "messages".
	Table string
	// Grace is how long a reader waits for a message that is missing from the sequence before it
	// skips that number. The default is one second.
	Grace time.Duration
}

// Log is a table of conversations' messages. It is safe for concurrent use.
type Log struct {
	db      *sql.DB
	cfg     Config
	dialect dialect
}

var tableName = regexp.MustCompile(`^[A-Za-z_]\w*(\.[A-Za-z_]\w*)?$`)

// New returns a Log for an existing table; see Log.Schema. It does not contact the database.
func New(db *sql.DB, cfg Config) (*Log, error) {
	cfg.Space, cfg.Table, cfg.Grace = cmp.Or(cfg.Space, "conv"), cmp.Or(cfg.Table, "messages"), cmp.Or(cfg.Grace, time.Second)
	d, ok := dialects[cfg.Dialect]
	switch {
	case !ok:
		return nil, errors.New("msglog: set Dialect to PostgreSQL, MySQL or SQLite")
	case !tableName.MatchString(cfg.Table):
		return nil, fmt.Errorf("msglog: table %q: want NAME or SCHEMA.NAME, of letters, digits and underscores", cfg.Table)
	case cfg.Grace < 0:
		return nil, fmt.Errorf("msglog: the grace period %v is negative", cfg.Grace)
	}
	return &Log{db, cfg, d}, nil
}

// Schema returns the statement that creates the table unless it exists. You can add indexes,
// and columns that have a default.
func (l *Log) Schema() string {
	return fmt.Sprintf(`CREATE TABLE IF NOT EXISTS %s (
  conversation %[2]s NOT NULL,
  seq BIGINT NOT NULL,
  last_seq BIGINT NOT NULL,
  created_ms BIGINT NOT NULL,
  message_id %[2]s,
  body %s,
  PRIMARY KEY (conversation, seq),
  UNIQUE (conversation, message_id)
)%s`, l.cfg.Table, l.dialect.text, l.dialect.blob, l.dialect.tableOptions)
}

// sql replaces $T with the table name, and converts the ? placeholders for PostgreSQL.
func (l *Log) sql(query string) string {
	query = strings.ReplaceAll(query, "$T", l.cfg.Table)
	if l.cfg.Dialect != PostgreSQL {
		return query
	}
	parts := strings.Split(query, "?")
	for i := 1; i < len(parts); i++ {
		parts[i] = strconv.Itoa(i) + parts[i]
	}
	return strings.Join(parts, "$")
}

type querier interface {
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
}

// covered returns the last_seq column of the last row at or before seq, and the highest purged
// number. The first result is never less than the second.
func (l *Log) covered(ctx context.Context, q querier, conversation string, seq int64) (last, floor int64, err error) {
	err = q.QueryRowContext(ctx, l.sql(`SELECT
		COALESCE((SELECT last_seq FROM $T WHERE conversation = ? AND seq <= ? ORDER BY seq DESC LIMIT 1), 0),
		COALESCE((SELECT last_seq FROM $T WHERE conversation = ? AND seq = 0), 0)`),
		conversation, seq, conversation).Scan(&last, &floor)
	return max(last, floor), floor, err
}

// insertVoids builds an INSERT of one placeholder row per number in seqs. The last row also covers
// the following numbers, through end.
func (l *Log) insertVoids(conversation string, seqs []int64, end int64) (query string, args []any) {
	now := time.Now().UnixMilli()
	for _, seq := range seqs {
		args = append(args, conversation, seq, seq, now)
	}
	args[len(args)-2] = end
	return l.sql("INSERT INTO $T (conversation, seq, last_seq, created_ms) VALUES (?, ?, ?, ?)" + strings.Repeat(", (?, ?, ?, ?)", len(seqs)-1)), args
}

// void marks the given numbers as unused by inserting placeholder rows. Numbers that already have a
// row are left alone. seqs must be in ascending order.
func (l *Log) void(ctx context.Context, conversation string, seqs []int64) (err error) {
	query, args := l.insertVoids(conversation, seqs, seqs[len(seqs)-1])
	for range failuresMax {
		if _, err = l.db.ExecContext(ctx, query+" "+l.dialect.ignoreConflicts, args...); err == nil {
			break
		}
	}
	return err
}

// failuresMax limits the attempts to run a statement. Retries are needed because the database may
// abort a statement to resolve a deadlock.
const failuresMax = 8

func pause(ctx context.Context, start time.Time) error {
	select {
	case <-time.After(min(time.Millisecond+time.Since(start)/2, 50*time.Millisecond)):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func following(last, n int64) (seqs []int64) {
	for i := range n {
		seqs = append(seqs, last+1+i)
	}
	return seqs
}
