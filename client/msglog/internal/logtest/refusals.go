package logtest

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/msglog"
)

// This file tests that a message is rejected exactly if the table accepts a void in its place.

// trigger replaces the table's trigger with one that runs a statement before each insert that meets a condition.
func (s strict) trigger(condition, statement string) {
	switch s.cfg.Dialect {
	case msglog.PostgreSQL:
		Exec(s, s.db, "CREATE OR REPLACE FUNCTION censor() RETURNS trigger LANGUAGE plpgsql AS $$ DECLARE n int; BEGIN IF "+condition+" THEN "+statement+"; END IF; RETURN NEW; END $$",
			"CREATE OR REPLACE TRIGGER censor BEFORE INSERT ON messages FOR EACH ROW EXECUTE FUNCTION censor()")
	case msglog.MySQL:
		Exec(s, s.db, "DROP TRIGGER IF EXISTS censor", "CREATE TRIGGER censor BEFORE INSERT ON messages FOR EACH ROW IF "+condition+" THEN "+statement+"; END IF")
	case msglog.SQLite:
		Exec(s, s.db, "DROP TRIGGER IF EXISTS censor", "CREATE TRIGGER censor BEFORE INSERT ON messages WHEN "+condition+" BEGIN "+statement+"; END")
	}
}

// refusals has statements with which a trigger can refuse a row.
var refusals = map[msglog.Dialect][]string{
	msglog.PostgreSQL: {"RAISE 'no'", "RAISE SQLSTATE 'U0001'", "RAISE insufficient_privilege", "SELECT 1 INTO STRICT n WHERE FALSE", "ASSERT FALSE", "RAISE not_null_violation"},
	msglog.MySQL:      {"SIGNAL SQLSTATE '45000' SET MYSQL_ERRNO = 30001", "SIGNAL SQLSTATE 'U0001'", "SIGNAL SQLSTATE 'HY000' SET MESSAGE_TEXT = 'Error 1205 (HY000):'"},
	msglog.SQLite:     {"SELECT RAISE(ABORT, 'database is locked')", "SELECT json_extract('no JSON', '$.a')", "SELECT RAISE(FAIL, 'NOT NULL constraint failed')"},
}

func (s strict) anyTriggerError() {
	for _, statement := range refusals[s.cfg.Dialect] {
		s.trigger("NEW.message_id = 'bad'", statement)
		_ = s.appends("1 rejected 3", entry(statement, "a"), entry(statement, "bad"), entry(statement, "c"))
	}
}

func (s strict) skippedRow() {
	skip := map[msglog.Dialect]string{msglog.PostgreSQL: "RETURN NULL", msglog.SQLite: "SELECT RAISE(IGNORE)"}[s.cfg.Dialect]
	if skip == "" {
		return // MySQL's triggers cannot skip a row.
	}
	s.trigger("NEW.message_id = 'bad'", skip)
	_ = s.appends("1 rejected 3", entry("a", "a"), entry("a", "bad"), entry("a", "c"))
	// A reader's void under the same number is not the message.
	Exec(s, s.db, "INSERT INTO messages (conversation, seq, last_seq, created_ms) VALUES ('b', 1, 1, 0)")
	_ = s.appends("rejected", entry("b", "bad"))
	// Neither is the row of an earlier call, although a retry has the same number and ID.
	Exec(s, s.db, "INSERT INTO messages (conversation, seq, last_seq, created_ms) VALUES ('e', 1, 1, 0)", "UPDATE messages SET message_id = 'bad' WHERE conversation = 'e'")
	receipt, err := s.log().AppendWith(s.Context(), "e", "bad", nil, func(*sql.Tx, int64) error { return errors.New("the callback has run for a duplicate") })
	if err != nil || receipt != (msglog.Receipt{Seq: 1, Duplicate: true}) {
		s.Errorf("a skipped retry: got %+v, %v", receipt, err)
	}
	s.trigger("NEW.conversation = 'c'", skip)
	if err := s.appends("open", entry("c", "a")); !strings.Contains(fmt.Sprint(err), "refuses a void") {
		s.Errorf("if voids are skipped too: got %v", err)
	}
	if s.cfg.Dialect == msglog.PostgreSQL { // A row that is routed to a child table is not counted either.
		Exec(s, s.db, "CREATE TABLE child () INHERITS (messages)")
		defer Exec(s, s.db, "DROP TABLE child")
		s.trigger("NEW.conversation = 'd'", "INSERT INTO child VALUES (NEW.*); RETURN NULL")
		must(s, s.appends("1 2", entry("d", "a"), entry("d", "b")))
	}
}

