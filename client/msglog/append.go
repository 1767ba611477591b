package msglog

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// Receipt identifies a stored message.
type Receipt struct {
	// Seq is the message's number. Do not pass it to Read as a cursor, because messages with lower
	// numbers may not be committed yet.
	Seq int64
	// Duplicate reports that a message with this ID was stored already. The first body is kept.
	Duplicate bool
	// Conflict reports that the duplicate has a different body, so this call's body is not stored.
	// Do not acknowledge it to the sender. A call with an empty body never conflicts.
	Conflict bool
}

// Append stores a message. Its ID, of 1 to 255 bytes, is unique in the conversation until the message is
// purged; see Receipt.Conflict. On PostgreSQL, the ID must be UTF-8 without zero bytes. After an
// error the message may be stored; repeat the call with the same ID.
func (l *Log) Append(ctx context.Context, conversation, id string, body []byte) (Receipt, error) {
	return l.AppendWith(ctx, conversation, id, body, nil)
}

// AppendWith is like Append, but also runs a callback in the transaction that stores the message,
// for example to write an outbox row. If the callback fails, nothing is stored. The callback is not
// called for a duplicate, and is called again if the commit fails. Keep it short, because the
// conversation's readers wait for it. It must not append, because it could wait for itself.
//
// The caller cannot supply its own transaction. The Log needs to roll back when it retries, and
// needs to see the latest commits.
func (l *Log) AppendWith(ctx context.Context, conversation, id string, body []byte, with func(tx *sql.Tx, seq int64) error) (Receipt, error) {
	conversations := []string{conversation}
	if err := l.checkAppend(conversations, id); err != nil {
		return Receipt{}, fmt.Errorf("msglog: %w", err)
	}
	var receipts [1]Receipt
	d := delivery{Log: l, id: id, body: body, with: with}
	err := d.run(ctx, semaphoreKey{l.db, conversationSemaphore, l.cfg.Table, conversation, 0}, targetsOf(conversations, receipts[:]))
	err = cmp.Or(err, d.allocErr)
	if own, ok := errors.AsType[callerError](err); ok {
		return Receipt{}, own.error
	}
	if err != nil {
		return Receipt{}, fmt.Errorf("msglog: appending to %q: %w", conversation, err)
	}
	return receipts[0], nil
}

// AppendMany stores one message in each of several distinct conversations, such as the inboxes of a
// group's members. It normally takes one transaction per 500 conversations. The receipts are in the
// order of the conversations.
//
// The call is not atomic. If some conversations get no number, for example because their Set is down,
// the others still get the message. After an error, a receipt whose Seq is 0 means that the message may
// be absent from that conversation; repeat the call with the same ID.
func (l *Log) AppendMany(ctx context.Context, conversations []string, id string, body []byte) ([]Receipt, error) {
	receipts := make([]Receipt, len(conversations))
	if err := l.checkAppend(conversations, id); err != nil {
		return receipts, fmt.Errorf("msglog: %w", err)
	}
	// seqsvr would reject such a name only after earlier transactions had used their numbers.
	for _, c := range conversations {
		if len(c) > terms.NameBytesMax || !utf8.ValidString(c) {
			return receipts, fmt.Errorf("msglog: %w", invalid("the conversation %q is not a key: want UTF-8 of at most %d bytes", c, terms.NameBytesMax))
		}
	}
	f := fanOut{log: l, id: id, body: body}
	if err := f.run(ctx, targetsOf(conversations, receipts)); err != nil {
		return receipts, fmt.Errorf("msglog: appending to %d conversations: %w", len(conversations), err)
	}
	return receipts, nil
}

// checkAppend rejects what would otherwise fail after it has used a number.
func (l *Log) checkAppend(conversations []string, id string) error {
	if l.cfg.Numbers == nil {
		return errors.New("appending needs Config.Numbers")
	}
	if err := l.checkText("message ID", id); err != nil {
		return err
	}
	if _, err := client.ParseRequestID(id); err != nil {
		return invalid("%w", err)
	}
	sorted := slices.Sorted(slices.Values(conversations))
	for i, c := range sorted {
		if err := l.checkText("conversation", c); err != nil {
			return err
		}
		if i > 0 && c == sorted[i-1] {
			return invalid("the conversation %q is listed twice", c)
		}
	}
	return nil
}
