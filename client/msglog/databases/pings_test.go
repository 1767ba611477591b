package databases

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgconn/ctxwatch"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/seqsvr/seqsvr/client/clienttest"
	"github.com/seqsvr/seqsvr/client/msglog"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

var (
	beginRequest  = regexp.MustCompile(`begin|START TRANSACTION`)
	commitRequest = regexp.MustCompile(`(?i)commit\b`)
	pingRequest   = regexp.MustCompile(`-- ping|^\x01\x00\x00\x00\x0e$`)
)

func TestAPingDecidesWhetherASlowTransactionClosesItsConnection(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, d database) {
		if d.Dialect == msglog.SQLite {
			keepsItsConnection(t, d)
			return
		}
		const grace, slowBegin, slowCommit = 6 * time.Second, 500 * time.Millisecond, 2500 * time.Millisecond
		l := newLink(t, d, 4, grace)
		for i, step := range []struct {
			name                      string
			wait, begin, commit, ping time.Duration
			wantPing                  bool
		}{
			{name: "a quick transaction"},
			{name: "a slow one on a quick connection", begin: slowBegin, commit: slowCommit, wantPing: true},
			{name: "a slow link", begin: slowBegin, commit: slowCommit},
			{name: "a slow connection", commit: slowCommit, ping: time.Second, wantPing: true},
			{name: "another within the hang limit", commit: slowCommit},
			{name: "another after it", wait: grace / 3, commit: slowCommit, ping: time.Second, wantPing: true},
		} {
			var committed, pinged atomic.Bool
			l.before.Store(new(func(request []byte) {
				switch {
				case beginRequest.Match(request):
					notify.Pause(l.ctx, step.begin)
				case commitRequest.Match(request):
					notify.Pause(l.ctx, step.commit)
					committed.Store(true)
				case pingRequest.Match(request) && committed.Load(): // An earlier one is the driver's own.
					pinged.Store(true)
					notify.Pause(l.ctx, step.ping)
				}
			}))
			notify.Pause(l.ctx, step.wait)
			l.stores(entries(fmt.Sprint("room", i), 1))
			testenv.Eventually(t, testTimeout, "the pool is idle", func() bool { return l.db.Stats().InUse == 0 })
			if closed := l.db.Stats().Idle == 0; pinged.Load() != step.wantPing || closed != (step.ping > 0) {
				t.Fatalf("%s: pinged is %v, and closed is %v", step.name, pinged.Load(), closed)
			}
		}
	})
}

// Each commit is too quick for a ping, and the pool has one connection.
func (l *link) backlog() {
	appendTo := func(rooms ...string) {
		var all sync.WaitGroup
		for _, room := range rooms {
			all.Go(func() {
				if _, err := l.log.Append(l.ctx, room, "0", nil); err != nil {
					l.Error(err)
				}
			})
		}
		all.Wait()
	}
	slowCommits := func(request []byte) {
		if commitRequest.Match(request) {
			notify.Pause(l.ctx, time.Second)
		}
	}
	finish := l.lock("callback")
	time.AfterFunc(l.cfg.Grace/2, func() { _ = finish(nil) })
	appendTo("quick", "queued")
	l.has("callback", "0")
	l.hasGivenUp(0)

	notify.Pause(l.ctx, l.cfg.Grace) // The backlog is forgotten.
	l.before.Store(&slowCommits)
	appendTo("alone")
	l.hasGivenUp(0)

	appendTo("a", "b", "c", "d", "e", "f")
	l.hasGivenUp(1)

	l.before.Store(nil)
	notify.Pause(l.ctx, l.cfg.Grace)
	appendTo("recovered")
	l.before.Store(&slowCommits)
	appendTo("g", "h", "i", "j", "k")
	l.hasGivenUp(2)
}

func TestAPgxpoolClosesASlowConnection(t *testing.T) {
	d := startPostgreSQL(t)
	t.Run("backlog", func(t *testing.T) { newPooledLink(t, d).backlog() })
	t.Run("late ping", func(t *testing.T) {
		l := newPooledLink(t, d)
		l.before.Store(new(func(request []byte) {
			if commitRequest.Match(request) || pingRequest.Match(request) {
				notify.Pause(l.ctx, l.cfg.Grace/3)
			}
		}))
		l.stores(entries("room", 1))
		l.hasGivenUp(1)
	})
}

// newPooledLink uses a pgxpool of which a cancellation closes no connection.
func newPooledLink(t *testing.T, d database) *link {
	l := newLink(t, d, 1, 9*time.Second)
	cfg, err := pgxpool.ParseConfig(d.Source)
	must(t, err)
	cfg.ConnConfig.BuildContextWatcherHandler = func(conn *pgconn.PgConn) ctxwatch.Handler {
		return &pgconn.CancelRequestContextWatcherHandler{Conn: conn, DeadlineDelay: time.Minute}
	}
	cfg.MaxConns, cfg.ConnConfig.DialFunc, cfg.ConnConfig.DefaultQueryExecMode = 2, l.dial, pgx.QueryExecModeDescribeExec
	pool, err := pgxpool.NewWithConfig(l.ctx, cfg)
	must(t, err)
	t.Cleanup(pool.Close)
	l.db = stdlib.OpenDBFromPool(pool)
	t.Cleanup(func() { l.db.Close() })
	l.db.SetMaxOpenConns(1)
	l.renewLog()
	return l
}

// deaf opens slow connections that fail each ping.
type deaf struct {
	through driver.Driver
	source  string
}

type deafConn struct{ driver.Conn }

func (deafConn) Ping(context.Context) error { return context.DeadlineExceeded }
func (d deaf) Driver() driver.Driver        { return d.through }

func (c deafConn) Prepare(query string) (driver.Stmt, error) {
	if strings.HasPrefix(query, "INSERT") {
		notify.Pause(context.Background(), time.Second)
	}
	return c.Conn.Prepare(query)
}

func (d deaf) Connect(context.Context) (driver.Conn, error) {
	conn, err := d.through.Open(d.source)
	return deafConn{conn}, err
}

// A database in memory would end with its connection.
func keepsItsConnection(t *testing.T, d database) {
	plain := d.Open(t)
	db := sql.OpenDB(deaf{through: plain.Driver(), source: d.Source})
	defer db.Close()
	log, err := msglog.New(db, msglog.Config{Dialect: d.Dialect, Numbers: clienttest.Start(t, 1).Client(t), Space: "conv"})
	must(t, err)
	_, err = plain.Exec(log.Schema())
	must(t, err)
	_, err = log.Append(t.Context(), "room", "a", nil)
	must(t, err)
	testenv.Eventually(t, testTimeout, "the pool is idle", func() bool { return db.Stats().InUse == 0 })
	if db.Stats().Idle == 0 {
		t.Error("the log has closed the connection")
	}
}
