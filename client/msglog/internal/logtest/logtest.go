// Package logtest is the message log's test suite for any database. It imports no driver, so that
// both the main module and the module in ../../databases can run it.
package logtest

import (
	"database/sql"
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
}

// Open returns a new pool, which is closed when the test ends.
func (d Database) Open(t testing.TB) *sql.DB {
	db, err := sql.Open(d.Driver, d.Source)
	must(t, err)
	t.Cleanup(func() { db.Close() })
	db.SetMaxIdleConns(64)
	return db
}

// newLog returns a Log on the table that Run has created.
func (d Database) newLog(t testing.TB, db *sql.DB, numbers msglog.Allocator, grace time.Duration) *msglog.Log {
	log, err := msglog.New(db, msglog.Config{Dialect: d.Dialect, Numbers: numbers, Grace: grace})
	must(t, err)
	return log
}

// Run runs the suite on an empty database that has no other clients.
func Run(t *testing.T, d Database) {
	db := d.Open(t)
	for range 2 {
		_, err := db.Exec(d.newLog(t, db, nil, 0).Schema())
		must(t, err)
	}
	t.Run("a hung writer stalls only its room", d.hungWriter)
	t.Run("a backlog wastes no number", d.backlog)
	t.Run("a wide backlog waits without numbers", d.wideBacklog)
	t.Run("a stalled key stalls only its room", d.stalledKey)
	t.Run("fan-out takes few statements", d.fanOutStatements)
	t.Run("fan-out handles each inbox's state", d.fanOutStates)
	t.Run("fan-out reaches the inboxes of healthy Sets", d.fanOutBesideADeadSet)
	t.Run("fan-out without a deadline uses the client's budget", d.fanOutWithinBudget)
	t.Run("lists of any length share few statement texts", d.statementTexts)
	t.Run("void attempts take a part of the pool", d.blockedInboxes)
	t.Run("the connection keeps its lock wait", d.lockWaitIsRestored)
	t.Run("one query follows many conversations", d.followMany)
	t.Run("a new vacancy is voided before old locked ones", d.latestVacancyComesFirst)
	t.Run("a gateway delivers in order and falls idle", d.gatewayDelivers)
	t.Run("a gateway outlasts database failures", d.gatewayOutlastsFailures)
	t.Run("a gateway delivers once as devices come and go", d.gatewayUnderChurn)
	t.Run("a gateway holds little for a slow device", d.slowDevice)
	t.Run("large messages arrive in bounded reads", d.largeMessages)
	t.Run("a gateway pushes to a group with few queries", d.pushTakesFewQueries)
	t.Run("a gateway waits cheaply for a hung fan-out", d.hungFanOut)
	t.Run("a huge fan-out hangs within the grace period", func(t *testing.T) { d.hugeHungFanOut(t, time.Hour) })
	t.Run("a huge fan-out hangs beyond the grace period", func(t *testing.T) { d.hugeHungFanOut(t, time.Second) })
	t.Run("a gateway voids the numbers of many dead writers", d.manyDeadWriters)
	for name, test := range cases {
		t.Run(name, func(t *testing.T) {
			test(room{t, db, msglog.Config{Dialect: d.Dialect, Grace: 20 * time.Millisecond}})
		})
	}
}
