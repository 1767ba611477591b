package logtest

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/clienttest"
	"github.com/seqsvr/seqsvr/client/msglog"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

const pool = 10

func (d Database) openPool(t *testing.T) *sql.DB {
	db := d.Open(t)
	db.SetMaxOpenConns(pool)
	return db
}

// newNumbers returns an SDK client of a fake cluster. Its calls do not time out on a busy machine.
func newNumbers(t *testing.T) *client.Client {
	return clienttest.Start(t, 1).Client(t, client.WithBudget(Timeout))
}

// connections counts the server's clients. SQLite has no server.
func (d Database) connections(t *testing.T, db *sql.DB) (n int) {
	query := map[msglog.Dialect]string{
		msglog.PostgreSQL: "SELECT COUNT(*) FROM pg_stat_activity WHERE backend_type = 'client backend'",
		msglog.MySQL:      "SELECT COUNT(*) FROM information_schema.processlist",
		msglog.SQLite:     "SELECT 0",
	}[d.Dialect]
	must(t, db.QueryRow(query).Scan(&n))
	return n
}

// A writer hangs in its transaction with number 1, while number 2 is stored. Its room has 100
// readers, half of which keep timing out, and the sender keeps repeating the message.
func (d Database) hungWriter(t *testing.T) {
	const readers, repeats, otherCalls = 100, 20, 10
	ctx, cancel := context.WithTimeout(t.Context(), Timeout)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	db, monitor, numbers := d.openPool(t), d.Open(t), newNumbers(t)
	log := d.newLog(t, db, numbers, 20*time.Millisecond)
	baseline := d.connections(t, monitor)

	_, err := numbers.Alloc(ctx, client.Name("conv", "hung"), client.WithRequestIDText("a"))
	must(t, err)
	for _, conversation := range []string{"hung", "other"} {
		_, err = log.Append(ctx, conversation, "b", nil)
		must(t, err)
	}
	hanging, resume := context.WithCancel(ctx)
	defer resume()
	inserted, signal := context.WithCancel(ctx)
	defer signal()
	send := func(conversation, id string, with func(*sql.Tx, int64) error) {
		if _, err := log.AppendWith(ctx, conversation, id, nil, with); err != nil {
			t.Error(err)
		}
	}
	running.Go(func() {
		send("hung", "a", func(*sql.Tx, int64) error {
			signal()
			<-hanging.Done()
			return nil
		})
	})
	<-inserted.Done()

	var timeouts atomic.Int64
	impatient, calm := context.WithCancel(ctx)
	defer calm()
	for i := range readers {
		read := func(ctx context.Context) (msglog.Page, error) {
			if i%4 < 2 {
				return log.Tail(ctx, "hung", 10)
			}
			return log.Read(ctx, "hung", 0, 10)
		}
		running.Go(func() {
			for i%2 == 0 && impatient.Err() == nil {
				short, cancel := context.WithTimeout(impatient, 300*time.Millisecond)
				_, _ = read(short) // the last read checks the result
				cancel()
				timeouts.Add(1)
			}
			page, err := read(ctx)
			if err != nil || labels(page) != "1:a 2:b" {
				t.Errorf("a reader of the stalled room got %q, %v", labels(page), err)
			}
		})
	}
	testenv.Eventually(t, Timeout, "the impatient readers have timed out three times", func() bool { return timeouts.Load() >= 3*readers/2 })
	calm()
	testenv.Eventually(t, Timeout, "only the hung writer holds a connection", func() bool { return db.Stats().InUse == 1 })

	for range repeats {
		running.Go(func() { send("hung", "a", nil) })
	}
	for i := range otherCalls {
		if d.Dialect == msglog.SQLite {
			// SQLite has one write lock, so these appends succeed only after the writer resumes.
			running.Go(func() { send("other", fmt.Sprint(i), nil) })
		} else {
			send("other", fmt.Sprint(i), nil)
		}
		_, readErr := log.Read(ctx, "other", 0, 10)
		_, tailErr := log.Tail(ctx, "other", 1)
		_, latestErr := log.Latest(ctx, []string{"hung", "other"})
		must(t, errors.Join(readErr, tailErr, latestErr))
	}
	// A closed connection takes a moment to leave the server, so poll. One that waits for the
	// writer's lock would stay.
	testenv.Eventually(t, Timeout, "the server has only the pool's connections", func() bool { return d.connections(t, monitor) <= baseline+pool })
	resume()
	running.Wait()
}

