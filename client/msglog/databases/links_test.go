package databases

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net"
	"regexp"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/clienttest"
	"github.com/seqsvr/seqsvr/client/msglog"
	"github.com/seqsvr/seqsvr/client/msglog/internal/logtest"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// These tests delay the requests of real drivers on their sockets.

const (
	// slowRequest exceeds the strict limit, which is a third of longGrace, but not the whole seconds of MySQL's server.
	longGrace, slowRequest = 3300 * time.Millisecond, 1400 * time.Millisecond
	// checkAfterInsert is a part of the query that follows each insert.
	checkAfterInsert = "SELECT created_ms"
)

// link is the way from one pool to the server.
type link struct {
	*testing.T
	ctx     context.Context
	db      *sql.DB
	cfg     msglog.Config
	log     *msglog.Log
	numbers *client.Client
	// before sees each request first.
	before atomic.Pointer[func(request []byte)]
	// latest is the newest connection, and givenUp counts those that were closed after they had sent an insert.
	latest  atomic.Pointer[socket]
	givenUp atomic.Int64
}

type socket struct {
	net.Conn
	link     *link
	inserted atomic.Bool
	// mute drops all requests.
	mute atomic.Bool
}

func (s *socket) Write(request []byte) (int, error) {
	if bytes.Contains(request, []byte("INSERT INTO")) {
		s.inserted.Store(true)
	}
	if s.mute.Load() {
		return len(request), nil
	}
	if before := s.link.before.Load(); before != nil {
		(*before)(request)
	}
	return s.Conn.Write(request)
}

func (s *socket) Close() error {
	if s.inserted.Swap(false) {
		s.link.givenUp.Add(1)
	}
	return s.Conn.Close()
}

func (l *link) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	s := &socket{Conn: conn, link: l}
	l.latest.Store(s)
	return s, nil
}

var linkTables atomic.Int64

// newLink makes a table, and a Log that has checked it.
func newLink(t *testing.T, d database, pool int, grace time.Duration) *link {
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout/2)
	t.Cleanup(cancel)
	l := &link{T: t, ctx: ctx, numbers: clienttest.Start(t, 1).Client(t, client.WithBudget(testTimeout))}
	if d.Dialect == msglog.MySQL {
		cfg, err := mysql.ParseDSN(d.Source)
		must(t, err)
		cfg.DialFunc, cfg.Logger = l.dial, &mysql.NopLogger{}
		connector, err := mysql.NewConnector(cfg)
		must(t, err)
		l.db = sql.OpenDB(connector)
	} else {
		cfg, err := pgx.ParseConfig(d.Source)
		must(t, err)
		cfg.DialFunc, cfg.DefaultQueryExecMode = l.dial, pgx.QueryExecModeDescribeExec // It sends a statement's text each time.
		l.db = stdlib.OpenDB(*cfg)
	}
	t.Cleanup(func() { l.db.Close() })
	l.db.SetMaxOpenConns(pool)
	l.db.SetMaxIdleConns(pool)
	l.cfg = msglog.Config{Dialect: d.Dialect, Numbers: l.numbers, Space: "conv", Table: fmt.Sprint("link", linkTables.Add(1)), Grace: grace}
	l.renewLog()
	_, err := d.Open(t).Exec(l.log.Schema())
	must(t, err)
	must(t, l.read())
	return l
}

func (l *link) renewLog() {
	var err error
	l.log, err = msglog.New(l.db, l.cfg)
	must(l, err)
}

func (l *link) read() error {
	_, err := l.log.Read(l.ctx, "empty", 0, 1)
	return err
}

// slowDown delays each request that contains a text.
func (l *link) slowDown(text string) {
	l.before.Store(new(func(request []byte) {
		if bytes.Contains(request, []byte(text)) {
			notify.Pause(l.ctx, slowRequest)
		}
	}))
}

// hang starts a call, and returns once it has made a request that matches a pattern. That one is held until finish is called.
func (l *link) hang(pattern string, call func() error) (finish func() error) {
	var taken atomic.Bool
	wanted := regexp.MustCompile("(?i)" + pattern)
	silent, release := context.WithCancel(l.Context())
	l.before.Store(new(func(request []byte) {
		if wanted.Match(request) && !taken.Swap(true) {
			<-silent.Done()
		}
	}))
	result := make(chan error, 1)
	go func() { result <- call() }()
	testenv.Eventually(l, testTimeout, "the request is held", taken.Load)
	return func() error {
		release()
		return <-result
	}
}

func entries(room string, n int) (all []msglog.Entry) {
	for i := range n {
		all = append(all, msglog.Entry{Conversation: room, ID: fmt.Sprint(i)})
	}
	return all
}

