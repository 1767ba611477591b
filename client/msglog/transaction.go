package msglog

import (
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

// write runs the Log's statements and then the application's callback, which may be nil, in one
// transaction. The statements wait only briefly for locks; see isLocked. The callback runs with the
// connection's own setting.
func (l *Log) write(ctx context.Context, statements, callback func(*sql.Tx) error) error {
	if l.cfg.Dialect == SQLite {
		_, leave, err := enter(ctx, semaphoreKey{db: l.db, kind: sqliteSemaphore}, 1)
		if err != nil {
			return err
		}
		defer leave()
		// The context ends the transaction even if the callback hangs.
		defer context.AfterFunc(ctx, leave)()
	}

	// A cancellation must not return the connection to the pool while its lock wait is shortened.
	// The transaction therefore follows ctx only before and after that period.
	txCtx, abort := context.WithCancel(context.WithoutCancel(ctx))
	defer abort()
	detach := context.AfterFunc(ctx, abort)
	tx, err := l.db.BeginTx(txCtx, &sql.TxOptions{Isolation: l.dialect.isolation})
	if !detach() {
		return ctx.Err()
	}
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }()
	if err := l.withShortLockWait(ctx, tx, statements, callback != nil); err != nil {
		return err
	}
	defer context.AfterFunc(ctx, abort)()

	if callback != nil {
		if err := callback(tx); err != nil {
			return err
		}
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	return tx.Commit()
}

// withShortLockWait runs statements with a short lock timeout. The server must enforce it: MySQL
// keeps waiting for a lock after the client has disconnected.
func (l *Log) withShortLockWait(ctx context.Context, tx *sql.Tx, statements func(*sql.Tx) error, callbackFollows bool) (err error) {
	wait := l.dialect.lockWait
	if callbackFollows || !wait.endsWithTransaction {
		var previous string
		if err := tx.QueryRowContext(ctx, wait.get).Scan(&previous); err != nil {
			return err
		}
		defer func() {
			if err != nil && wait.endsWithTransaction {
				return
			}
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), restoreTimeout)
			defer cancel()
			_, restoreErr := tx.ExecContext(ctx, fmt.Sprintf(wait.set, previous))
			if err == nil {
				err = restoreErr
			}
		}()
	}
	if _, err := tx.ExecContext(ctx, fmt.Sprintf(wait.set, wait.short)); err != nil {
		return err
	}
	return statements(tx)
}

// restoreTimeout limits the wait for a server that stops answering while the lock wait is restored.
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
}

// pauseAfter returns nil when the next attempt is due. One that only waits for another writer is no failure.
func (a *attempts) pauseAfter(ctx context.Context, err error, waitsForWriter bool) error {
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
