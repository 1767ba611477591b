package msglog

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"sync"
	"time"
)

// This file keeps a connection that hangs from stopping the Log.
//
// The Log never cancels a commit. PostgreSQL answers a cancellation by no longer waiting for its standby, and then
// shows the rows to everyone. A retry or a reader would see a message that a failover can lose. Only the caller returns
// at its deadline, and the connection stays busy until the server answers or the socket fails.
//
// If the server has gone silent, that may never happen, and some drivers abandon no statement at all. database/sql
// cannot give up a connection that is in use, so the Log raises the pool's limit by one for each silent connection.

// stall is the time after which a step counts as slow. It exceeds a normal write.
func (l *Log) stall() time.Duration { return max(l.cfg.Grace/10, 100*time.Millisecond) }

// hungAfter is the time after which other appends stop waiting for a connection. MySQL has no idle limit below a second.
func (l *Log) hungAfter() time.Duration { return max(l.cfg.Grace, time.Second) }

// silentAfter is the time after which the Log's own statements of one transaction count as unanswered. It is long, so that
// a slow database gets no more connections. But if the pool has only one, all other calls are waiting for it.
func (l *Log) silentAfter() time.Duration {
	if l.hasOneConnection() {
		return l.hungAfter()
	}
	return l.cfg.Grace + 2*time.Second
}

func (l *Log) hasOneConnection() bool { return l.appendsMax() == 1 }

// abandonable runs statements outside a transaction, and returns when ctx ends even if the driver does not.
// The statements then go on, and must no longer use the caller's memory.
func (l *Log) abandonable(ctx context.Context, statements func() error) error {
	if ctx.Done() == nil {
		return statements()
	}
	var err error
	done := make(chan struct{})
	go func() { err = statements(); close(done) }()
	select {
	case <-done:
		return err
	case <-ctx.Done():
		if !l.hasOneConnection() { // That one is watched from the start.
			go func() {
				defer l.watch(func() {}).stop()
				<-done
			}()
		}
		return ctx.Err()
	}
}

// pool runs queries outside a transaction. It watches a pool's only connection until the rows are closed.
type pool struct{ *Log }

func (p pool) QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error) {
	if !p.hasOneConnection() {
		return p.db.QueryContext(ctx, query, args...)
	}
	for first := true; ; first = false {
		conn, watch, err := p.connect(ctx, func() {})
		if err != nil {
			watch.stop()
			return nil, err
		}
		rows, err := conn.QueryContext(ctx, query, args...)
		go func() {
			conn.Close() // It waits for the rows.
			watch.stop()
		}()
		if !first || !errors.Is(err, driver.ErrBadConn) { // The connection may have broken while it was idle.
			return rows, err
		}
	}
}

// connect takes a connection, and watches it. The caller stops the watch even after an error.
//
// A driver may test an idle connection first, and hang there. That cannot be told from the wait for another user's
// connection, which does not count. If the pool has only one, such a wait therefore starts again after the hang limit.
func (l *Log) connect(ctx context.Context, leave func()) (*sql.Conn, watch, error) {
	if _, silent := poolLimit(l.db); l.db.Stats().InUse <= silent {
		watch := l.watch(leave)
		conn, err := l.db.Conn(ctx)
		return conn, watch, err
	}
	wait, cancel := ctx, func() {}
	if l.hasOneConnection() {
		wait, cancel = context.WithTimeout(ctx, l.hungAfter())
	}
	conn, err := l.db.Conn(wait)
	again := err != nil && wait.Err() != nil && ctx.Err() == nil
	if cancel(); again {
		return l.connect(ctx, leave)
	}
	return conn, l.watch(leave), err
}

// transaction is a write transaction on a connection of its own.
type transaction struct {
	*sql.Tx
	conn *sql.Conn
	// abort cancels the context with which the transaction began. Drivers also use that context for the commit.
	abort context.CancelFunc
	// leave frees the transaction's slot of connectionSemaphore. It may be called more than once.
	leave func()
	watch watch
	// began is when BEGIN was sent, plus the time of a callback, which says nothing about the connection.
	began time.Time
	// roundTrip is how long BEGIN took, or the Log's previous one if that was quicker.
	roundTrip time.Duration
	// idleMax is the idle time after which the server ends the transaction, or 0. On MySQL, the statement restore undoes that.
	idleMax time.Duration
	restore string
	// expires is the earliest time at which idleMax can end the transaction. It is zero if that cannot have happened.
	expires time.Time
}

