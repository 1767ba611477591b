// Package databases tests and measures package msglog on real database servers.
package databases

import (
	"path/filepath"
	"testing"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/seqsvr/seqsvr/client/msglog"
	"github.com/seqsvr/seqsvr/client/msglog/internal/logtest"
	"github.com/seqsvr/seqsvr/internal/testkit/servers"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

const testTimeout = logtest.Timeout

type database = logtest.Database

var must = testenv.Must

var starters = map[string]func(testing.TB) database{"PostgreSQL": startPostgreSQL, "MariaDB": startMariaDB, "MySQL": startMySQL, "SQLite": startSQLite}

func onEachDatabase(t *testing.T, test func(*testing.T, database)) {
	for name, start := range starters {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, start(t))
		})
	}
}

func startSQLite(t testing.TB) database {
	d := database{Dialect: msglog.SQLite, Driver: "sqlite", Source: "file:" + filepath.Join(t.TempDir(), "db") + "?_pragma=busy_timeout(60000)&_pragma=journal_mode(WAL)"}
	must(t, d.Open(t).Ping())
	return d
}

func startPostgreSQL(t testing.TB) database {
	return database{Dialect: msglog.PostgreSQL, Driver: "pgx", Source: servers.PostgreSQL(t, "pgx")}
}

func startMariaDB(t testing.TB) database {
	// The manual advises this setting, which takes precedence over wait_timeout.
	return database{Dialect: msglog.MySQL, Driver: "mysql", Source: servers.MariaDB(t, "mysql", "--idle-write-transaction-timeout=3600")}
}

func startMySQL(t testing.TB) database {
	return database{Dialect: msglog.MySQL, Driver: "mysql", Source: servers.MySQL(t, "mysql")}
}

func TestFailoverLosesNoAcknowledgedMessage(t *testing.T) { logtest.Failover(t, "pgx") }

func TestMessageLogBehavesTheSameOnEveryDatabase(t *testing.T) { onEachDatabase(t, logtest.Run) }
