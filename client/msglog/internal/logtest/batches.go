package logtest

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/msglog"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// This file has the harness of the tests in sharing.go, isolation.go and silence.go.

// batches forces appends into shared transactions, and counts those. Its conversations belong to one test.
type batches struct {
	*testing.T
	d       Database
	ctx     context.Context
	counted *counter
	db      *sql.DB
	// grace is that of the writers. By default it is so long that no delivery counts as hung.
	grace time.Duration
	// scripts has the next numbers of each conversation for the Log of start, which is made at its first use.
	mu       sync.Mutex
	scripts  map[string][]client.Result
	scripted *msglog.Log
	// turns holds the allocations of together.
	turns gate
	// members counts the calls that have joined a queue.
	members atomic.Int64
	// prefix begins the names of the test's conversations.
	prefix string
}

var batchTests atomic.Int64

func (d Database) startBatches(t *testing.T) *batches {
	b := &batches{T: t, d: d, grace: time.Hour, scripts: map[string][]client.Result{}}
	b.prefix = fmt.Sprintf("batch%d-", batchTests.Add(1))
	b.db, b.counted = d.openCounted(t)
	t.Cleanup(func() {
		b.awaitIdle()
		if n := b.counted.cancelledCommits.Load(); n > 0 {
			t.Errorf("%d commits were cancelled", n)
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), Timeout)
	t.Cleanup(cancel)
	b.ctx = ctx
	return b
}

// awaitIdle waits until the work that has outlasted its calls has given back all connections.
func (b *batches) awaitIdle() {
	b.Helper()
	testenv.Eventually(b, Timeout, "no connection is in use", func() bool { return b.db.Stats().InUse == 0 })
}

// member is the context of one call. A call that shares transactions first asks for Done when it waits in the queue.
type member struct {
	context.Context
	joined func()
}

func (m member) Done() <-chan struct{} {
	m.joined()
	return m.Context.Done()
}

// member returns a context for one call, which counts in members once that call has joined the queue.
func (b *batches) member(ctx context.Context) context.Context {
	return member{ctx, sync.OnceFunc(func() { b.members.Add(1) })}
}

// awaitMembers waits until at least n calls have joined the queue since the test began.
func (b *batches) awaitMembers(n int) {
	b.Helper()
	testenv.Eventually(b, Timeout, fmt.Sprint(n, " calls have joined the queue"), func() bool { return b.members.Load() >= int64(n) })
}

// hold closes a gate for the next n goroutines, at most until the test ends.
func (b *batches) hold(g *gate, n int) (release func()) {
	release = g.hold(n)
	b.Cleanup(release)
	return release
}

func (b *batches) awaitHeld(g *gate, n int) {
	b.Helper()
	testenv.Eventually(b, Timeout, fmt.Sprint(n, " transactions are held"), func() bool { return g.holding() == n })
}

// together takes both turns of a log's queue until the n calls that start makes have joined it. The calls that take the
// turns get no numbers, and so begin no transaction. The log's grace period must be long.
func (b *batches) together(log *msglog.Log, n int, start func()) {
	b.Helper()
	release, before := b.hold(&b.turns, 2), int(b.members.Load())
	var blockers []*call
	for i := range 2 {
		blockers = append(blockers, b.startWith(log, "turn", "a", nil))
		b.awaitHeld(&b.turns, i+1)
		b.awaitMembers(before + i + 1)
	}
	start()
	b.awaitMembers(before + 2 + n)
	release()
	for _, c := range blockers {
		<-c.done
	}
}

// limitPool limits the connections, and returns how many appends the log then admits without sharing.
func (b *batches) limitPool() int {
	const connections = 8 // This is also the fixed limit on SQLite.
	b.db.SetMaxOpenConns(connections)
	return connections
}

func (b *batches) room(name any) string { return fmt.Sprint(b.prefix, name) }

// log returns a Log that has checked its table. The statements and transactions of that check are not counted.
func (b *batches) log(numbers msglog.Allocator) *msglog.Log {
	log := b.d.newLog(b, b.db, takesTurns{numbers, b}, b.grace)
	_, err := log.Read(b.ctx, b.room("unused"), 0, 1)
	must(b, err)
	if b.d.Dialect == msglog.SQLite {
		b.counted.transactions.forgetLast()
	}
	b.counted.texts.Clear()
	return log
}

// takesTurns holds the allocations of together, and passes the others on.
type takesTurns struct {
	numbers msglog.Allocator
	b       *batches
}

func (a takesTurns) AllocMany(ctx context.Context, requests []client.Request) ([]client.Result, error) {
	if requests[0].Key.Text() == a.b.room("turn") {
		a.b.turns.pass()
		return nil, client.ErrExhausted
	}
	return a.numbers.AllocMany(ctx, requests)
}

// shared returns the Log of start.
func (b *batches) shared() *msglog.Log {
	if b.scripted == nil {
		b.scripted = b.log(allocFunc(func(_ context.Context, r client.Request) (client.Result, error) {
			b.mu.Lock()
			defer b.mu.Unlock()
			next := b.scripts[r.Key.Text()]
			if len(next) == 0 {
				return client.Result{}, client.ErrUnavailable
			}
			b.scripts[r.Key.Text()] = next[1:]
			return next[0], next[0].Err
		}))
	}
	return b.scripted
}

// script adds results for the next allocations of a conversation.
func (b *batches) script(room any, results ...client.Result) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.scripts[b.room(room)] = append(b.scripts[b.room(room)], results...)
}