// begin starts a transaction. If its connection is slow to do so, one more competes with it.
func (l *Log) begin(ctx context.Context) (*transaction, error) {
	wanted, decided := context.WithCancel(ctx)
	defer decided()
	type outcome struct {
		t   *transaction
		err error
	}
	outcomes := make(chan outcome)
	try := func() {
		t, err := l.open(wanted)
		select {
		case outcomes <- outcome{t, err}:
		case <-wanted.Done():
			if err == nil {
				_ = l.end(t, wanted.Err())
			}
		}
	}
	go try()
	slow := time.NewTimer(2 * l.stall())
	defer slow.Stop()
	for {
		select {
		case o := <-outcomes:
			return o.t, o.err
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-slow.C:
			// If the pool is full, the first attempt is probably still waiting for its connection.
			if pool := l.db.Stats(); l.cfg.Dialect != SQLite && (pool.MaxOpenConnections == 0 || pool.InUse < pool.MaxOpenConnections) {
				go try()
			}
		}
	}
}

// open takes a connection, and begins a transaction on it. The transaction has the values of wanted, but does not end with it.
func (l *Log) open(wanted context.Context) (*transaction, error) {
	start := time.Now()
	for broken := 0; ; {
		t, err := l.tryOpen(wanted)
		switch {
		case errors.Is(err, errStandbyAwaited):
			if err := pause(wanted, start); err != nil {
				return nil, err
			}
		case errors.Is(err, driver.ErrBadConn) && broken < l.appendsMax():
			broken++ // After a restart of the server, all idle connections of the pool are broken.
		default:
			return t, err
		}
	}
}

var errStandbyAwaited = errors.New("the server's commits are waiting for a standby")

func (l *Log) tryOpen(wanted context.Context) (_ *transaction, err error) {
	_, leave, err := enter(wanted, semaphoreKey{db: l.db, kind: connectionSemaphore}, l.transactionsMax())
	if err != nil {
		return nil, err
	}
	ctx, abort := context.WithCancel(context.WithoutCancel(wanted))
	// A cancellation closes the connection, so one that is merely slower than its rival gets time to answer.
	defer context.AfterFunc(wanted, func() { time.AfterFunc(cleanupTimeout, abort) })()
	t := &transaction{abort: abort, leave: leave}
	defer func() {
		if err != nil {
			t.release()
		}
	}()
	if t.conn, t.watch, err = l.connect(ctx, leave); err != nil {
		return nil, err
	}
	if err := wanted.Err(); err != nil {
		return nil, err
	}
	if l.awaitsStandby(ctx, t.conn) {
		return nil, errStandbyAwaited
	}
	start := time.Now()
	if t.Tx, err = t.conn.BeginTx(ctx, &sql.TxOptions{Isolation: l.dialect.isolation}); err != nil {
		return nil, err
	}
	t.began, t.roundTrip = start, l.pace.usual(time.Since(start))
	return t, nil
}

// awaitsStandby reports whether connections are silent because a live primary has lost its standby. Further commits
// would then only use up the server's connections, and leave the Log none to replace after a failover.
func (l *Log) awaitsStandby(ctx context.Context, conn *sql.Conn) (waits bool) {
	if _, silent := poolLimit(l.db); silent == 0 || l.cfg.Dialect != PostgreSQL {
		return false
	}
	const query = "SELECT EXISTS (SELECT FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query_start < now() - INTERVAL '1 second')"
	return conn.QueryRowContext(ctx, query).Scan(&waits) == nil && waits
}

// end commits the transaction if failure is nil. Otherwise it rolls back, and returns failure.
func (l *Log) end(t *transaction, failure error) error {
	defer l.releaseUnlessSlow(t)
	if failure == nil {
		return t.Commit()
	}
	defer time.AfterFunc(cleanupTimeout, t.abort).Stop()
	if t.Rollback() == nil { // After an error, the driver closes the connection, which has the same effect.
		t.expires = time.Time{}
	}
	return failure
}