// A trigger copies each message to an outbox, which breaks. Voids do not reach that code.
func (s strict) brokenOutbox() {
	breaks := []string{"DROP TABLE outbox", "ALTER TABLE outbox RENAME COLUMN id TO other"}
	switch s.cfg.Dialect {
	case msglog.PostgreSQL:
		breaks = append(breaks, "DROP TABLE outbox; CREATE TABLE outbox (id TEXT) PARTITION BY LIST (id)")
	case msglog.MySQL:
		breaks = append(breaks, "ALTER TABLE outbox PARTITION BY LIST COLUMNS (id) (PARTITION one VALUES IN ('other'))")
	case msglog.SQLite:
		breaks = breaks[:1] // It renames a column in the triggers too.
	}
	defer Exec(s, s.db, "DROP TABLE IF EXISTS outbox")
	s.trigger("NEW.message_id IS NOT NULL", "INSERT INTO outbox (id) VALUES (NEW.message_id)")
	for i, statement := range breaks {
		Exec(s, s.db, "DROP TABLE IF EXISTS outbox", "CREATE TABLE outbox (id VARCHAR(9))", statement)
		if err := s.appends("open open", entry(fmt.Sprint(i), "1"), entry(fmt.Sprint(i), "2")); !strings.Contains(fmt.Sprint(err), "outbox") && s.cfg.Dialect != msglog.MySQL {
			s.Errorf("%s: got %v", statement, err)
		}
	}
}

// On PostgreSQL, a policy and a missing right have the same SQLSTATE.
func (s strict) policyAndRight() {
	if s.cfg.Dialect != msglog.PostgreSQL {
		return
	}
	owner := s.db
	Exec(s, owner, "CREATE ROLE limited", "CREATE TABLE outbox (id TEXT)", "GRANT SELECT, INSERT ON messages TO limited",
		"ALTER TABLE messages ENABLE ROW LEVEL SECURITY", "CREATE POLICY polite ON messages USING (TRUE) WITH CHECK (message_id IS DISTINCT FROM 'rude')")
	defer Exec(s, owner, "RESET ROLE", "DROP TABLE outbox", "DROP OWNED BY limited", "DROP ROLE limited")
	s.trigger("NEW.message_id = 'copied'", "INSERT INTO outbox VALUES (NEW.message_id)")
	owner.SetMaxOpenConns(1)
	Exec(s, owner, "SET ROLE limited")
	_ = s.appends("1 rejected open", entry("a", "1"), entry("a", "rude"), entry("b", "copied"))
}

// A full disk may have room for a void.
func (s strict) transientError() {
	full := map[msglog.Dialect]string{msglog.PostgreSQL: "RAISE disk_full", msglog.MySQL: "SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1114"}[s.cfg.Dialect]
	if full == "" {
		return // SQLite's triggers cannot choose their code.
	}
	s.trigger("NEW.message_id IS NOT NULL", full)
	_ = s.appends("open open", entry("a", "1"), entry("a", "2"))
}

