package logtest

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/seqsvr/seqsvr/client/msglog"
)

// This file tests the checks at a Log's first use.

func (d Database) firstBurst(t *testing.T) {
	b := d.startBatches(t)
	log := d.newLog(t, b.db, newNumbers(t), 0)
	var running sync.WaitGroup
	for i := range 200 {
		running.Go(func() {
			if _, err := log.Append(b.ctx, b.room(i), "a", nil); err != nil {
				t.Error(err)
			}
		})
	}
	running.Wait()
	if n := b.counted.checks.Load(); n != 1 {
		t.Errorf("the table was checked %d times", n)
	}
}

// setup differs from Schema in one text, or runs a statement on its connection. If refusal is empty, it must work.
// column is the Log's Config.Columns.
type setup struct{ from, to, statement, column, refusal string }

// nullSetups apply to every database.
var nullSetups = []setup{
	{from: "PRIMARY KEY", to: "sender VARCHAR(9), PRIMARY KEY", column: "sender"},
	{from: "PRIMARY KEY", to: "sender VARCHAR(9) NOT NULL DEFAULT '', PRIMARY KEY"},
	{from: "PRIMARY KEY", to: "sender VARCHAR(9) NOT NULL DEFAULT '', PRIMARY KEY", column: "sender", refusal: "drop NOT NULL"},
	{from: ",\n  PRIMARY KEY", to: " NOT NULL, PRIMARY KEY", refusal: "drop NOT NULL"},
	{from: ",\n  body", to: " NOT NULL, body", refusal: "drop NOT NULL"},
}

var setups = map[msglog.Dialect][]setup{
	msglog.PostgreSQL: {
		{from: `conversation TEXT COLLATE "C"`, to: "conversation VARCHAR(255)"},
		{from: `conversation TEXT COLLATE "C"`, to: "conversation CHAR(255)", refusal: "takes different names"},
		{from: `message_id TEXT COLLATE "C"`, to: "message_id TEXT COLLATE nocase", refusal: "takes different names"},
		{from: "UNIQUE", to: "UNIQUE NULLS NOT DISTINCT", refusal: "without NULLS NOT DISTINCT"},
		{from: "CREATE TABLE", to: "CREATE UNLOGGED TABLE", refusal: "SET LOGGED"},
		{from: "seq),", to: "seq, created_ms),", refusal: "keys of Log.Schema"},
		{statement: "SET default_transaction_read_only = on", refusal: "the primary server"},
		{statement: "SET default_transaction_isolation = 'serializable'"},
	},
	msglog.MySQL: {
		{from: " ENGINE=InnoDB", to: " ENGINE=InnoDB PARTITION BY KEY (conversation) PARTITIONS 2"},
		{from: "PRIMARY KEY", to: "id BIGINT AUTO_INCREMENT PRIMARY KEY, KEY (created_ms), UNIQUE"},
		{from: "PRIMARY KEY", to: "id BIGINT AUTO_INCREMENT PRIMARY KEY, KEY", refusal: "lacks PRIMARY KEY"},
		{from: "message_id)", to: "message_id, created_ms)", refusal: "lacks the key UNIQUE"},
		{from: "conversation VARBINARY(255)", to: "conversation VARCHAR(255)", refusal: "takes different names"},
		{from: "message_id VARBINARY(255)", to: "message_id VARCHAR(255) COLLATE utf8mb4_bin", refusal: "takes different names"},
		{from: "conversation VARBINARY(255)", to: "conversation BINARY(64)", refusal: "takes different names"},
		{from: "conversation VARBINARY(255)", to: "conversation BIGINT", refusal: "takes different names"},
		{from: "message_id VARBINARY(255)", to: "message_id VARBINARY(36)"},
		{statement: "SET sql_mode = ''"},
		{from: "message_id VARBINARY(255)", to: "message_id VARBINARY(36)", statement: "SET sql_mode = ''", refusal: "STRICT_TRANS_TABLES"},
		{from: "LONGBLOB", to: "BLOB", statement: "SET sql_mode = ''", refusal: "STRICT_TRANS_TABLES"},
		{from: "InnoDB", to: "MyISAM", refusal: "ENGINE=InnoDB"},
		{statement: "SET SESSION TRANSACTION ISOLATION LEVEL READ UNCOMMITTED", refusal: "uncommitted"},
		{statement: "SET autocommit = 0", refusal: "autocommit=1"},
		{statement: "SET character_set_connection = latin1", refusal: "character_set_connection"},
		{statement: "SET GLOBAL read_only = 1", refusal: "replica"},
	},
	msglog.SQLite: {
		{from: "message_id)\n)", to: "message_id)\n) WITHOUT ROWID"},
		{from: "conversation TEXT", to: "conversation VARCHAR(255)"},
		{from: "PRIMARY KEY (conversation, seq),", to: "", refusal: "lacks PRIMARY KEY"},
		{from: "message_id)", to: "message_id, created_ms)", refusal: "lacks the key UNIQUE"},
		{from: "conversation TEXT", to: "conversation TEXT COLLATE NOCASE", refusal: "takes different names"},
		{from: "message_id TEXT", to: "message_id STRING", refusal: "takes different names"},
		{from: "seq),", to: "seq) ON CONFLICT REPLACE,", refusal: "ON CONFLICT"},
		{statement: "PRAGMA read_uncommitted = 1", refusal: "uncommitted"},
		{statement: "PRAGMA synchronous = EXTRA"},
		{statement: "PRAGMA synchronous = NORMAL", refusal: "synchronous to FULL"},
		{statement: "PRAGMA query_only = 1", refusal: "a writable file"},
	},
}

func (d Database) unsafeTables(t *testing.T) {
	if d.Dialect == msglog.PostgreSQL {
		Exec(t, d.Open(t), "CREATE COLLATION nocase (provider = icu, locale = 'und-u-ks-level2', deterministic = false)")
	}
	for i, s := range slices.Concat(nullSetups, setups[d.Dialect]) {
		db := d.Open(t)
		db.SetMaxOpenConns(1)
		cfg := msglog.Config{Dialect: d.Dialect, Numbers: &script{1}, Space: "conv", Table: fmt.Sprint("setup", i), Columns: strings.Fields(s.column)}
		log, err := msglog.New(db, cfg)
		must(t, err)
		Exec(t, db, strings.Replace(log.Schema(), s.from, s.to, 1))
		if s.statement != "" {
			Exec(t, db, s.statement)
		}
		_, appendErr := log.Append(t.Context(), "room", "a", nil)
		_, readErr := log.Read(t.Context(), "room", 0, 1)
		errs := []error{appendErr, readErr}
		if s.refusal == "takes different names" {
			_, err := log.Latest(t.Context(), []string{"room"})
			errs = append(errs, err)
		}
		for _, err := range errs {
			if (err == nil) != (s.refusal == "") || !strings.Contains(fmt.Sprint(err), s.refusal) {
				t.Errorf("%+v: got %v", s, err)
			}
		}
		if strings.Contains(s.statement, "GLOBAL") {
			Exec(t, db, "SET GLOBAL read_only = 0")
		}
	}
}
