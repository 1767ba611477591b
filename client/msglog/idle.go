package msglog

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"
)

// This file ends a transaction whose connection hangs or is slow, because its locks could stop other appends.
//
// A writer can pass fewer than fenceWidth/2 locked numbers; see stepOver. It cannot use a number whose void is locked.
// Voids, and many rows of one conversation, therefore get the strict idle limit. A few messages keep only their readers
// and their retries waiting, so those get the hang limit. Callbacks and purges may take any time.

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

// writeLimited is write with the idle limit of the runs' tickets.
//
// The queue and a pool's only connection keep other appends waiting before those take numbers. They must not then wait
// again for a long gap, so the transaction notes when it began. A second range gets the whole time, or a slow upload
// might never arrive.
func (d *delivery) writeLimited(ctx context.Context, runs []*run, tickets []ticket, insert func(*transaction) error) error {
	if (d.shared || d.hasOneConnection()) && !slices.ContainsFunc(runs, func(r *run) bool { return r.ranges > 1 }) {
		for _, t := range joined(tickets) {
			d.writing.Store(t.position, time.Now())
			defer d.writing.Delete(t.position)
		}
	}
	return d.write(ctx, d.idleLimit(tickets), insert)
}

// hasWaited reports whether a run has waited long enough to void a long gap below its range.
func (l *Log) hasWaited(r *run) bool {
	began, ok := l.writing.Load(position{r.conversation, r.below + 1})
	return time.Since(r.since) >= l.cfg.Grace || ok && time.Since(began.(time.Time)) >= l.hungAfter()
}

// fenceApart voids a long gap below the number of a callback's message in a transaction of its own. The callback's
// transaction must not hold the fence, because it cannot expire.
func (l *Log) fenceApart(ctx context.Context, t *ticket) error {
	needed := t.voidGap && t.afterGap()
	t.voidGap = false
	if !needed {
		return nil
	}
	return l.voidAsWriter(ctx, []ticket{{span: span{position{t.conversation, t.seq - 1}, t.seq - 1}, voidGap: true}})
}

// pace is what a Log has seen of its link's speed. If the whole link or the server is slow, fixed limits would end every attempt.
type pace struct {
	// roundTrip is that of the latest BEGIN.
	roundTrip atomic.Int64
	// suspecting is set while a connection is pinged, and for the hang limit if that has closed it.
	suspecting atomic.Bool
	// slow is when the repeat of an expired transaction was last slow too.
	slow moment
	// raced is when a transaction last got a rival, unless a quick repeat has since shown that one connection was the cause.
	// That allows one useless rival a minute, because they only add load if the server is slow.
	raced moment
	// backlog is when an append had last queued for long, and renewed is when that has last closed a connection, unless the link has been quick since.
	backlog, renewed moment
}

type moment struct{ atomic.Pointer[time.Time] }

func (m *moment) note() { m.Store(new(time.Now())) }

func (m *moment) isWithin(d time.Duration) bool {
	at := m.Load()
	return at != nil && time.Since(*at) < d
}

// claim succeeds once a minute.
func (m *moment) claim() bool {
	at := m.Load()
	return !m.isWithin(time.Minute) && m.CompareAndSwap(at, new(time.Now()))
}

// requestsMax is the most round trips of a transaction's usual statements.
const requestsMax = 8

// usual notes how long a BEGIN took, and returns the link's round trip. If the previous one was quicker, only this connection is slow.
func (p *pace) usual(begin time.Duration) time.Duration {
	return min(begin, cmp.Or(time.Duration(p.roundTrip.Swap(int64(begin))), begin))
}

// limit sets the idle limit of a transaction that has just begun, and returns the time after which its statements are
// overdue. The limit allows for the link's round trip, and is three times as long for a minute after a slow repeat.
func (p *pace) limit(t *transaction, idleMax time.Duration) time.Duration {
	if p.slow.isWithin(time.Minute) {
		idleMax *= 3
	}
	t.idleMax = min(max(idleMax, 3*t.roundTrip), time.Hour)
	t.expires = time.Now().Add(t.idleMax)
	return t.idleMax + requestsMax*t.roundTrip
}

// repeated notes how the repeat or the rival of a transaction has ended.
func (p *pace) repeated(slow bool, err error) {
	if slow {
		p.slow.note()
	} else if err == nil {
		p.raced.Store(nil)
	}
}

// isStrict reports whether a transaction has the strict limit, and that has not grown.
func (l *Log) isStrict(t *transaction) bool { return t.idleMax > 0 && t.idleMax < 2*l.strictLimit() }

// queryContext applies the strict limit to a query on MySQL, whose server counts only whole seconds. The driver
// then closes the connection. The server's work counts too, so a long list of arguments gets more time.
func (l *Log) queryContext(ctx context.Context, t *transaction, args int) (context.Context, context.CancelFunc) {
	if l.cfg.Dialect != MySQL || !l.isStrict(t) {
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
