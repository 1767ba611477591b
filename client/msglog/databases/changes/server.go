// Package changes is a recipe for edits, deletions and reactions on the message log, for erasing a user's data,
// and for a device's rooms and badges. Copy it, and adapt it.
//
// A change is an ordinary row whose column target names the changed message. It reaches every device by the same
// cursor as messages do. Config.Visible keeps it out of unread counts, previews and pages of history.
//
// A trigger that admits only a room's members sees each row's sender. It must also pass voids, feeds, and the kinds
// "deletion" and "left", because a former member's text can still be erased.
package changes

import (
	"cmp"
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
	// A message's body is its latest text, and version is the number of that edit. For the rows of feeds, see rooms.go.
	cfg.Columns = []string{"sender", "kind", "target", "version"}
	cfg.Visible = visible
	log, err := msglog.New(db, cfg)
	return &Server{log, db, cfg.Dialect, cfg.Table}, err
}

// Migrate creates what the table lacks, so every deployment can run it. The indexes keep a room's many reactions out
// of the way of its messages.
func (s *Server) Migrate(ctx context.Context) error {
	// A step's probe fails unless the step is done. A step without a probe can be repeated.
	type step struct{ statement, probe string }
	steps := []step{{statement: s.Schema()}}
	sender := "sender TEXT"
	if s.dialect == msglog.MySQL { // Its text columns take jose and José for the same user.
		sender = "sender VARBINARY(255)"
	}
	for _, column := range []string{sender, "kind VARCHAR(16)", "target BIGINT", "version BIGINT"} {
		steps = append(steps, step{"ALTER TABLE $T ADD " + column, "SELECT $T." + strings.Fields(column)[0] + " FROM $T WHERE FALSE"})
	}
	prefix := strings.ReplaceAll(s.table, ".", "_") + "_"
	byTarget := prefix + "by_target ON $T (conversation, target, seq)"
	if s.dialect == msglog.MySQL {
		steps = append(steps, step{"CREATE INDEX " + byTarget, "SELECT 1 FROM $T USE INDEX (" + prefix + "by_target) WHERE FALSE"})
	} else {
		steps = append(steps, step{statement: "CREATE INDEX IF NOT EXISTS " + byTarget},
			step{statement: "CREATE INDEX IF NOT EXISTS " + prefix + "shown ON $T (conversation, seq) WHERE target IS NULL"})
	}
	exec := func(statement string) error {
		_, err := s.db.ExecContext(ctx, s.sql(statement))
		return err
	}
	for _, step := range steps {
		// A statement also fails if another server runs it at the same moment. The step is then done.
		done := step.probe != "" && exec(step.probe) == nil
		if !done {
			if err := exec(step.statement); err != nil && exec(cmp.Or(step.probe, step.statement)) != nil {
				return err
			}
		}
	}
	return nil
}

// Send stores a message, and returns its number. IDs outlast an erasure, so they must not contain personal data.
func (s *Server) Send(ctx context.Context, room, id, sender, text string) (int64, error) {
	return s.store(ctx, msglog.Entry{Conversation: room, ID: id, Body: []byte(text), Columns: map[string]string{"sender": sender}}, nil)
}

// React stores a reaction to a message, and returns its number. Delete takes it back.
func (s *Server) React(ctx context.Context, room, id, sender string, target int64, emoji string) (int64, error) {
	return s.store(ctx, msglog.Entry{Conversation: room, ID: id, Body: []byte(emoji), Columns: changeColumns(sender, reaction, target)}, nil)
}

func changeColumns(sender, kind string, target int64) map[string]string {
	return map[string]string{"sender": sender, "kind": kind, "target": strconv.FormatInt(target, 10)}
}

func (s *Server) store(ctx context.Context, e msglog.Entry, with func(*sql.Tx, int64) error) (int64, error) {
	receipt, err := s.AppendEntry(ctx, e, with)
	if receipt.Duplicate {
		err = s.checkRetry(ctx, e.Conversation, receipt, e.Columns)
	}
	return receipt.Seq, err
}

// checkRetry returns ErrConflict unless a duplicate repeats the stored row. The log cannot tell, because it compares only
// bodies: all deletions have the same, and an edit may have replaced the stored one. An erased row has no sender left to compare.
func (s *Server) checkRetry(ctx context.Context, room string, r msglog.Receipt, columns map[string]string) error {
	query := "SELECT 1 FROM $T WHERE conversation = ? AND seq = ? AND (sender = ? OR sender IS NULL) AND COALESCE(kind, '') = ? AND COALESCE(target, 0) = ?"
	if errors.Is(r.Err, msglog.ErrConflict) {
		query += " AND (body IS NULL OR kind IS NULL AND version IS NOT NULL)"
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
	return s.change(ctx, room, id, edit, sender, target, []byte(text), func(tx *sql.Tx, seq, version int64) error {
		const replace = "UPDATE $T SET body = ?, version = ? WHERE conversation = ? AND seq = ? AND COALESCE(version, 0) < ?"
		if _, err := tx.ExecContext(ctx, s.sql(replace), []byte(text), seq, room, target, seq); err != nil {
			return err
		}
		return s.forget(ctx, tx, room, min(seq, version))
	})
}

// Delete clears the text of a message and of its edits, or of a reaction.
func (s *Server) Delete(ctx context.Context, room, id, sender string, target int64) error {
	return s.change(ctx, room, id, deletion, sender, target, nil, func(tx *sql.Tx, _, version int64) error {
		if err := s.forget(ctx, tx, room, target); err != nil {
			return err
		}
		return s.forget(ctx, tx, room, version)
	})
}

// forget clears the text of one row, unless its number is 0. Of a message's edits, only that of its version has a text.
// On MySQL, a search for the edits would wait for those that are not committed, which wait for the target in turn.
func (s *Server) forget(ctx context.Context, tx *sql.Tx, room string, seq int64) error {
	_, err := tx.ExecContext(ctx, s.sql("UPDATE $T SET body = NULL WHERE conversation = ? AND seq = ? AND seq > 0"), room, seq)
	return err
}

// change appends an edit or a deletion, and applies it in the same transaction. apply gets the change's number, and the
// target's version before the change.
func (s *Server) change(ctx context.Context, room, id, kind, sender string, target int64, body []byte, apply func(tx *sql.Tx, seq, version int64) error) error {
	entry := msglog.Entry{Conversation: room, ID: id, Body: body, Columns: changeColumns(sender, kind, target)}
	_, err := s.store(ctx, entry, func(tx *sql.Tx, seq int64) error {
		version, err := s.lockTarget(ctx, tx, room, kind, sender, target)
		if err != nil {
			return err
		}
		return apply(tx, seq, version)
	})
	return err
}

// lockTarget makes the changes of a message take turns.
func (s *Server) lockTarget(ctx context.Context, tx *sql.Tx, room, kind, sender string, target int64) (version int64, err error) {
	query := "SELECT COALESCE(version, 0) FROM $T WHERE conversation = ? AND seq = ? AND sender = ? AND body IS NOT NULL"
	// A device that loads history would miss an edit of a reaction, and any change of an edit.
	if kind == edit {
		query += " AND kind IS NULL"
	} else {
		query += " AND " + deletable
	}
	if s.dialect != msglog.SQLite { // There, the transaction has the only write lock already.
		query += " FOR UPDATE"
	}
	err = tx.QueryRowContext(ctx, s.sql(query), room, target, sender).Scan(&version)
	if errors.Is(err, sql.ErrNoRows) {
		return 0, ErrGone
	}
	return version, err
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
// It cannot reach a device's copy of a message that was purged before, so let devices expire messages too.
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