func (s strict) refusedVoid() {
	s.cfg.Grace = 200 * time.Millisecond
	s.trigger("NEW.conversation = 'orphan'", refusals[s.cfg.Dialect][0])
	ctx, cancel := context.WithTimeout(s.Context(), Timeout/4)
	defer cancel()
	log, numbers := s.log(), s.cfg.Numbers.(*client.Client)
	receipts, appendErr := log.AppendBatch(ctx, []msglog.Entry{entry("orphan", "1"), entry("other", "1"), entry("orphan", "2")})
	if got := outcomes(receipts); got != "open 1 open" {
		s.Errorf("got %s", got)
	}
	_, followErr := log.Follow(ctx, "orphan", 0, 2, 1)
	_, err := numbers.Alloc(ctx, client.Name("conv", "other"))
	must(s, err)
	long := time.Now().Add(-time.Hour)
	followers := []msglog.Follower{{Conversation: "orphan", Issued: 2, Reported: long}, {Conversation: "other", Cursor: 1, Issued: 2, Reported: long}}
	var progress []msglog.Progress
	for range 2 {
		progress, err = log.FollowMany(ctx, followers)
		must(s, err)
	}
	if progress[1].Cursor != 2 {
		s.Errorf("the other room has %+v", progress[1])
	}

	reported := make(chan error, 1000)
	gateway, err := log.NewGateway(ctx, numbers, func(err error) { reported <- err })
	must(s, err)
	defer gateway.Close()
	device, err := gateway.Subscribe(map[string]int64{"orphan": 0})
	must(s, err)
	var gatewayErr error
	select {
	case gatewayErr = <-reported:
	case <-ctx.Done():
	}
	for _, err := range []error{appendErr, followErr, progress[0].Err, gatewayErr} {
		if !strings.Contains(fmt.Sprint(err), "refuses a void") || errors.Is(err, client.ErrInvalidArgument) {
			s.Errorf("got %v", err)
		}
	}
	s.trigger("NEW.conversation = ''", refusals[s.cfg.Dialect][0])
	_, err = log.Append(ctx, "orphan", "1", nil)
	must(s, err)
	if _, page, err := device.Next(ctx); err != nil || len(page.Messages) != 1 {
		s.Errorf("after the repair, the device gets %+v, %v", page, err)
	}
}

// A room's parent row appears before each insert in turn. The constraint is deferred where the database allows that.
func (s strict) repairedTable() {
	if s.cfg.Dialect == msglog.SQLite {
		return // The repair would need the write lock of the transaction under way.
	}
	key, deferred := "VARBINARY(255)", ""
	if s.cfg.Dialect == msglog.PostgreSQL {
		key, deferred = `TEXT COLLATE "C"`, " DEFERRABLE INITIALLY DEFERRED"
	}
	db := s.db
	Exec(s, db, "DROP TABLE IF EXISTS rooms", "CREATE TABLE rooms (name "+key+" PRIMARY KEY)", "ALTER TABLE messages ADD FOREIGN KEY (conversation) REFERENCES rooms (name)"+deferred)
	counted := &counter{driver: db.Driver(), source: s.source}
	s.db = sql.OpenDB(counted)
	defer s.db.Close()
	for repairAt := range int64(6) {
		room := fmt.Sprint("room", repairAt)
		var inserts atomic.Int64
		counted.prepare.Store(new(func(query string) (err error) {
			if strings.HasPrefix(query, "INSERT") && strings.Contains(query, "body") && inserts.Add(1) == repairAt+1 {
				_, err = db.Exec("INSERT INTO rooms VALUES ('" + room + "')")
			}
			return err
		}))
		must(s, s.appends("1", entry(room, "a")))
	}
}

func (s strict) tooLarge() {
	if s.cfg.Dialect != msglog.MySQL {
		return // The other databases take a gigabyte.
	}
	var limit int
	must(s, s.db.QueryRow("SELECT @@max_allowed_packet").Scan(&limit))
	large := entry("a", "large")
	large.Body = make([]byte, limit+1)
	_ = s.appends("1 rejected 3", entry("a", "1"), large, entry("a", "3"))
}

func (s strict) erasedMessage() {
	bodiless := func(id string) msglog.Entry { return msglog.Entry{Conversation: "a", ID: id} }
	must(s, s.appends("1 2 3", entry("a", "erased"), bodiless("empty"), entry("a", "text")))
	must(s, s.appends("4", bodiless("alone")))
	Exec(s, s.db, "UPDATE messages SET body = NULL WHERE seq = 1")
	_ = s.appends("1* conflict conflict conflict", entry("a", "erased"), entry("a", "empty"), bodiless("text"), entry("a", "alone"))
	must(s, s.appends("1* 2*", bodiless("erased"), bodiless("empty")))
	page, err := s.log().Read(s.Context(), "a", 0, 2)
	if err != nil || page.Messages[0].Body != nil || page.Messages[1].Body == nil {
		s.Errorf("got %#v, %v", page.Messages, err)
	}
}
