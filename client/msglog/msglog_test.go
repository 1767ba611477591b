package msglog_test

import (
	"fmt"
	"net"
	"strings"
	"testing"

	_ "github.com/lib/pq"
	"go.uber.org/goleak"

	"github.com/seqsvr/seqsvr/client/msglog"
	"github.com/seqsvr/seqsvr/client/msglog/internal/logtest"
	"github.com/seqsvr/seqsvr/internal/testkit/servers"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// The goroutines of a Log must end with the calls that they work for.
func TestMain(m *testing.M) { goleak.VerifyTestMain(m, testenv.IgnoreKitex()...) }

// The module in ./databases runs the same suite with pgx, MariaDB and SQLite. This driver has no
// dependencies, so it adds none to the SDK.
func TestMessageLogOnPostgreSQL(t *testing.T) {
	testenv.Slow(t)
	source := servers.PostgreSQL(t, "postgres", "fsync=off")
	logtest.Run(t, logtest.Database{Dialect: msglog.PostgreSQL, Driver: "postgres", Source: source})
}

func TestSharedBodiesAndColumnsPassThroughPgBouncer(t *testing.T) {
	testenv.Slow(t)
	_, port, _ := net.SplitHostPort(testenv.FreeAddr(t))
	t.Setenv("PGPORT", port)
	servers.PostgreSQL(t, "postgres", "fsync=off", "listen_addresses=127.0.0.1")
	source := "postgres://test@127.0.0.1:" + servers.PgBouncer(t, "postgres", port) + "/postgres?sslmode=disable&binary_parameters=yes"
	pooled := logtest.Database{Dialect: msglog.PostgreSQL, Driver: "postgres", Source: source}
	log, err := msglog.New(nil, msglog.Config{Dialect: msglog.PostgreSQL, Table: "messages"})
	must(t, err)
	_, err = pooled.Open(t).Exec(log.Schema())
	must(t, err)
	pooled.SharedBodies(t)
	pooled.OwnColumns(t)
}

func TestFailoverLosesNoAcknowledgedMessage(t *testing.T) {
	testenv.Slow(t)
	logtest.Failover(t, "postgres")
}

// Existing tables and other implementations depend on this definition.
func TestSchemaIsThatOfRelease040(t *testing.T) {
	const want = `CREATE TABLE IF NOT EXISTS messages (
  conversation TEXT COLLATE "C" NOT NULL,
  seq BIGINT NOT NULL,
  last_seq BIGINT NOT NULL,
  created_ms BIGINT NOT NULL,
  message_id TEXT COLLATE "C",
  body BYTEA,
  PRIMARY KEY (conversation, seq),
  UNIQUE (conversation, message_id)
)`
	log, err := msglog.New(nil, msglog.Config{Dialect: msglog.PostgreSQL, Table: "messages"})
	testenv.Must(t, err)
	if got := log.Schema(); got != want {
		t.Errorf("got %s", got)
	}
}

func TestUnreachableDatabaseIsNotBlamedOnTheTable(t *testing.T) {
	db := logtest.Database{Driver: "postgres", Source: "postgres://test@" + testenv.FreeAddr(t) + "/postgres?sslmode=disable"}.Open(t)
	log, err := msglog.New(db, msglog.Config{Dialect: msglog.PostgreSQL, Table: "messages"})
	must(t, err)
	if _, err := log.Tail(t.Context(), "room", 1); err == nil || !strings.Contains(err.Error(), "connecting to the database") || strings.Contains(err.Error(), "table") {
		t.Errorf("got %v", err)
	}
}

func TestNoSpaceHasADefaultTable(t *testing.T) {
	for _, space := range []string{"", "chat", "uid"} {
		_, err := msglog.New(nil, msglog.Config{Dialect: msglog.PostgreSQL, Space: space})
		if got := fmt.Sprint(err); !strings.Contains(got, "set Config.Table") || !strings.Contains(got, `set it to "messages"`) {
			t.Errorf("the space %q: got %s", space, got)
		}
	}
}
