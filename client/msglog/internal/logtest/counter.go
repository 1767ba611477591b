package logtest

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

// counter is a driver.Connector that counts statements. Its connections hide the driver's optional
// interfaces, so database/sql prepares every statement.
type counter struct {
	driver       driver.Driver
	source       string
	statements   atomic.Int64
	texts        sync.Map
	transactions gauge
	// failing makes every statement fail.
	failing atomic.Bool
	// reads counts the statements that select rows of the table.
	reads atomic.Int64
	// checks counts the last statement of the table's check.
	checks atomic.Int64
	// sharedInserts counts the statements that insert the messages of several calls.
	sharedInserts atomic.Int64
	// These gates come before a transaction, the insert of messages, and a commit.
	begins, inserts, commits gate
	// prepare, if it is set, sees each statement first. It may delay or fail it.
	prepare atomic.Pointer[func(query string) error]
	// losesReply makes the next commit report an error although it has succeeded.
	losesReply atomic.Bool
	// cancelledCommits counts the commits whose context has ended, which a driver would cancel.
	cancelledCommits atomic.Int64
	// withTenant counts the transactions whose context has the value tenant{}.
	withTenant atomic.Int64
}

type tenant struct{}

// openCounted returns a new pool whose statements are counted, and which is closed when the test ends.
func (d Database) openCounted(t testing.TB) (*sql.DB, *counter) {
	counted := &counter{driver: d.Open(t).Driver(), source: d.Source}
	db := sql.OpenDB(counted)
	t.Cleanup(func() { db.Close() })
	return db, counted
}

func (c *counter) Driver() driver.Driver { return c.driver }

func (c *counter) Connect(context.Context) (driver.Conn, error) {
	conn, err := c.driver.Open(c.source)
	return countedConn{conn, c}, err
}

type countedConn struct {
	driver.Conn
	counter *counter
}

func (c countedConn) Prepare(query string) (driver.Stmt, error) {
	c.counter.statements.Add(1)
	c.counter.texts.Store(query, true)
	if strings.HasPrefix(query, "SELECT") && strings.Contains(query, "last_seq") {
		c.counter.reads.Add(1)
	}
	if query == "SELECT 1" {
		c.counter.checks.Add(1)
	}
	if strings.HasPrefix(query, "INSERT") && strings.Contains(query, "body") {
		if strings.Contains(query, "column5") {
			c.counter.sharedInserts.Add(1)
		}
		c.counter.inserts.pass()
	}
	if prepare := c.counter.prepare.Load(); prepare != nil {
		if err := (*prepare)(query); err != nil {
			return nil, err
		}
	}
	if c.counter.failing.Load() {
		return nil, errors.New("the database is down")
	}
	return c.Conn.Prepare(query)
}

func (c countedConn) BeginTx(ctx context.Context, opts driver.TxOptions) (driver.Tx, error) {
	c.counter.begins.pass()
	if ctx.Value(tenant{}) != nil {
		c.counter.withTenant.Add(1)
	}
	c.counter.statements.Add(3) // the isolation level, BEGIN, and COMMIT or ROLLBACK
	tx, err := c.Conn.(driver.ConnBeginTx).BeginTx(ctx, opts)
	if err != nil {
		return nil, err
	}
	c.counter.transactions.add(1)
	return countedTx{tx, ctx, c.counter}, nil
}

type countedTx struct {
	driver.Tx
	ctx     context.Context
	counter *counter
}

func (tx countedTx) Commit() error {
	defer tx.counter.transactions.add(-1)
	tx.counter.commits.pass()
	if tx.ctx.Err() != nil {
		tx.counter.cancelledCommits.Add(1)
	}
	if err := tx.Tx.Commit(); err != nil || !tx.counter.losesReply.Swap(false) {
		return err
	}
	return errors.New("the connection broke during the commit")
}

func (tx countedTx) Rollback() error {
	defer tx.counter.transactions.add(-1)
	return tx.Tx.Rollback()
}

// gauge counts open transactions.
type gauge struct {
	mu                sync.Mutex
	open, most, total int
}

func (g *gauge) add(change int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.open += change
	g.most, g.total = max(g.most, g.open), g.total+max(change, 0)
}

func (g *gauge) forgetLast() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.total--
}

func (g *gauge) begun() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.total
}

func (g *gauge) peak() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.most
}

// gate makes some of the goroutines that pass it wait.
type gate struct {
	mu sync.Mutex
	// toHold is how many more goroutines will wait for opened, and held how many have begun to.
	toHold, held int
	opened       chan struct{}
}

// hold makes the next n goroutines wait until release is called.
func (g *gate) hold(n int) (release func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	opened := make(chan struct{})
	g.toHold, g.held, g.opened = n, 0, opened
	return sync.OnceFunc(func() { close(opened) })
}

func (g *gate) pass() {
	g.mu.Lock()
	opened, waits := g.opened, g.held < g.toHold
	if waits {
		g.held++
	}
	g.mu.Unlock()
	if waits {
		<-opened
	}
}

func (g *gate) holding() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.held
}