// 3,000 appends start at once on two pools, as in two processes. A fast machine could finish them
// within the grace period, so the test also checks how many numbers are allocated but not stored.
func (d Database) backlog(t *testing.T) {
	appends := int64(3000)
	if testenv.Quick() {
		appends = 300
	}
	ctx, cancel := context.WithTimeout(t.Context(), Timeout)
	defer cancel()
	numbers := newNumbers(t)
	var ahead atomic.Int64
	counting := allocFunc(func(ctx context.Context, r client.Request) (client.Result, error) {
		if ahead.Add(1) == 2*pool+1 {
			t.Errorf("more than %d appends have a number and wait for the database", 2*pool)
		}
		return pass(ctx, numbers, r)
	})
	logs := []*msglog.Log{d.newLog(t, d.openPool(t), counting, 0), d.newLog(t, d.openPool(t), counting, 0)}
	var running sync.WaitGroup
	for i := range appends {
		running.Go(func() {
			_, err := logs[i%2].AppendWith(ctx, "backlog", fmt.Sprint(i), nil, func(*sql.Tx, int64) error {
				ahead.Add(-1)
				return nil
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
	running.Wait()
	used, err := numbers.Current(ctx, client.Name("conv", "backlog"))
	must(t, err)
	stored, err := logs[0].Unread(ctx, map[string]int64{"backlog": 0})
	if err != nil || used != appends || stored["backlog"] != appends {
		t.Errorf("%d appends used %d numbers and stored %d messages: %v", appends, used, stored["backlog"], err)
	}
}

// A backlog that is spread over many conversations also waits without numbers.
func (d Database) wideBacklog(t *testing.T) {
	const conversations = 200
	var ahead atomic.Int64
	log := d.newLog(t, d.openPool(t), allocFunc(func(context.Context, client.Request) (client.Result, error) {
		// The limit is the pool's size, but a process that is descheduled admits a few more.
		if ahead.Add(1) == conversations/2 {
			t.Error("half of the appends have a number and wait for the database")
		}
		return client.Result{First: 1, Count: 1}, nil
	}), 0)
	var running sync.WaitGroup
	for i := range conversations {
		running.Go(func() {
			_, err := log.AppendWith(t.Context(), fmt.Sprint("wide", i), "a", nil, func(*sql.Tx, int64) error {
				ahead.Add(-1)
				return nil
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
	running.Wait()
}

// allocFunc is an Allocator that answers the requests of a call one after another.
type allocFunc func(context.Context, client.Request) (client.Result, error)

func (f allocFunc) AllocMany(ctx context.Context, requests []client.Request) ([]client.Result, error) {
	results := make([]client.Result, len(requests))
	for i, request := range requests {
		result, err := f(ctx, request)
		results[i], results[i].Err = result, err
	}
	return results, nil
}

func pass(ctx context.Context, numbers *client.Client, r client.Request) (client.Result, error) {
	return numbers.AllocN(ctx, r.Key, r.N, client.WithRequestID(r.RequestID))
}

// Appends that wait for seqsvr hold neither the only connection nor the admission of others.
func (d Database) stalledKey(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), Timeout)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	db, numbers := d.Open(t), newNumbers(t)
	db.SetMaxOpenConns(1)
	var stalled atomic.Int64
	log := d.newLog(t, db, allocFunc(func(ctx context.Context, r client.Request) (client.Result, error) {
		if r.Key.Text() == "stalled" {
			stalled.Add(1)
			<-ctx.Done()
			return client.Result{}, ctx.Err()
		}
		return pass(ctx, numbers, r)
	}), 0)
	for i := range 20 {
		running.Go(func() { _, _ = log.Append(ctx, "stalled", fmt.Sprint(i), nil) })
	}
	testenv.Eventually(t, Timeout, "an allocation stalls", func() bool { return stalled.Load() > 0 })
	_, err := log.Append(ctx, "served", "a", nil)
	must(t, err)
}

func (d Database) lockWaitIsRestored(t *testing.T) {
	statements := map[msglog.Dialect][2]string{
		msglog.PostgreSQL: {"SET lock_timeout = 7007", "SELECT CAST(setting AS INT) FROM pg_settings WHERE name = 'lock_timeout'"},
		msglog.MySQL:      {"SET innodb_lock_wait_timeout = 7007", "SELECT @@innodb_lock_wait_timeout"},
		msglog.SQLite:     {"PRAGMA busy_timeout = 7007", "PRAGMA busy_timeout"},
	}[d.Dialect]
	db := d.Open(t)
	db.SetMaxOpenConns(1)
	_, err := db.Exec(statements[0])
	must(t, err)
	check := func(row *sql.Row) {
		var wait int
		must(t, row.Scan(&wait))
		if wait != 7007 {
			t.Errorf("the lock wait is %d", wait)
		}
	}
	log := d.newLog(t, db, newNumbers(t), 0)
	for range 2 { // the second insert fails
		_, err = log.AppendWith(t.Context(), "settings", "a", nil, func(tx *sql.Tx, _ int64) error {
			check(tx.QueryRow(statements[1]))
			return nil
		})
		must(t, err)
		check(db.QueryRow(statements[1]))
	}
	_, err = log.Append(t.Context(), "settings", "b", nil)
	must(t, err)
	check(db.QueryRow(statements[1]))
}