// call is an append that runs in a goroutine of its own. Its body is its ID, unless the test says otherwise.
type call struct {
	room, id string
	body     []byte
	cancel   context.CancelFunc
	done     chan struct{}
	receipt  msglog.Receipt
	err      error
}

// start adds numbers to a conversation's script, and begins an append.
func (b *batches) start(room any, id string, numbers ...int64) *call {
	for _, n := range numbers {
		b.script(room, client.Result{First: n})
	}
	return b.startWith(b.shared(), room, id, []byte(id))
}

// startInTurn is like start inside together, and returns once the call is in the queue.
func (b *batches) startInTurn(room any, id string, numbers ...int64) *call {
	before := int(b.members.Load())
	c := b.start(room, id, numbers...)
	b.awaitMembers(before + 1)
	return c
}

func (b *batches) startWith(log *msglog.Log, room any, id string, body []byte) *call {
	ctx, cancel := context.WithCancel(b.ctx)
	c := &call{room: b.room(room), id: id, body: body, cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(c.done)
		c.receipt, c.err = log.Append(b.member(ctx), c.room, id, body)
	}()
	return c
}

// startQuiet begins the first append of n conversations.
func (b *batches) startQuiet(n int) (calls []*call) {
	for i := range n {
		calls = append(calls, b.start(i, fmt.Sprint("m", i), 1))
	}
	return calls
}

func (b *batches) returns(c *call, want msglog.Receipt) {
	b.Helper()
	<-c.done
	if !errors.Is(c.err, want.Err) || c.receipt != want {
		b.Fatalf("%s in %s: got %+v, %v; want %+v", c.id, c.room, c.receipt, c.err, want)
	}
}

// stored checks that each call has stored the first message of its conversation.
func (b *batches) stored(calls ...*call) {
	b.Helper()
	for _, c := range calls {
		b.returns(c, msglog.Receipt{Seq: 1})
		b.hasRows(c.room, fmt.Sprintf("1:%s=%s", c.id, c.body))
	}
}

// hasRows waits until a conversation has the given rows, which are written as "1:id=body 2:void".
func (b *batches) hasRows(room, want string) {
	b.Helper()
	testenv.EventuallySucceeds(b, Timeout, func() error {
		if got := b.rows(room); got != want {
			return fmt.Errorf("%s has the rows %q, want %q", room, got, want)
		}
		return nil
	})
}

func (b *batches) rows(room string) string {
	found, err := b.db.Query("SELECT seq, message_id, body FROM messages WHERE conversation = '" + room + "' ORDER BY seq")
	must(b, err)
	defer found.Close()
	var all []string
	for found.Next() {
		var seq int64
		var id sql.NullString
		var body []byte
		must(b, found.Scan(&seq, &id, &body))
		if id.Valid {
			all = append(all, fmt.Sprintf("%d:%s=%s", seq, id.String, body))
		} else {
			all = append(all, fmt.Sprint(seq, ":void"))
		}
	}
	must(b, found.Err())
	return strings.Join(all, " ")
}

// insertVoid adds a row that covers the numbers from seq to last, without the fence's checks.
func (b *batches) insertVoid(room any, seq, last int64) {
	Exec(b, b.db, fmt.Sprintf("INSERT INTO messages (conversation, seq, last_seq, created_ms) VALUES ('%s', %d, %d, 0)", b.room(room), seq, last))
}

// reads checks what a reader gets from the start of a conversation.
func (b *batches) reads(room any, want string) {
	b.Helper()
	page, err := b.log(nil).Read(b.ctx, b.room(room), 0, msglog.MaxLimit)
	if err != nil || labels(page) != want {
		b.Errorf("a reader of %v got %q, %v; want %q", room, labels(page), err, want)
	}
}

func (b *batches) tookTransactions(most int) {
	b.Helper()
	if n := b.counted.transactions.begun(); n > most {
		b.Errorf("%d transactions, want at most %d", n, most)
	}
}
