// Package changes is a recipe for edits, deletions and reactions on the message log, for erasing a user's data,
// and for a device's rooms and badges. Copy it, and adapt it.
//
// A change is an ordinary row whose column target names the changed message. It reaches every device by the same
// cursor as messages do. Config.Visible keeps it out of unread counts, previews and pages of history.
package changes

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"strconv"
	"strings"

	"github.com/seqsvr/seqsvr/client/msglog"
)

// The values of the column kind. A message has none.
const (
	edit     = "edit"
	deletion = "deletion"
	reaction = "reaction"
)

// visible holds for a message that is not deleted.
const visible = "target IS NULL AND body IS NOT NULL"

// deletable holds for messages and reactions.
const deletable = "(kind IS NULL OR kind = '" + reaction + "')"

// ErrGone means that the sender has no such message, or that it is deleted.
var ErrGone = errors.New("the sender has no such message")

// Server stores the messages and changes of rooms.
type Server struct {
	*msglog.Log
	db      *sql.DB
	dialect msglog.Dialect
	table   string
}

// NewServer returns a Server for the table that Migrate creates.
func NewServer(db *sql.DB, cfg msglog.Config) (*Server, error) {
	// A message's body is its latest text, and version is the number of that edit.
	cfg.Columns = []string{"sender", "kind", "target", "version"}
	cfg.Visible = visible
	log, err := msglog.New(db, cfg)
	return &Server{log, db, cfg.Dialect, cfg.Table}, err
}

// Migrate creates the table. The indexes keep a room's many reactions out of the way of its messages.
func (s *Server) Migrate(ctx context.Context) error {
	statements, prefix := []string{s.Schema()}, strings.ReplaceAll(s.table, ".", "_")+"_"
	sender := "sender TEXT"
	if s.dialect == msglog.MySQL { // Its text columns take jose and José for the same user.
		sender = "sender VARBINARY(255)"
	}
	for _, column := range []string{sender, "kind VARCHAR(16)", "target BIGINT", "version BIGINT"} {
		statements = append(statements, "ALTER TABLE $T ADD "+column)
	}
	statements = append(statements, "CREATE INDEX "+prefix+"by_target ON $T (conversation, target, seq)")
	if s.dialect != msglog.MySQL {
		statements = append(statements, "CREATE INDEX "+prefix+"shown ON $T (conversation, seq) WHERE target IS NULL")
	}
	for _, statement := range statements {
		if _, err := s.db.ExecContext(ctx, s.sql(statement)); err != nil {
			return err
		}
	}
	return nil
}

// Send stores a message, and returns its number. IDs outlast an erasure, so they must not contain personal data.
func (s *Server) Send(ctx context.Context, room, id, sender, text string) (int64, error) {
	return s.store(ctx, msglog.Entry{Conversation: room, ID: id, Body: []byte(text), Columns: map[string]string{"sender": sender}})
}

// React stores a reaction to a message, and returns its number. Delete takes it back.
func (s *Server) React(ctx context.Context, room, id, sender string, target int64, emoji string) (int64, error) {
	return s.store(ctx, msglog.Entry{Conversation: room, ID: id, Body: []byte(emoji), Columns: changeColumns(sender, reaction, target)})
}

func changeColumns(sender, kind string, target int64) map[string]string {
	return map[string]string{"sender": sender, "kind": kind, "target": strconv.FormatInt(target, 10)}
}

func (s *Server) store(ctx context.Context, e msglog.Entry) (int64, error) {
	receipts, err := s.AppendBatch(ctx, []msglog.Entry{e})
	if receipts[0].Duplicate {
		err = s.checkRetry(ctx, e.Conversation, receipts[0], e.Columns)
	}
	return receipts[0].Seq, err
}

// checkRetry returns ErrConflict unless a duplicate repeats the stored row. The log cannot tell, because it compares only
// bodies: all deletions have the same, and an edit may have replaced the stored one. An erased row has no sender left to compare.
func (s *Server) checkRetry(ctx context.Context, room string, r msglog.Receipt, columns map[string]string) error {
	query := "SELECT 1 FROM $T WHERE conversation = ? AND seq = ? AND (sender = ? OR sender IS NULL) AND COALESCE(kind, '') = ? AND COALESCE(target, 0) = ?"
	if errors.Is(r.Err, msglog.ErrConflict) {
		query += " AND (body IS NULL OR version IS NOT NULL)"
	}
	target := number(msglog.Message{Columns: columns}, "target")
	err := s.db.QueryRowContext(ctx, s.sql(query), room, r.Seq, columns["sender"], columns["kind"], target).Scan(new(int))
	if errors.Is(err, sql.ErrNoRows) {
		return msglog.ErrConflict
	}
	return err
}

// Edit replaces the text of a message, and keeps no earlier text. Of concurrent edits, the one with the highest number wins.
func (s *Server) Edit(ctx context.Context, room, id, sender string, target int64, text string) error {
	return s.change(ctx, room, id, edit, sender, target, []byte(text), func(tx *sql.Tx, seq int64) error {
		const replace = "UPDATE $T SET body = ?, version = ? WHERE conversation = ? AND seq = ? AND COALESCE(version, 0) < ?"
		if _, err := tx.ExecContext(ctx, s.sql(replace), []byte(text), seq, room, target, seq); err != nil {
			return err
		}
		var version int64
		if err := tx.QueryRowContext(ctx, s.sql("SELECT version FROM $T WHERE conversation = ? AND seq = ?"), room, target).Scan(&version); err != nil {
			return err
		}
		const forget = "UPDATE $T SET body = NULL WHERE conversation = ? AND target = ? AND kind = '" + edit + "' AND seq < ? AND body IS NOT NULL"
		_, err := tx.ExecContext(ctx, s.sql(forget), room, target, version)
		return err
	})
}

