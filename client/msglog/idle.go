package msglog

import (
	"context"
	"database/sql/driver"
	"fmt"
	"math"
	"strconv"
	"time"
)

// This file lets the server end a transaction whose connection hangs, if its locks could stop other appends.
//
// A writer can pass fewer than fenceWidth absent numbers, and must void a longer gap, which fails on a locked row. Nor can it
// use a number whose void is locked. So a transaction expires if it has many rows of one conversation, or if it voids.
// Writers can pass one with a few messages, so it keeps its numbers however slow it is.

// stopsWriters reports whether a transaction for the tickets has to expire. Two shared deliveries of one process may hang together.
func stopsWriters(tickets []ticket) bool {
	var rows int64
	for i, t := range tickets {
		if i > 0 && t.conversation != tickets[i-1].conversation {
			rows = 0
		}
		if rows += t.last - t.seq + 1; rows >= fenceWidth/2 || t.voidGap {
			return true
		}
	}
	return false
}

// fenceApart voids a long gap below the number of a callback's message in a transaction of its own. The callback's
// transaction must not hold the fence, because it cannot expire.
func (l *Log) fenceApart(ctx context.Context, t *ticket) error {
	needed := t.voidGap && t.afterGap()
	t.voidGap = false
	if !needed {
		return nil
	}
	// An append does not queue behind the readers' voids.
	return l.write(ctx, true, l.voidStatements(ctx, []span{{position{t.conversation, t.below + 1}, t.seq - 1}}), nil)
}

// idleLimit returns the limit for a transaction that has just begun. The server counts each round trip as idle time, so on
// a slow link a fixed limit would end every attempt.
func (l *Log) idleLimit(t *transaction) time.Duration {
	return min(max(l.hungAfter(), 3*t.roundTrip), time.Hour)
}

// insertCondition returns the WHERE clause of an insert, which is always true. On PostgreSQL, it sets the transaction's idle
// limit. An earlier statement cannot do that, because the server counts a slow upload as idle time. The text is the same
// without a limit, so that drivers prepare one statement.
func (l *Log) insertCondition(t *transaction) (clause string, args []any) {
	if l.cfg.Dialect != PostgreSQL {
		return " WHERE TRUE ", nil
	}
	const setting = " WHERE (SELECT CASE WHEN ? THEN set_config('idle_in_transaction_session_timeout', ?, TRUE) ELSE '' END) IS NOT NULL "
	return setting, []any{t.idleMax > 0, strconv.FormatInt(t.idleMax.Milliseconds(), 10)}
}

// mysqlSettings selects the statement that restores the lock wait and the idle limit. Only MariaDB executes the
// comment. Its own limit takes precedence over wait_timeout.
const mysqlSettings = "SELECT CONCAT('SET innodb_lock_wait_timeout = ', @@innodb_lock_wait_timeout, ', wait_timeout = ', @@wait_timeout" +
	" /*M! , ', idle_write_transaction_timeout = ', @@idle_write_transaction_timeout */)"

// mysqlIdleLimit returns the assignments that continue a SET statement.
func (t *transaction) mysqlIdleLimit() string {
	return fmt.Sprintf(", wait_timeout = %.0f /*M! , idle_write_transaction_timeout = %.0[1]f */", math.Ceil(t.idleMax.Seconds()))
}

// restoreSettings runs after the transaction has ended, because the idle limit must also cover a COMMIT that never arrives.
// If it fails, the connection leaves the pool.
func (t *transaction) restoreSettings() {
	ctx, cancel := context.WithTimeout(context.Background(), min(t.idleMax, restoreTimeout))
	defer cancel()
	if _, err := t.conn.ExecContext(ctx, t.restore); err != nil {
		_ = t.conn.Raw(func(any) error { return driver.ErrBadConn })
	}
}
