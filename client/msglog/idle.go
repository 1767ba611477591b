package msglog

import (
	"context"
	"fmt"
	"time"
)

// This file ends a transaction whose connection hangs or is slow, because its locks could stop other appends.

// expiry is when a transaction is ended.
type expiry int

const (
	// unlimited is for callbacks and purges, which may take any time.
	unlimited expiry = iota
	// ifHung is for a few messages. Writers can pass them, but the batches that repeat one hold new numbers while they wait.
	ifHung
	// ifSlow is for voids, and for many rows of one conversation. A writer can pass fewer than fenceWidth absent numbers,
	// and must void a longer gap, which fails on a locked row. Nor can it use a number whose void is locked.
	ifSlow
)

// expiryOf returns the expiry of a transaction for the tickets. Two shared deliveries of one process may be slow together.
func expiryOf(tickets []ticket) expiry {
	var rows int64
	for i, t := range tickets {
		if i > 0 && t.conversation != tickets[i-1].conversation {
			rows = 0
		}
		if rows += t.last - t.seq + 1; rows >= fenceWidth/2 || t.voidGap {
			return ifSlow
		}
	}
	return ifHung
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
	return l.write(ctx, ifSlow, l.voidStatements(ctx, []span{{position{t.conversation, t.below + 1}, t.seq - 1}}), nil)
}

// lenientPeriod is how long a Log takes slow connections for normal after it has given one up. If the
// whole link or the server is slow, strict limits would otherwise end every attempt.
const lenientPeriod = time.Minute

// limit sets the limits of a transaction that has just begun. The server counts each round trip as idle time. The usual
// limit therefore grows on a slow link, and the strict one allows for the three round trips that may follow an insert.
func (l *Log) limit(t *transaction, expires expiry) {
	switch {
	case expires == unlimited || l.cfg.Dialect == SQLite:
	case expires == ifSlow && !l.lenient.Load():
		t.idleMax = min(l.hungAfter()/3, time.Hour)
		t.slowAt = time.Now().Add(t.idleMax)
	default:
		t.idleMax = min(max(l.hungAfter(), 3*t.roundTrip), time.Hour)
	}
}

// isSlow reports whether a failure may be due to the strict limit, or to a connection that should not be used again.
func (t *transaction) isSlow() bool { return !t.slowAt.IsZero() && time.Now().After(t.slowAt) }

// queryContext applies the strict limit to a query on MySQL, whose idle limit counts only whole seconds. The driver
// then closes the connection. The server's work counts too, so a long list of arguments gets more time.
func (l *Log) queryContext(ctx context.Context, t *transaction, args int) (context.Context, context.CancelFunc) {
	if l.cfg.Dialect != MySQL || t.slowAt.IsZero() {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, t.idleMax+time.Duration(args)*time.Millisecond)
}

// insertCondition returns the WHERE clause of an insert, which is always true. On PostgreSQL, it sets the transaction's idle
// limit, unless the session's is shorter. An earlier statement cannot do that, because the server counts a slow upload
// as idle time. The text is the same without a limit, so that drivers prepare one statement.
func (l *Log) insertCondition(t *transaction) (clause string, args []any) {
	if l.cfg.Dialect != PostgreSQL {
		return " WHERE TRUE ", nil
	}
	const name = "'idle_in_transaction_session_timeout'"
	limit := fmt.Sprint(t.idleMax.Milliseconds(), "ms")
	return " WHERE (SELECT CASE WHEN ? AND current_setting(" + name + ")::interval NOT BETWEEN '1ms' AND ?::text::interval" +
		" THEN set_config(" + name + ", ?, TRUE) ELSE '' END) IS NOT NULL ", []any{t.idleMax > 0, limit, limit}
}

// mysqlSettings selects the statement that restores the lock wait and the idle limit. Only MariaDB executes the
// comment. Its own limit takes precedence over wait_timeout.
const mysqlSettings = "SELECT CONCAT('SET innodb_lock_wait_timeout = ', @@innodb_lock_wait_timeout, ', wait_timeout = ', @@wait_timeout" +
	" /*M! , ', idle_write_transaction_timeout = ', @@idle_write_transaction_timeout */)"

// mysqlIdleLimit returns the assignments that continue a SET statement. They keep a shorter limit of the session.
func (t *transaction) mysqlIdleLimit() string {
	return fmt.Sprintf(", wait_timeout = CAST(LEAST(@@wait_timeout, %d) AS SIGNED) /*M! , idle_write_transaction_timeout ="+
		" CAST(LEAST(COALESCE(NULLIF(@@idle_write_transaction_timeout, 0), @@wait_timeout), %[1]d) AS SIGNED) */", (t.idleMax+time.Second-1)/time.Second)
}

// restoreSettings runs after the transaction has ended, because the idle limit must also cover a COMMIT that never arrives.
// If it fails, the connection leaves the pool.
func (t *transaction) restoreSettings() {
	ctx, cancel := context.WithTimeout(context.Background(), min(max(t.idleMax, time.Second), restoreTimeout))
	defer cancel()
	if _, err := t.conn.ExecContext(ctx, t.restore); err != nil {
		t.discard()
	}
}