// Delete clears the text of a message and of its edits, or of a reaction.
func (s *Server) Delete(ctx context.Context, room, id, sender string, target int64) error {
	return s.change(ctx, room, id, deletion, sender, target, nil, func(tx *sql.Tx, _ int64) error {
		const update = "UPDATE $T SET body = NULL WHERE conversation = ? AND (seq = ? OR target = ? AND kind = '" + edit + "')"
		_, err := tx.ExecContext(ctx, s.sql(update), room, target, target)
		return err
	})
}

// change appends an edit or a deletion, and applies it in the same transaction.
func (s *Server) change(ctx context.Context, room, id, kind, sender string, target int64, body []byte, apply func(*sql.Tx, int64) error) error {
	receipt, err := s.AppendWith(ctx, room, id, body, func(tx *sql.Tx, seq int64) error {
		if err := s.beginChange(ctx, tx, room, seq, kind, sender, target); err != nil {
			return err
		}
		return apply(tx, seq)
	})
	if receipt.Duplicate {
		return s.checkRetry(ctx, room, receipt, changeColumns(sender, kind, target))
	}
	return err
}

// beginChange locks the target, so that its changes take turns, and fills in the change's own row.
func (s *Server) beginChange(ctx context.Context, tx *sql.Tx, room string, seq int64, kind, sender string, target int64) error {
	query := "SELECT 1 FROM $T WHERE conversation = ? AND seq = ? AND sender = ? AND body IS NOT NULL"
	// A device that loads history would miss an edit of a reaction, and any change of an edit.
	if kind == edit {
		query += " AND kind IS NULL"
	} else {
		query += " AND " + deletable
	}
	if s.dialect != msglog.SQLite { // There, the transaction has the only write lock already.
		query += " FOR UPDATE"
	}
	err := tx.QueryRowContext(ctx, s.sql(query), room, target, sender).Scan(new(int))
	if errors.Is(err, sql.ErrNoRows) {
		return ErrGone
	} else if err != nil {
		return err
	}
	_, err = tx.ExecContext(ctx, s.sql("UPDATE $T SET sender = ?, kind = ?, target = ? WHERE conversation = ? AND seq = ?"), sender, kind, target, room, seq)
	return err
}

// Reactions returns the reactions to the messages of a page of history, with one query.
func (s *Server) Reactions(ctx context.Context, room string, page msglog.Page) ([]msglog.Message, error) {
	if len(page.Messages) == 0 {
		return nil, nil
	}
	const query = "SELECT seq, body, target, COALESCE(sender, '') FROM $T WHERE conversation = ? AND target BETWEEN ? AND ? AND kind = '" + reaction + "' AND body IS NOT NULL"
	rows, err := s.db.QueryContext(ctx, s.sql(query), room, page.Messages[0].Seq, page.Messages[len(page.Messages)-1].Seq)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	var reactions []msglog.Message
	for rows.Next() {
		var m msglog.Message
		var target, sender string
		if err := rows.Scan(&m.Seq, &m.Body, &target, &sender); err != nil {
			return nil, err
		}
		m.Columns = map[string]string{"kind": reaction, "target": target, "sender": sender}
		reactions = append(reactions, m)
	}
	return reactions, rows.Err()
}

// Erase removes what a user has written in a room, and then the user's name. Each removal is a deletion, so that
// devices remove their copies too. Stop the user's writes first. After an error, call it again.
func (s *Server) Erase(ctx context.Context, room, user string) error {
	const next = "SELECT seq FROM $T WHERE conversation = ? AND seq > ? AND sender = ? AND body IS NOT NULL AND " + deletable + " ORDER BY seq LIMIT 1"
	for seq := int64(0); ; {
		err := s.db.QueryRowContext(ctx, s.sql(next), room, seq, user).Scan(&seq)
		if errors.Is(err, sql.ErrNoRows) {
			// Only the edits of purged messages still have texts.
			_, err = s.db.ExecContext(ctx, s.sql("UPDATE $T SET sender = NULL, body = NULL WHERE conversation = ? AND sender = ?"), room, user)
			return err
		}
		if err == nil {
			// Devices choose message IDs, so a member could take a predictable one first. A repeat finds no body, and needs no ID.
			err = s.Delete(ctx, room, rand.Text(), user, seq)
		}
		if err != nil && !errors.Is(err, ErrGone) {
			return err
		}
	}
}

// sql replaces $T with the table's name, and numbers the placeholders for PostgreSQL.
func (s *Server) sql(query string) string {
	query = strings.ReplaceAll(query, "$T", s.table)
	for n := 1; s.dialect == msglog.PostgreSQL && strings.Contains(query, "?"); n++ {
		query = strings.Replace(query, "?", "$"+strconv.Itoa(n), 1)
	}
	return query
}