// stores appends a batch, and checks that it gets the first numbers of its conversations.
func (l *link) stores(batch []msglog.Entry) {
	l.Helper()
	receipts, err := l.log.AppendBatch(l.ctx, batch)
	must(l, err)
	for i, e := range batch {
		if receipts[i].Duplicate || fmt.Sprint(receipts[i].Seq-1) != e.ID {
			l.Fatalf("%+v got %+v", e, receipts[i])
		}
	}
}

func (l *link) hasGivenUp(want int64) {
	l.Helper()
	testenv.Eventually(l, testTimeout/4, "the slow connection is closed", func() bool { return l.givenUp.Load() >= want })
	if got := l.givenUp.Load(); got != want {
		l.Fatalf("%d connections were given up, want %d", got, want)
	}
}

func TestOneSlowOrHungConnectionBlocksNoOtherAppend(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, d database) {
		if d.Dialect == msglog.SQLite {
			return // It has no connections.
		}
		reported := &client.Hole{}
		for name, c := range map[string]struct {
			pool  int
			grace time.Duration
			test  func(*link)
		}{
			"a slow link costs one connection":            {8, longGrace, (*link).slowEverywhere},
			"each of two slow connections is given up":    {8, 9 * time.Second, (*link).slowTwice},
			"a slow check keeps the only connection":      {1, 3 * time.Second, (*link).slowCheck},
			"a late insert gets a rival":                  {8, time.Second, (*link).hungInsert},
			"the only connection gets a rival":            {1, 6 * time.Second, (*link).hungInsert},
			"a rival outlasts a short lock":               {8, time.Second, (*link).rivalBesideLock},
			"a gap follows the only connection":           {1, time.Second, func(l *link) { l.gapAtHungCommit(reported, false, false) }},
			"a gap follows a shared transaction":          {4, time.Second, func(l *link) { l.gapAtHungCommit(reported, true, false) }},
			"a gap follows a second range":                {4, time.Second, func(l *link) { l.gapAtHungCommit(reported, true, true) }},
			"a gap follows a single message":              {1, time.Second, func(l *link) { l.gapAtHungCommit(nil, false, false) }},
			"a slow upload keeps its numbers":             {1, time.Second, (*link).slowUpload},
			"a callback hangs on the only connection":     {1, time.Second, (*link).hungCallbackStatement},
			"the only connection hangs at its handover":   {1, time.Second, (*link).hungHandover},
			"each backlog renews one connection":          {1, 9 * time.Second, (*link).backlog},
			"a slow void is repeated":                     {8, longGrace, (*link).slowVoid},
			"a slow failure keeps its connection":         {8, longGrace, (*link).slowFailure},
			"a repeat gets a longer limit":                {8, time.Second, (*link).slowerThanTheHangLimit},
			"a hung message frees its retries":            {4, time.Second, (*link).hungMessage},
			"a shorter idle limit of the session is kept": {4, time.Hour, (*link).ownIdleLimit},
			"the only connection is replaced":             {1, time.Second, (*link).hungOnlyConnection},
			"an abandoned query gets one replacement":     {1, time.Second, (*link).abandonedOnlyConnection},
			"the application keeps the only connection":   {1, time.Second, (*link).borrowedOnlyConnection},
			"the only connection breaks while it is idle": {1, time.Hour, (*link).brokenOnlyConnection},
		} {
			t.Run(name, func(t *testing.T) { c.test(newLink(t, d, c.pool, c.grace)) })
		}
	})
}

func (l *link) slowEverywhere() {
	l.slowDown(checkAfterInsert)
	l.stores(entries("few", 15))
	l.hasGivenUp(0)
	l.stores(entries("many", 16))
	l.hasGivenUp(1)
	l.stores(entries("later", 16))
	l.hasGivenUp(1)
}

// Each repeat is quick, so the limit stays strict.
func (l *link) slowTwice() {
	for i := range int64(2) {
		var delayed atomic.Bool
		l.before.Store(new(func(request []byte) {
			if bytes.Contains(request, []byte(checkAfterInsert)) && !delayed.Swap(true) {
				notify.Pause(l.ctx, l.cfg.Grace*2/5)
			}
		}))
		l.stores(entries(fmt.Sprint("room", i), 16))
		l.hasGivenUp(i + 1)
	}
}

// The probes together take longer than the grace period, but each is answered well within it.
func (l *link) slowCheck() {
	only := l.latest.Load()
	var probes atomic.Int64
	l.before.Store(new(func(request []byte) {
		if bytes.Contains(request, []byte("SELECT")) && probes.Add(1) <= 7 {
			notify.Pause(l.ctx, l.cfg.Grace/5)
		}
	}))
	l.renewLog()
	must(l, l.read())
	if l.latest.Load() != only {
		l.Error("the log has opened another connection")
	}
}

