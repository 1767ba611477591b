package msglog

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"slices"
	"unicode/utf8"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// Entry is a message to append.
type Entry struct {
	Conversation, ID string
	// Body is stored as empty if it is nil. Only an erasure makes a message's body NULL.
	Body []byte
	// Columns has values for Config.Columns, as text that the database converts. An absent column is NULL.
	Columns map[string]string
}

// clone is needed because a cancelled call returns while its statements go on, and its caller may then reuse the entry.
func (e Entry) clone() *Entry {
	e.Body, e.Columns = append([]byte{}, e.Body...), maps.Clone(e.Columns)
	return &e
}

// Receipt identifies a stored message.
type Receipt struct {
	// Seq is the message's number. Do not pass it to Read as a cursor, because messages with lower
	// numbers may not be committed yet.
	Seq int64
	// Duplicate reports that a message with this ID was stored already. The first body is kept.
	Duplicate bool
	// Err is set if the message is not stored, and repeating it cannot help. It matches ErrConflict, or it matches
	// client.ErrInvalidArgument because the message is invalid, or violates a rule of the table.
	Err error
}

// ErrConflict means that the conversation has another message with the same ID, so the call's body is not stored.
// Repeating the call does not help. A message that was erased, by setting its body to NULL, never conflicts.
//
// AppendMany and AppendBatch return this error only if all their other messages are stored. The receipts
// tell which messages conflict.
var ErrConflict = errors.New("another message has this ID, so this one is not stored")

// Append stores a message. Its ID, of 1 to 255 bytes, is unique in the conversation until the message is
// purged. On PostgreSQL, the ID must be UTF-8 without zero bytes. After an error that the receipt does not
// have too, the message may be stored; repeat the call with the same ID.
//
// To fill Config.Columns, call AppendEntry.
func (l *Log) Append(ctx context.Context, conversation, id string, body []byte) (Receipt, error) {
	return l.AppendWith(ctx, conversation, id, body, nil)
}

// AppendWith is like Append, but also runs a callback in the transaction that stores the message,
// for example to write an outbox row. If the callback fails, nothing is stored. The callback is not
// called for a duplicate, and is called again if the commit fails, or once if it ends over 30 s after the
// allocation. Keep it short, because the conversation's readers wait for it. It must not append, because it
// could wait for itself. Give ctx a deadline, so that the database ends the transaction even if this process
// freezes.
//
// The caller cannot supply its own transaction. The Log needs to roll back when it retries, and
// needs to see the latest commits.
func (l *Log) AppendWith(ctx context.Context, conversation, id string, body []byte, with func(tx *sql.Tx, seq int64) error) (Receipt, error) {
	return l.AppendEntry(ctx, Entry{Conversation: conversation, ID: id, Body: body}, with)
}

// AppendEntry is like AppendWith for a message with Columns. The row has them when it is inserted, so constraints and
// triggers see them. The callback may be nil.
func (l *Log) AppendEntry(ctx context.Context, e Entry, with func(tx *sql.Tx, seq int64) error) (Receipt, error) {
	receipts, err := l.append(ctx, []addressed{{e.Conversation, e.clone()}}, with)
	if own, ok := errors.AsType[callerError](err); ok {
		return Receipt{}, own.error
	}
	return receipts[0], during(err, "appending to %q", e.Conversation)
}

// AppendMany stores one message in each of several distinct conversations, such as the inboxes of a
// group's members. It normally takes one transaction per 500 conversations. The receipts are in the
// order of the conversations.
//
// The call is not atomic. If some conversations get no number, for example because their Set is down,
// the others still get the message. After an error, an empty receipt means that the message may
// be absent from that conversation; repeat the call with the same ID.
func (l *Log) AppendMany(ctx context.Context, conversations []string, id string, body []byte) ([]Receipt, error) {
	entry, listed := Entry{ID: id, Body: body}.clone(), make(map[string]bool, len(conversations))
	messages := make([]addressed, len(conversations))
	for i, c := range conversations {
		if listed[c] {
			return make([]Receipt, len(conversations)), fmt.Errorf("msglog: %w", invalid("the conversation %q is listed twice", c))
		}
		messages[i], listed[c] = addressed{c, entry}, true
		if err := l.checkMessage(messages[i]); err != nil {
			return make([]Receipt, len(conversations)), fmt.Errorf("msglog: %w", err)
		}
	}
	receipts, err := l.append(ctx, messages, nil)
	return receipts, during(err, "appending to %d conversations", len(conversations))
}

// AppendBatch stores many messages, and returns a receipt for each. A message that it stores gets a higher
// number than every earlier entry of the same conversation, even if that entry was stored before. Submit
// a conversation's later entries only after the earlier ones are stored, or given up.
//
// The call is not atomic, and returns an error unless every entry is stored. An entry that can never be stored gets
// Receipt.Err, and does not affect the others. An entry with an empty receipt may be absent: repeat those entries in
// the same order, in any grouping. If there is such an entry, the call's error says why.
func (l *Log) AppendBatch(ctx context.Context, entries []Entry) ([]Receipt, error) {
	messages := convert(entries, func(e Entry) addressed { return addressed{e.Conversation, e.clone()} })
	receipts, err := l.append(ctx, messages, nil)
	return receipts, during(err, "appending %d messages", len(entries))
}

// addressed is a message for one conversation. The messages of a fan-out point to the same Entry, so that
// its body is sent to the database once. Nothing reads the Entry's own Conversation.
type addressed struct {
	conversation string
	*Entry
}

// checkMessage rejects what would otherwise fail after it has used a number.
func (l *Log) checkMessage(m addressed) error {
	if err := cmp.Or(l.checkText("conversation", m.conversation), l.checkText("message ID", m.ID)); err != nil {
		return err
	}
	if len(m.conversation) > terms.NameBytesMax || !utf8.ValidString(m.conversation) {
		return invalid("the conversation %q is not a key: want UTF-8 of at most %d bytes", m.conversation, terms.NameBytesMax)
	}
	if _, err := client.ParseRequestID(m.ID); err != nil {
		return invalid("%w", err)
	}
	for name, value := range m.Columns {
		if !slices.Contains(l.cfg.Columns, name) {
			return invalid("the message %q has the column %q, which Config.Columns does not list", m.ID, name)
		}
		if !utf8.ValidString(value) || !l.storable(value) {
			return invalid("the column %s of the message %q is not text: want UTF-8, on PostgreSQL without zero bytes", name, m.ID)
		}
	}
	return nil
}
