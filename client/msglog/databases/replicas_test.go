package databases

import (
	"database/sql"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/client/clienttest"
	"github.com/seqsvr/seqsvr/client/msglog"
	"github.com/seqsvr/seqsvr/client/msglog/internal/logtest"
	"github.com/seqsvr/seqsvr/internal/testkit/servers"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// member is a MariaDB or MySQL server that can replicate others.
type member struct {
	*testing.T
	database
	db      *sql.DB
	port    string
	isMySQL bool
}

func startMember(t *testing.T, isMySQL bool, id int) *member {
	m, start := &member{T: t, isMySQL: isMySQL}, servers.MariaDB
	if isMySQL {
		start = servers.MySQL
	}
	_, m.port, _ = net.SplitHostPort(testenv.FreeAddr(t))
	source := start(t, "mysql", "--skip-networking=0", "--bind-address=127.0.0.1", "--port="+m.port, fmt.Sprint("--server-id=", id), "--log-bin=log")
	m.database = database{Dialect: msglog.MySQL, Driver: "mysql", Source: source}
	m.db = m.Open(t)
	m.db.SetMaxOpenConns(1)
	// Nothing of this reaches the other servers, which make their own.
	m.exec("SET sql_log_bin = 0", m.log(m.db).Schema(), "CREATE USER copier", "GRANT REPLICATION SLAVE ON *.* TO copier",
		"CREATE USER app@localhost", "GRANT SELECT, INSERT, UPDATE, DELETE ON messages TO app@localhost")
	return m
}

func (m *member) exec(statements ...string) {
	m.Helper()
	logtest.Exec(m, m.db, statements...)
}

func (m *member) log(db *sql.DB) *msglog.Log {
	log, err := msglog.New(db, msglog.Config{Dialect: msglog.MySQL, Table: "messages"})
	must(m, err)
	return log
}

// replicate makes source the only source. The connection has a name, which MariaDB hides from its usual status.
func (m *member) replicate(source *member) {
	if m.isMySQL {
		m.exec("STOP REPLICA", "RESET REPLICA ALL", "CHANGE REPLICATION SOURCE TO SOURCE_HOST = '127.0.0.1', SOURCE_USER = 'copier', "+
			"GET_SOURCE_PUBLIC_KEY = 1, SOURCE_PORT = "+source.port, "START REPLICA")
		return
	}
	m.exec("STOP ALL SLAVES", "SET default_master_connection = 'named'",
		"CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_USER = 'copier', MASTER_USE_GTID = no, MASTER_PORT = "+source.port, "START SLAVE")
}

// filter sets one replication filter, which is empty if the value is.
func (m *member) filter(name, value string) {
	if m.isMySQL {
		if strings.Contains(name, "wild") && value != "" {
			value = "'" + value + "'"
		}
		m.exec("STOP REPLICA SQL_THREAD", fmt.Sprintf("CHANGE REPLICATION FILTER %s = (%s)", name, value), "START REPLICA SQL_THREAD")
		return
	}
	m.exec("STOP SLAVE", fmt.Sprintf("SET GLOBAL %s = '%s'", name, value), "START SLAVE")
}

// awaitSource waits until the server is connected to its source. Before that, every check would pass.
func (m *member) awaitSource() {
	m.Helper()
	testenv.Eventually(m, testTimeout, "the replica is connected", func() bool {
		rows, err := m.db.Query("SHOW REPLICA STATUS")
		must(m, err)
		defer rows.Close()
		names, err := rows.Columns()
		must(m, err)
		var running string
		targets := make([]any, len(names))
		for i, name := range names {
			if targets[i] = new(any); strings.HasSuffix(name, "_IO_Running") {
				targets[i] = &running
			}
		}
		if rows.Next() {
			must(m, rows.Scan(targets...))
		}
		must(m, rows.Err())
		return running == "Yes"
	})
}

// expect checks the verdict of a new Log. A source needs a moment to notice its replicas.
func (m *member) expect(what string, refused bool) {
	m.Helper()
	m.expectFor("root", what, refused)
}

func (m *member) expectFor(user, what string, refused bool) {
	m.Helper()
	d := m.database
	d.Source = strings.Replace(d.Source, "root@", user+"@", 1)
	db := d.Open(m)
	testenv.EventuallySucceeds(m, testTimeout/4, func() error {
		_, err := m.log(db).Read(m.Context(), "room", 0, 1)
		if (err != nil) != refused || refused && !strings.Contains(err.Error(), "is a replica") {
			return fmt.Errorf("%s: got %v", what, err)
		}
		return nil
	})
}

func TestOnlyAReplicaOfTheTableIsRefused(t *testing.T) {
	t.Run("MariaDB", func(t *testing.T) { testReplicas(t, false) })
	t.Run("MySQL", func(t *testing.T) { testReplicas(t, true) })
}

func testReplicas(t *testing.T, isMySQL bool) {
	a, b, c := startMember(t, isMySQL, 1), startMember(t, isMySQL, 2), startMember(t, isMySQL, 3)
	b.replicate(a)
	b.awaitSource()
	a.expect("a primary", false)
	b.expect("its replica", true)
	a.expectFor("app", "a primary", false)
	b.expectFor("app", "its replica", !isMySQL) // MySQL shows such a user nothing.

	for _, f := range []struct {
		name, value string
		refused     bool
	}{
		{"replicate_do_db", "other", false},
		{"replicate_do_db", "other,test", true},
		{"replicate_ignore_db", "test", false},
		{"replicate_ignore_db", "TEST", true},
		{"replicate_do_table", "test.other", false},
		{"replicate_do_table", "test.messages", true},
		{"replicate_ignore_table", "test.messages", false},
		{"replicate_wild_do_table", "other.%", false},
		{"replicate_wild_do_table", "te_t.m%", true},
		{"replicate_wild_ignore_table", "test.%", false},
		{"replicate_wild_ignore_table", "test.other%", true},
	} {
		b.filter(f.name, f.value)
		b.awaitSource()
		b.expect(f.name+" = "+f.value, f.refused)
		b.filter(f.name, "")
	}

	b.exec("SET GLOBAL auto_increment_increment = 3")
	b.awaitSource()
	b.expect("a replica with the settings of a ring", true)
	b.exec("SET GLOBAL auto_increment_increment = 2")
	c.replicate(b)
	c.awaitSource()
	b.expect("the middle of a chain", true)

	a.replicate(c)
	a.awaitSource()
	for _, m := range []*member{a, b, c} {
		m.exec("SET GLOBAL auto_increment_increment = 3")
		m.expect("a ring of three primaries", false)
		m.exec("SET GLOBAL auto_increment_increment = 1")
	}

	a.replicate(b)
	a.awaitSource()
	a.expect("the first of two primaries", false)
	b.expect("the second of two primaries", false)

	app := a.database
	app.Source = strings.Replace(app.Source, "root@", "app@", 1)
	log, err := msglog.New(app.Open(t), msglog.Config{Dialect: msglog.MySQL, Numbers: clienttest.Start(t, 1).Client(t), Space: "conv", Table: "messages"})
	must(t, err)
	entries := make([]msglog.Entry, 40)
	for i := range entries {
		entries[i] = msglog.Entry{Conversation: "room", ID: fmt.Sprint(i)}
	}
	if _, err := log.AppendBatch(t.Context(), entries); err != nil {
		t.Errorf("a user with only table rights got %v", err)
	}
}

func TestOrdinaryUserRecognisesAReplicaOfMariaDB(t *testing.T) {
	a, b := startMember(t, false, 1), startMember(t, false, 2)
	follow := func(port string) {
		b.exec("STOP SLAVE", "CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_USER = 'copier', MASTER_USE_GTID = no, MASTER_PORT = "+port, "START SLAVE")
	}
	follow(a.port)
	b.expectFor("app", "a replica", true)
	b.filter("replicate_ignore_table", "test.messages")
	b.awaitSource()
	b.expectFor("app", "a replica of other tables", false)
	b.filter("replicate_ignore_table", "")
	_, dead, _ := net.SplitHostPort(testenv.FreeAddr(t))
	follow(dead)
	b.expectFor("app", "a primary whose peer is down", false)
}

func TestSQLiteNeedsAJournalUnlessItIsInMemory(t *testing.T) {
	for source, refusal := range map[string]string{
		"file:" + filepath.Join(t.TempDir(), "db") + "?_pragma=journal_mode(OFF)": "journal_mode",
		"file::memory:?_pragma=synchronous(NORMAL)":                               "",
	} {
		db := database{Driver: "sqlite", Source: source}.Open(t)
		db.SetMaxOpenConns(1)
		log, err := msglog.New(db, msglog.Config{Dialect: msglog.SQLite, Table: "messages"})
		must(t, err)
		logtest.Exec(t, db, log.Schema())
		if _, err := log.Read(t.Context(), "room", 0, 1); (err == nil) != (refusal == "") || !strings.Contains(fmt.Sprint(err), refusal) {
			t.Errorf("%s: got %v", source, err)
		}
	}
}