// The reader voids a long gap, and must not get the error of the connection that was given up.
func (l *link) slowVoid() {
	l.slowDown(checkAfterInsert)
	_, err := l.log.FollowMany(l.ctx, []msglog.Follower{{Conversation: "lost", Issued: 100, Reported: time.Unix(1, 0)}})
	must(l, err)
	l.hasGivenUp(1)
}

// The insert fails on a duplicate after the strict limit, as its rival has. It must not be repeated as it was.
func (l *link) slowFailure() {
	l.stores(entries("room", 1))
	var delayed atomic.Bool
	var inserts atomic.Int64
	l.before.Store(new(func(request []byte) {
		if bytes.Contains(request, []byte("INSERT INTO")) {
			inserts.Add(1)
		}
		if bytes.HasPrefix(request[min(5, len(request)):], []byte("SET ")) && bytes.Contains(request, []byte("lock_")) && !delayed.Swap(true) {
			notify.Pause(l.ctx, 2*slowRequest)
		}
	}))
	_, err := l.log.AppendBatch(l.ctx, entries("room", 16))
	must(l, err)
	l.hasGivenUp(0)
	if n := inserts.Load(); n != 3 {
		l.Errorf("%d inserts, want two with the duplicate and one without", n)
	}
}

// Each batch is stored while its first insert is still held. That insert then stores nothing.
func (l *link) hungInsert() {
	for _, room := range []string{"first", "second"} {
		stored := make(chan struct{})
		finish := l.hang("INSERT INTO", func() error {
			defer close(stored)
			ctx, cancel := context.WithTimeout(l.ctx, 5*time.Second) // A grace period of 6 s replaces no connection by then.
			defer cancel()
			receipts, err := l.log.AppendBatch(ctx, entries(room, 40))
			if err == nil && receipts[0] != (msglog.Receipt{Seq: 1}) {
				err = fmt.Errorf("got %+v", receipts[0])
			}
			return err
		})
		<-stored
		must(l, finish())
		testenv.Eventually(l, testTimeout, "the pool is idle", func() bool { return l.db.Stats().InUse == 0 })
		l.has(room, ids(40)...)
	}
}

// Another call has one of the batch's IDs when the rival begins, and then fails.
func (l *link) rivalBesideLock() {
	fail, stored := l.lock("room"), make(chan struct{})
	finish := l.hang("INSERT INTO", func() error {
		defer close(stored)
		return l.repeat(l.ctx, 1, entries("room", 40))()
	})
	notify.Pause(l.ctx, 2*l.cfg.Grace/3)
	if fail(errors.New("refused")) == nil {
		l.Error("the callback's error is lost")
	}
	<-stored
	must(l, finish())
	l.has("room", ids(40)...)
}

// scripted gives out its results in turn.
type scripted chan client.Result

func (s scripted) AllocMany(context.Context, []client.Request) ([]client.Result, error) {
	return []client.Result{<-s}, nil
}

// A commit has hung for longer than the grace period when a writer finds a long gap there. A reported gap gives
// that transaction the strict limit.
func (l *link) gapAtHungCommit(reported *client.Hole, share, secondRange bool) {
	numbers := make(scripted, 4)
	l.cfg.Numbers, l.cfg.ShareTransactions = numbers, share
	l.renewLog()
	add := func(id string) error {
		_, err := l.log.Append(l.ctx, "room", id, nil)
		return err
	}
	numbers <- client.Result{First: 1}
	must(l, add("first"))
	if secondRange {
		numbers <- client.Result{First: 1}
	}
	for _, r := range []client.Result{{First: 2, Discontinuity: reported}, {First: 100}, {First: 101}} {
		numbers <- r
	}
	finish := l.hang(`COMMIT\b`, func() error { return add("hung") })
	notify.Pause(l.ctx, 2*l.cfg.Grace)
	var inserts atomic.Int64
	l.before.Store(new(func(request []byte) { inserts.Add(int64(bytes.Count(request, []byte("INSERT INTO")))) }))
	start := time.Now()
	must(l, add("later"))
	// The first insert finds the gap, and the third is the fence.
	if n, waited := inserts.Load(), time.Since(start); secondRange && waited < l.cfg.Grace || !secondRange && n > 3 {
		l.Errorf("the append took %d inserts and %v", n, waited)
	}
	must(l, finish())
	l.has("room", "first", "later", "hung")
}

// No other writer needs the numbers, so the batch keeps them.
func (l *link) slowUpload() {
	l.slowDown("INSERT INTO")
	l.stores(entries("room", 40))
}

func (l *link) hungCallbackStatement() {
	finish := l.hang("SELECT 'outbox'", func() error {
		_, err := l.log.AppendWith(l.ctx, "hung", "0", nil, func(tx *sql.Tx, _ int64) error {
			_, err := tx.Exec("SELECT 'outbox'")
			return err
		})
		return err
	})
	l.stores(entries("room", 1))
	if limit := l.db.Stats().MaxOpenConnections; limit != 2 {
		l.Errorf("the pool's limit is %d", limit)
	}
	must(l, finish())
	l.has("hung", "0")
}

