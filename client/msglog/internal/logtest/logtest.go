// Package logtest is the message log's test suite for any database. It imports no driver, so that
// both the main module and the module in ../../databases can run it.
package logtest

import (
	"database/sql"
	"maps"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client/msglog"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// Timeout limits waits that end quickly unless the test fails.
const Timeout = 2 * time.Minute

var must = testenv.Must

// Database describes how to connect to a database.
type Database struct {
	Dialect        msglog.Dialect
	Driver, Source string
	// Share is the Logs' Config.ShareTransactions.
	Share bool
}

// Open returns a new pool, which is closed when the test ends.
func (d Database) Open(t testing.TB) *sql.DB {
	db, err := sql.Open(d.Driver, d.Source)
	must(t, err)
	t.Cleanup(func() { db.Close() })
	db.SetMaxIdleConns(64)
	return db
}

// Exec runs statements, and ends the test if one fails.
func Exec(t testing.TB, db *sql.DB, statements ...string) {
	t.Helper()
	for _, statement := range statements {
		if _, err := db.Exec(statement); err != nil {
			t.Fatalf("%s: %v", statement, err)
		}
	}
}

// numbered returns n names, which are the prefix followed by 0, 1 and so on.
func numbered(prefix string, n int) (names []string) {
	for i := range n {
		names = append(names, prefix+strconv.Itoa(i))
	}
	return names
}

// inBackground starts a call, and returns a function that waits for its error.
func inBackground(call func() error) (result func() error) {
	done := make(chan error, 1)
	go func() { done <- call() }()
	return func() error { return <-done }
}

// newLog returns a Log on the table that Run has created.
func (d Database) newLog(t testing.TB, db *sql.DB, numbers msglog.Allocator, grace time.Duration) *msglog.Log {
	log, err := msglog.New(db, msglog.Config{Dialect: d.Dialect, Numbers: numbers, Space: "conv", Table: "messages", Grace: grace, ShareTransactions: d.Share})
	must(t, err)
	return log
}

// Run runs the suite on an empty database that has no other clients.
func Run(t *testing.T, d Database) {
	db := d.Open(t)
	for range 2 {
		Exec(t, db, d.newLog(t, db, nil, 0).Schema())
	}
	d.runWrites(t)
	t.Run("lists of any length share few statement texts", d.statementTexts)
	t.Run("void attempts take a part of the pool", d.blockedInboxes)
	t.Run("one query follows many conversations", d.followMany)
	t.Run("a new vacancy is voided before old locked ones", d.latestVacancyComesFirst)
	t.Run("a gateway delivers in order and falls idle", d.gatewayDelivers)
	t.Run("one subscription holds all rooms of a device", d.oneDevice)
	t.Run("a gateway outlasts database failures", d.gatewayOutlastsFailures)
	t.Run("a gateway delivers once as devices come and go", d.gatewayUnderChurn)
	t.Run("a gateway holds little for a slow device", d.slowDevice)
	t.Run("large messages arrive in bounded reads", d.largeMessages)
	t.Run("a gateway pushes to a group with few queries", d.pushTakesFewQueries)
	t.Run("a gateway waits cheaply for a hung fan-out", d.hungFanOut)
	t.Run("a huge fan-out hangs within the grace period", func(t *testing.T) { d.hugeHungFanOut(t, time.Hour) })
	t.Run("a huge fan-out hangs beyond the grace period", func(t *testing.T) { d.hugeHungFanOut(t, time.Second) })
	t.Run("a gateway voids the numbers of many dead writers", d.manyDeadWriters)
	t.Run("a gateway leaves declared gaps alone", d.declaredGaps)
	t.Run("a gateway keeps up with a busy room", d.busyGateway)
	t.Run("a gateway gives the backlog while seqsvr is down", d.backlogWithoutSeqsvr)
	t.Run("a first burst makes one check", d.firstBurst)
	t.Run("silent connections", d.runSilences)
	t.Run("events", d.runEvents)
	d.runCases(t, db)

	d.Share = true
	t.Run("sharing", func(t *testing.T) {
		d.recreateTable(t, db, nil)
		d.runWrites(t)
		d.runBatches(t)
	})
	t.Run("added columns", d.addedColumns)
	t.Run("own columns", d.OwnColumns)
	t.Run("rejected entries", d.rejectedEntries)
	t.Run("unsafe tables", d.unsafeTables)
}

// runWrites runs the tests of appends that apply with and without shared transactions.
func (d Database) runWrites(t *testing.T) {
	t.Run("a hung writer stalls only its room", d.hungWriter)
	t.Run("a backlog wastes no number", d.backlog)
	t.Run("a wide backlog waits without numbers", d.wideBacklog)
	t.Run("a stalled key stalls only its room", d.stalledKey)
	t.Run("fan-out takes few statements", d.fanOutStatements)
	t.Run("fan-out handles each inbox's state", d.fanOutStates)
	t.Run("fan-out reaches the inboxes of healthy Sets", d.fanOutBesideADeadSet)
	t.Run("fan-out without a deadline uses the client's budget", d.fanOutWithinBudget)
	t.Run("fan-out gives a busy client the caller's time", d.fanOutOnABusyClient)
	t.Run("the connection keeps its lock wait", d.lockWaitIsRestored)
	t.Run("only shared statements lack the caller's values", d.callersValues)
	t.Run("overlapping consumers keep their order", d.overlappingConsumers)
	t.Run("a batch beside a slow key and a rejected row", d.independentRuns)
	t.Run("a batch beside a locked row", d.batchBesideLock)
}

func (d Database) runCases(t *testing.T, db *sql.DB) {
	all := maps.Clone(cases)
	maps.Copy(all, orderCases)
	for name, test := range all {
		t.Run(name, func(t *testing.T) {
			test(room{t, db, msglog.Config{Dialect: d.Dialect, Space: "conv", Table: "messages", Grace: 20 * time.Millisecond, ShareTransactions: d.Share}})
		})
	}
}

// recreateTable replaces the table with an empty one that has further columns.
func (d Database) recreateTable(t *testing.T, db *sql.DB, columns []string) {
	const keys = "PRIMARY KEY"
	schema := strings.Replace(d.newLog(t, db, nil, 0).Schema(), keys, strings.Join(append(columns, keys), ", "), 1)
	Exec(t, db, "DROP TABLE IF EXISTS outbox", "DROP TABLE messages", schema)
}