// releaseUnlessSlow closes a slow connection, because each call that it carries would delay a conversation again. A ping tells it
// from a slow statement or commit. At most one is closed per hang limit, because new ones only add to a server's overload.
func (l *Log) releaseUnlessSlow(t *transaction) {
	if t.restore != "" { // The idle limit had to stay until now, to cover a COMMIT that never arrives.
		t.keepIf(min(max(t.idleMax, time.Second), restoreTimeout), func(ctx context.Context) error {
			_, err := t.conn.ExecContext(ctx, t.restore)
			return err
		})
	}
	took, limit := time.Since(t.began), l.stall()/2+3*t.roundTrip
	switch slow, backlog := took >= l.stall()*3/4, l.pace.backlog.isWithin(l.hungAfter()); {
	case l.cfg.Dialect == SQLite:
	case !slow && !backlog:
		l.pace.renewed.Store(nil) // The link is quick, so the next backlog has another cause.
	case slow && backlog && l.pace.renewed.claim():
		// Small delays add up in a queue, and only another connection can show whether the link is the cause.
		go func() { t.discard(); t.release() }()
		return
	case took >= 4*limit && !l.pace.suspecting.Swap(true):
		go func() {
			defer t.release()
			next := time.AfterFunc(l.hungAfter(), func() { l.pace.suspecting.Store(false) })
			if t.keepIf(limit, t.conn.PingContext) {
				next.Reset(0)
			}
		}()
		return
	}
	t.release()
}

// discard closes the connection. A pgxpool does so only inside a transaction, and a late cancellation could otherwise hit a commit.
func (t *transaction) discard() {
	ctx, cancel := context.WithTimeout(context.Background(), 50*time.Millisecond) // The driver then closes it itself.
	defer cancel()
	_, _ = t.conn.ExecContext(ctx, "BEGIN")
	_ = t.conn.Raw(func(any) error { return driver.ErrBadConn })
}

// keepIf takes the connection out of the pool unless a request succeeds in time.
func (t *transaction) keepIf(limit time.Duration, request func(context.Context) error) bool {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	err := cmp.Or(request(ctx), ctx.Err()) // lib/pq reports no error for a late answer.
	if err != nil {
		t.discard()
	}
	return err == nil
}

func (t *transaction) release() {
	if t.conn != nil {
		t.conn.Close()
	}
	t.abort()
	t.watch.stop()
	t.leave()
}

// watch replaces a silent connection. Its user calls stop once it has an answer, or hurry to have it replaced at once.
type watch struct{ stop, hurry func() }

// watch starts a watch, which calls leave if it replaces the connection.
func (l *Log) watch(leave func()) watch {
	if l.cfg.Dialect == SQLite {
		return watch{stop: func() {}} // It has no server.
	}
	counted := make(chan struct{})
	timer := time.AfterFunc(l.silentAfter(), func() {
		countSilent(l.db, 1)
		leave()
		close(counted)
		wakeWaiter(l.db)
	})
	stop := sync.OnceFunc(func() {
		if !timer.Stop() {
			<-counted
			countSilent(l.db, -1)
		}
	})
	return watch{stop, func() { _ = timer.Stop() && timer.Reset(0) }}
}

// wakeWaiter opens a connection after the pool's limit has been raised. database/sql does so only for a new
// request, so those that are already waiting could otherwise wait for good.
func wakeWaiter(db *sql.DB) {
	if db.Stats().MaxOpenConnections == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
	defer cancel()
	if conn, err := db.Conn(ctx); err == nil {
		conn.Close()
	}
}

// replacedPoolsMax limits the replacements to this multiple of the application's limit.
const replacedPoolsMax = 3

// silences has the pools that have silent connections.
var silences = struct {
	sync.Mutex
	byPool map[*sql.DB]silence
}{byPool: map[*sql.DB]silence{}}

// silence counts a pool's silent connections, and by how many its limit is raised.
type silence struct{ connections, replaced int }

// poolLimit returns the limit that the application has set, which is 0 if there is none.
func poolLimit(db *sql.DB) (limit, silent int) {
	silences.Lock()
	defer silences.Unlock()
	s := silences.byPool[db]
	return s.ownLimit(db), s.connections
}

func (s silence) ownLimit(db *sql.DB) int {
	raised := db.Stats().MaxOpenConnections
	if raised <= s.replaced { // There is no limit, or the application has lowered it meanwhile.
		return raised
	}
	return raised - s.replaced
}

func countSilent(db *sql.DB, change int) {
	silences.Lock()
	defer silences.Unlock()
	s := silences.byPool[db]
	limit := s.ownLimit(db)
	s.connections += change
	s.replaced = min(s.connections, replacedPoolsMax*limit)
	if limit > 0 {
		db.SetMaxOpenConns(limit + s.replaced)
	}
	silences.byPool[db] = s
	if s.connections == 0 {
		delete(silences.byPool, db)
	}
}