// pgx tests the connection, because the application has had it for over a second.
func (l *link) hungHandover() {
	if l.cfg.Dialect != msglog.PostgreSQL {
		return
	}
	conn, err := l.db.Conn(l.ctx)
	must(l, err)
	only := l.latest.Load()
	time.AfterFunc(1300*time.Millisecond, func() {
		only.mute.Store(true)
		conn.Close()
	})
	l.stores(entries("room", 1))
	if l.latest.Load() == only {
		l.Error("the log has kept the connection")
	}
}

// BEGIN is quick, so nothing but the failures tells that the link needs more than the hang limit.
func (l *link) slowerThanTheHangLimit() {
	l.slowDown(checkAfterInsert)
	l.stores(entries("many", 16))
}

// More batches repeat the message than its conversation has slots.
func (l *link) hungMessage() {
	const retries, size = 6, 3
	finish := l.hang(`COMMIT\b`, func() error {
		_, err := l.log.Append(l.ctx, "room", "0", nil)
		return err
	})
	results := make(chan error)
	for range retries {
		go func() {
			_, err := l.log.AppendBatch(l.ctx, entries("room", size))
			results <- err
		}()
	}
	for range retries {
		must(l, <-results)
	}
	must(l, finish())
	page, err := l.log.Read(l.ctx, "room", 0, msglog.MaxLimit)
	if err != nil || len(page.Messages) != size {
		l.Errorf("got %+v, %v", page, err)
	}
}

func (l *link) ownIdleLimit() {
	set := "SET idle_in_transaction_session_timeout = '2s'"
	if l.cfg.Dialect == msglog.MySQL {
		set = "SET wait_timeout = 2 /*M! , wait_timeout = 9999, idle_write_transaction_timeout = 2 */"
	}
	logtest.Exec(l, l.db, set) // The pool has opened only one connection.
	l.hungMessage()
}

// Each hung call outlasts the append beside it.
func (l *link) hungOnlyConnection() {
	beside := func(room, pattern string, call func() error) {
		finish := l.hang(pattern, call)
		l.stores(entries(room, 1))
		must(l, finish())
		testenv.Eventually(l, testTimeout, "the pool has its own limit", func() bool {
			pool := l.db.Stats()
			return pool.MaxOpenConnections == 1 && pool.InUse == 0
		})
	}
	beside("read", "SELECT", l.read)
	l.renewLog()
	beside("check", "SELECT '', 0, 0, 0", l.read)
	if l.cfg.Dialect == msglog.PostgreSQL {
		notify.Pause(l.ctx, 1100*time.Millisecond) // pgx tests a connection that was not taken for a second.
		beside("ping", "PING", l.read)

		first := l.hang("SELECT", l.read)
		l.stores(entries("beside the first", 1))
		notify.Pause(l.ctx, 1100*time.Millisecond)
		second := l.hang("PING", l.read)
		l.stores(entries("beside both", 1))
		must(l, errors.Join(first(), second()))
	}
}

func (l *link) abandonedOnlyConnection() {
	ctx, cancel := context.WithCancel(l.ctx)
	finish := l.hang("SELECT", func() error {
		_, err := l.log.Read(ctx, "empty", 0, 1)
		return err
	})
	cancel()
	l.stores(entries("room", 1))
	notify.Pause(l.ctx, 300*time.Millisecond)
	testenv.Eventually(l, testTimeout/4, "the limit is raised by one", func() bool { return l.db.Stats().MaxOpenConnections == 2 })
	if finish() == nil {
		l.Error("the cancelled read has succeeded")
	}
}

// The application uses the connection for longer than the hang limit, first itself and then in a callback.
func (l *link) borrowedOnlyConnection() {
	results := make(chan error, 1)
	keep := func(*sql.Tx, int64) error {
		go func() { results <- l.read() }()
		notify.Pause(l.ctx, 1500*time.Millisecond)
		if len(results) > 0 {
			return errors.New("a read has passed the pool's limit")
		}
		return nil
	}
	conn, err := l.db.Conn(l.ctx)
	must(l, err)
	must(l, errors.Join(keep(nil, 0), conn.Close(), <-results))
	testenv.Eventually(l, testTimeout, "the pool is idle", func() bool { return l.db.Stats().InUse == 0 })
	_, err = l.log.AppendWith(l.ctx, "room", "a", nil, keep)
	must(l, errors.Join(err, <-results))
}

func (l *link) brokenOnlyConnection() {
	must(l, l.read())
	l.latest.Load().Conn.Close()
	must(l, l.read())
}
