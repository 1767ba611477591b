package msglog

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"reflect"
)

// This file decides who is at fault if the database refuses a row. The message is at fault only if the error's code says so,
// and the table accepts a void in its place. Otherwise the application must keep the message until the table is repaired.
// Neither test is enough: a wrong constraint refuses voids too, and a void does not reach all the code that a message does.

// refusal is an error of an insert or of its commit, and is not transient.
type refusal struct{ error }

func (r refusal) Unwrap() error { return r.error }

var (
	errVoidRefused = errors.New("the table refuses a void row, although its constraints and triggers must accept voids")
	errSkipped     = errors.New("a trigger has skipped the row")
	errTrialPassed = errors.New("the void was only a trial")
)

// markRefusal wraps the error of an insert or a commit, unless it is nil or transient.
func markRefusal(err error) error {
	if isTransient(err) {
		return err
	}
	return refusal{err}
}

// blameVoids turns a refusal of rows that are all voids into errVoidRefused.
func blameVoids(err error) error {
	if r, ok := errors.AsType[refusal](err); ok {
		return fmt.Errorf("%w: %w", errVoidRefused, r.error)
	}
	return err
}

// isRefused reports whether a run's transaction may have failed because of one of its messages.
func (d *delivery) isRefused(ctx context.Context, r *run, err error) bool {
	_, ok := errors.AsType[refusal](err)
	return ok || !isLocked(err) && d.exceedsPacket(ctx, r)
}

// exceedsPacket reports whether a run's next statement is too large for MySQL. The server answers such a statement
// by closing the connection, so only its limit can tell.
func (d *delivery) exceedsPacket(ctx context.Context, r *run) bool {
	if d.cfg.Dialect != MySQL || r.bytes <= sharedBytesMax {
		return false
	}
	const rowOverhead = 1024
	var limit, size int
	for _, i := range r.next() {
		size += rowOverhead + r.messages[i].size()
	}
	return d.query(ctx, d.db, "SELECT @@max_allowed_packet", nil, func(rows *sql.Rows) error { return rows.Scan(&limit) }) == nil && size > limit
}

// narrow takes one step towards the message that has caused a refusal. It returns an error if no message can be blamed.
//
// The table may be repaired at any moment, for example by a room's parent row. A message is therefore rejected only after
// it was refused alone, a trial void has passed, it was refused again, and a void has been committed under its number.
func (d *delivery) narrow(ctx context.Context, r *run, refused error) error {
	next := r.next()
	if r.piece = max(len(next)/2, 1); len(next) > 1 {
		return nil
	}
	m, void, suspect := r.messages[next[0]], r.ticket, r.suspect
	void.last, r.suspect = r.numberOf(next[0]), nil // Any numbers before the message's are those of duplicates.
	if suspect != m.Entry {
		err := d.writeVoids(ctx, func(tx *transaction) error { return cmp.Or(d.tryRows(ctx, tx, void), errTrialPassed) })
		if errors.Is(err, errTrialPassed) {
			r.suspect, r.why, err = m.Entry, refused, nil
		}
		return err
	}
	if !blamesRow(refused) && !errors.Is(refused, errSkipped) && !d.exceedsPacket(ctx, r) {
		return refused
	}
	// A duplicate key that changes with each attempt comes from a sequence that is behind the table. The voids were only lucky.
	if codeOf(refused).state == "23505" && !reflect.DeepEqual(refused, r.why) {
		return refused
	}
	if err := d.writeVoids(ctx, func(tx *transaction) error { return d.insert(ctx, tx, []ticket{void}) }); err != nil {
		return err
	}
	r.receipts[next[0]].Err = invalid("the database rejects the message %q: %w", m.ID, refused)
	r.advance(void.last)
	return nil
}

// tryRows inserts rows that will be rolled back. It also checks the constraints that would wait for the commit.
func (l *Log) tryRows(ctx context.Context, tx *transaction, t ticket) error {
	if err := l.insertRows(ctx, tx, []ticket{t}); err != nil || l.cfg.Dialect != PostgreSQL {
		return err
	}
	_, err := tx.ExecContext(ctx, "SET CONSTRAINTS ALL IMMEDIATE")
	return markRefusal(err)
}
