package msglog

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/seqsvr/seqsvr/client"
)

// Receipt identifies a stored message.
type Receipt struct {
	// Seq is the message's number. Do not pass it to Read as a cursor, because messages with lower
	// numbers may not be committed yet.
	Seq int64
	// Duplicate reports that the message was stored already. The first body is kept.
	Duplicate bool
}

const numbersMax = 16

var (
	errTaken = errors.New("the number is taken")
	errEarly = errors.New("too many lower numbers are still absent")
)

// callerError wraps an error from AppendWith's callback. Such errors are never retried.
type callerError struct{ error }

// Append stores a message. Its ID, of 1 to 255 bytes, is unique in the conversation until the message is
// purged. After an error the message may be stored; repeat the call with the same ID.
func (l *Log) Append(ctx context.Context, conversation, id string, body []byte) (Receipt, error) {
	return l.AppendWith(ctx, conversation, id, body, nil)
}

// AppendWith is like Append, but also runs a callback in the transaction that stores the message,
// for example to write an outbox row. If the callback fails, nothing is stored. The callback is not
// called for a duplicate, and is called again if the commit fails. Keep it short, because the
// conversation's readers wait for it.
//
// The caller cannot supply its own transaction. The Log needs to roll back when it retries, and
// needs to see the latest commits.
func (l *Log) AppendWith(ctx context.Context, conversation, id string, body []byte, with func(tx *sql.Tx, seq int64) error) (Receipt, error) {
	if l.cfg.Numbers == nil {
		return Receipt{}, errors.New("msglog: appending needs Config.Numbers")
	}
	var number client.Result
	requestID := id
	for range numbersMax {
		var err error
		if number, err = l.cfg.Numbers.Alloc(ctx, client.In(l.cfg.Space, conversation), client.WithRequestIDText(requestID)); err != nil {
			return Receipt{}, fmt.Errorf("msglog: %w", err)
		}
		receipt, err := l.store(ctx, conversation, id, body, &number, with)
		if err == nil {
			return receipt, nil
		} else if !errors.Is(err, errTaken) {
			return Receipt{}, fmt.Errorf("msglog: appending to %q: %w", conversation, err)
		}
		requestID = rand.Text()
	}
	return Receipt{}, fmt.Errorf("msglog: %d numbers of %q, up to %d, were all taken: advance its counter beyond the table's, or raise Config.Grace if writers are slow",
		numbersMax, conversation, number.First)
}

// store retries the insert until it succeeds or another row has taken the number. SQL drivers have
// no common error for a conflict, so it queries the table after each failure.
func (l *Log) store(ctx context.Context, conversation, id string, body []byte, number *client.Result, with func(*sql.Tx, int64) error) (Receipt, error) {
	seq := number.First
	for start, failures := time.Now(), 0; ; {
		voidGap := number.Discontinuity != nil || time.Since(start) >= l.cfg.Grace
		failure := l.insert(ctx, conversation, id, body, seq, voidGap, with)
		if failure == nil {
			return Receipt{Seq: seq}, nil
		}
		if own, ok := errors.AsType[callerError](failure); ok {
			return Receipt{}, own.error
		}
		if !errors.Is(failure, errEarly) {
			var stored int64
			err := l.db.QueryRowContext(ctx, l.sql("SELECT seq FROM $T WHERE conversation = ? AND message_id = ?"), conversation, id).Scan(&stored)
			if err == nil {
				return Receipt{Seq: stored, Duplicate: true}, nil
			}
			if errors.Is(err, sql.ErrNoRows) {
				if last, _, err := l.covered(ctx, l.db, conversation, seq); err == nil && last >= seq {
					return Receipt{}, errTaken
				}
			}
			if failures++; failures == failuresMax {
				return Receipt{}, failure
			}
		}
		if err := pause(ctx, start); err != nil {
			return Receipt{}, err
		}
	}
}

// insert tries to store a message in one transaction. It must check for purged numbers itself:
// their rows are deleted, so the primary key would not reject them.
func (l *Log) insert(ctx context.Context, conversation, id string, body []byte, seq int64, voidGap bool, with func(*sql.Tx, int64) error) error {
	tx, err := l.db.BeginTx(ctx, &sql.TxOptions{Isolation: l.dialect.isolation})
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }()
	if _, err := tx.ExecContext(ctx, l.sql("INSERT INTO $T (conversation, seq, last_seq, created_ms, message_id, body) VALUES (?, ?, ?, ?, ?, ?)"),
		conversation, seq, seq, time.Now().UnixMilli(), id, body); err != nil {
		return err
	}
	last, _, err := l.covered(ctx, tx, conversation, seq-1)
	switch {
	case err != nil:
		return err
	case last >= seq:
		return errTaken
	case seq-last > fenceWidth && !voidGap:
		return errEarly
	case seq-last > fenceWidth:
		query, args := l.insertVoids(conversation, following(last, fenceWidth), seq-1)
		if _, err := tx.ExecContext(ctx, query, args...); err != nil {
			return err
		}
		if _, floor, err := l.covered(ctx, tx, conversation, 0); err != nil {
			return err
		} else if floor > last {
			return errEarly
		}
	}
	if with != nil {
		if err := with(tx, seq); err != nil {
			return callerError{err}
		}
	}
	return tx.Commit()
}
