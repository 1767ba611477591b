package msglog

import (
	"cmp"
	"context"
	"database/sql/driver"
	"fmt"
	"sync/atomic"
	"time"
)

// This file ends a transaction whose connection hangs or is slow, because its locks could stop other appends.
//
// A writer can pass fewer than fenceWidth absent numbers, and must void a longer gap, which fails on a locked row. Nor can it
// use a number whose void is locked. Voids, and many rows of one conversation, therefore get the strict idle limit. Writers
// can pass a few messages, but the batches that repeat one hold new numbers while they wait, so those get the hang limit.
// Callbacks and purges may take any time.

// strictLimit allows for the three round trips that may follow an insert. The server counts each as idle time.
func (l *Log) strictLimit() time.Duration { return l.hungAfter() / 3 }

// idleLimit returns the limit of a transaction for the tickets. Two shared deliveries of one process may be slow together.
func (l *Log) idleLimit(tickets []ticket) time.Duration {
	var rows int64
	for i, t := range tickets {
		if i > 0 && t.conversation != tickets[i-1].conversation {
			rows = 0
		}
		if rows += t.last - t.seq + 1; rows >= fenceWidth/2 || t.voidGap {
			return l.strictLimit()
		}
	}
	return l.hungAfter()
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
	return l.write(ctx, l.strictLimit(), l.voidStatements(ctx, []span{{position{t.conversation, t.below + 1}, t.seq - 1}}), nil)
}

// pace is what a Log has seen of its link's speed. If the whole link or the server is slow, fixed limits would end every attempt.
type pace struct {
	// roundTrip is that of the latest transaction with a limit.
	roundTrip atomic.Int64
	// slow is when the repeat of an expired transaction was last slow too.
	slow atomic.Pointer[time.Time]
}

// limit sets the idle limit of a transaction that has just begun. It is three times as long for a minute after a slow repeat.
// It also allows for a slow BEGIN, unless the previous one was quick, because then only this connection is slow.
func (p *pace) limit(t *transaction, idleMax time.Duration) {
	if slow := p.slow.Load(); slow != nil && time.Since(*slow) < time.Minute {
		idleMax *= 3
	}
	previous := cmp.Or(time.Duration(p.roundTrip.Swap(int64(t.roundTrip))), t.roundTrip)
	t.idleMax = min(max(idleMax, 3*min(previous, t.roundTrip)), time.Hour)
	t.expires = time.Now().Add(t.idleMax)
}

// queryContext applies the strict limit to a query on MySQL, whose server counts only whole seconds. The driver
// then closes the connection. The server's work counts too, so a long list of arguments gets more time.
func (l *Log) queryContext(ctx context.Context, t *transaction, args int) (context.Context, context.CancelFunc) {
	if l.cfg.Dialect != MySQL || t.idleMax == 0 || t.idleMax >= 2*l.strictLimit() {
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
		_ = t.conn.Raw(func(any) error { return driver.ErrBadConn })
	}
}
