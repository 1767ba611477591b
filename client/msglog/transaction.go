package msglog

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/internal/backoff"
	"github.com/seqsvr/seqsvr/internal/notify"
)

// failuresMax limits the attempts to run a statement. Retries are needed because the database may
// abort a statement to resolve a deadlock. Lock timeouts do not count.
const failuresMax = 8

// retryBackoff separates the attempts of a statement that fails.
var retryBackoff = backoff.Policy{First: pauseMin, Longest: pauseMax}

// cleanupTimeout limits the work that continues after the caller's context has ended.
const cleanupTimeout = 2 * time.Second

// errCallbackPanicked ends the transaction of a callback that has not returned.
var errCallbackPanicked = errors.New("the callback has panicked")

// write runs the Log's statements in one transaction. They wait only briefly for locks; see isLocked.
// It returns when ctx ends. A commit that has begun then goes on; see connection.go.
//
// idleMax limits the idle time; see idle.go. If that ends the transaction, write repeats it with a longer limit.
//
// A slow insert could take its locks just before the other writers would have voided its numbers, and then block them
// further. Overdue statements therefore get a rival, which inserts the same rows. At most one of the two can store them.
func (l *Log) write(ctx context.Context, idleMax time.Duration, statements func(*transaction) error) error {
	if l.cfg.Dialect == SQLite {
		return l.writeUnlimited(ctx, statements, nil)
	}
	t, err := l.begin(ctx)
	if err != nil {
		return err
	}
	overdue, outcome := time.NewTimer(l.pace.limit(t, idleMax)), make(chan error, 1)
	running, finish := context.WithCancel(ctx)
	go func() {
		err := l.withShortLockWait(ctx, t, statements, false)
		overdue.Stop()
		finish()
		outcome <- l.end(t, cmp.Or(err, ctx.Err()))
	}()
	repeat := func() error {
		start := time.Now()
		err := l.write(ctx, 3*t.idleMax, statements)
		l.pace.repeated(time.Since(start) > t.idleMax, err)
		return err
	}
	var rival chan error
	for {
		select {
		case <-overdue.C:
			if l.isStrict(t) && l.pace.raced.claim() {
				if l.hasOneConnection() {
					t.watch.hurry()
				}
				rival = make(chan error, 1)
				go func(rival chan<- error) {
					err := repeat()
					for start := time.Now(); l.isLocked(err) && pause(running, start) == nil; { // Retries lock its IDs briefly.
						err = repeat()
					}
					rival <- err
				}(rival)
			}
		case err := <-rival:
			if rival = nil; err == nil {
				return nil
			}
		case err := <-outcome:
			switch {
			case err == nil || rival != nil && <-rival == nil:
				return nil
			case ctx.Err() == nil && !t.expires.IsZero() && time.Now().After(t.expires):
				return repeat()
			}
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// writeUnlimited is like write for a transaction that may take any time. The application's callback, which may be nil,
// follows the statements. It runs in the caller's goroutine, and with the connection's own settings.
func (l *Log) writeUnlimited(ctx context.Context, statements func(*transaction) error, callback func(*sql.Tx) error) error {
	t, err := l.begin(ctx)
	if err != nil {
		return err
	}
	inserted, called, outcome := make(chan struct{}), make(chan error, 2), make(chan error, 1)
	go func() {
		// A cancellation must not return the connection to the pool while its lock wait is shortened.
		// The transaction therefore follows ctx only after that period.
		err := l.withShortLockWait(ctx, t, statements, callback != nil)
		if err == nil && callback != nil {
			t.watch.stop()
			if l.cfg.Dialect != SQLite {
				t.leave() // A slow callback keeps no other conversation waiting.
			}
			close(inserted)
			start := time.Now()
			err = l.awaitCallback(ctx, t, called)
			t.began, t.watch = t.began.Add(time.Since(start)), l.watch(t.leave)
		}
		outcome <- l.end(t, cmp.Or(err, ctx.Err()))
	}()
	defer func() { called <- errCallbackPanicked }() // It is received only if the callback has sent nothing.
	for due := inserted; ; due = nil {
		select {
		case <-due:
			err = callback(t.Tx)
			called <- err
		case failure := <-outcome:
			return cmp.Or(err, failure)
		case <-ctx.Done():
			return cmp.Or(err, ctx.Err())
		}
	}
}

// awaitCallback returns the callback's result. A pool's only connection is watched while it runs one of the callback's statements.
func (l *Log) awaitCallback(ctx context.Context, t *transaction, called <-chan error) error {
	for {
		select {
		case err := <-called:
			return err
		case <-ctx.Done(): // The transaction ends even if the callback hangs.
			return ctx.Err()
		case <-time.After(l.stall()):
			if l.hasOneConnection() {
				watch := l.watch(t.leave)
				_ = l.abandonable(ctx, func() error { return t.conn.Raw(func(any) error { return nil }) }) // It waits for the driver.
				watch.stop()
			}
		}
	}
}

// withShortLockWait runs statements with a short lock timeout. The server must enforce it: MySQL
// keeps waiting for a lock after the client has disconnected.
func (l *Log) withShortLockWait(ctx context.Context, t *transaction, statements func(*transaction) error, callbackFollows bool) (err error) {
	wait := l.dialect.lockWait
	shorten := fmt.Sprintf(wait.set, wait.short)
	switch {
	case t.idleMax > 0 && l.cfg.Dialect == MySQL:
		if err := t.QueryRowContext(ctx, mysqlSettings).Scan(&t.restore); err != nil {
			return err
		}
		shorten += t.mysqlIdleLimit()
	case callbackFollows || !wait.endsWithTransaction:
		var previous string
		if err := t.QueryRowContext(ctx, wait.get).Scan(&previous); err != nil {
			return err
		}
		defer func() {
			if err != nil && wait.endsWithTransaction {
				return
			}
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), restoreTimeout)
			defer cancel()
			_, restoreErr := t.ExecContext(ctx, fmt.Sprintf(wait.set, previous))
			if err == nil {
				err = restoreErr
			}
		}()
	}
	if _, err := t.ExecContext(ctx, shorten); err != nil {
		return err
	}
	return statements(t)
}

// restoreTimeout limits the wait for a server that stops answering while its settings are restored.
// The driver then closes the connection.
const restoreTimeout = 10 * time.Second

// isLocked reports whether a statement gave up waiting for another transaction. The caller retries
// after a pause. The package imports no driver, so it cannot use their error types.
func (l *Log) isLocked(err error) bool {
	var coded interface{ SQLState() string }
	if errors.As(err, &coded) && coded.SQLState() == "55P03" {
		return true
	}
	return err != nil && slices.ContainsFunc(l.dialect.lockWait.messages, func(m string) bool { return strings.Contains(err.Error(), m) })
}

// retry repeats an attempt until it succeeds, the context ends, or it has failed failuresMax times
// for reasons other than a lock.
func (l *Log) retry(ctx context.Context, attempt func() error) error {
	tries := attempts{start: time.Now()}
	for {
		err := attempt()
		if err == nil {
			return nil
		}
		if err := tries.pauseAfter(ctx, err, l.isLocked(err)); err != nil {
			return err
		}
	}
}

// attempts paces a loop that repeats a transaction.
type attempts struct {
	start    time.Time
	failures int
	// last is the error of the latest attempt that has failed.
	last error
	// cleared is when a trial has last shown that the lock is not on a message ID; see stepAside.
	cleared time.Time
}

// pauseAfter returns nil when the next attempt is due. One that only waits for another writer is no failure.
func (a *attempts) pauseAfter(ctx context.Context, err error, waitsForWriter bool) error {
	a.last = err
	if waitsForWriter {
		return pause(ctx, a.start)
	}
	a.failures++
	if a.failures == failuresMax {
		return err
	}
	notify.Pause(ctx, retryBackoff.Delay(a.failures-1))
	return ctx.Err()
}

// pause separates the polls for a writer. It grows quickly up to 100 ms, and then slowly, so that a call notices
// the end of the grace period soon, but a hung writer costs it only a query per second.
func pause(ctx context.Context, start time.Time) error {
	waited := time.Since(start)
	if !notify.Pause(ctx, min(time.Millisecond+waited/2, max(100*time.Millisecond, waited/8), pauseMax)) {
		return ctx.Err()
	}
	return nil
}
