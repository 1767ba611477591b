package im

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Store holds the messages and the drafts that are being sent. In a database these are two tables:
// messages keyed by (conversation, number) with an index on ID, and pending drafts keyed by ID.
type Store interface {
	// Begin records that a draft is being sent, before the draft gets a number. Repeated calls
	// return the first call's record.
	Begin(ctx context.Context, d Draft) (Begun, error)
	// Put atomically stores a message under its number and deletes its draft. It is idempotent, and
	// returns the stored message. If the message was already stored under another number, Put fills
	// the new number with a placeholder (Message.Void).
	//
	// Put returns a *TakenError if a different message has the number. It returns an error that
	// wraps ErrRejected if the message can never be stored. The caller may then put a placeholder
	// instead, which must be accepted.
	Put(ctx context.Context, m Message) (Message, error)
	// Range returns at most limit messages whose numbers exceed the after parameter, in ascending
	// order.
	Range(ctx context.Context, conv string, after int64, limit int) ([]Message, error)
	// Pending returns the drafts that are still being sent in a conversation, or in all if conv is
	// "". If a draft is omitted because Put has stored it, later calls to Range must see that
	// message.
	Pending(ctx context.Context, conv string) ([]Draft, error)
}

// PurgingStore is a Store that deletes old messages.
type PurgingStore interface {
	Store
	// Floor returns the number up to which a conversation was purged, or 0. The store must update
	// this value before it deletes the messages, or in the same transaction.
	Floor(ctx context.Context, conv string) (int64, error)
}

// ErrRejected marks a permanent failure of Store.Put, such as an oversized body.
var ErrRejected = errors.New("the store rejects this message")

// Begun is the state of a draft, as returned by Store.Begin.
type Begun struct {
	// At is when sending of the draft first began. Last is the highest sequence number that was
	// stored in the conversation at that time.
	At   time.Time
	Last int64
	// Again is true if Store.Begin was already called for this draft.
	Again bool
	// Stored is the stored message if the draft was already sent, and otherwise nil. If it is set,
	// the other fields are zero.
	Stored *Message
}

// TakenError reports that two messages have the same number. One cluster never issues a number
// twice, so this error means that two clusters are using the same message store.
type TakenError struct {
	Conv     string
	Seq      int64
	Has, Got ID
}

func (e *TakenError) Error() string {
	return fmt.Sprintf("number %d of conversation %q is message %s, so it cannot be %s: check that this store is used with one cluster only", e.Seq, e.Conv, e.Has, e.Got)
}
