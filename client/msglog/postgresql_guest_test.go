package msglog_test

import (
	"fmt"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/seqsvr/seqsvr/client/msglog"
	"github.com/seqsvr/seqsvr/client/msglog/internal/logtest"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// connect returns a room whose connections have a setting.
func (r sqlRoom) connect(setting string) sqlRoom {
	db := logtest.Database{Driver: "postgres", Source: r.source + "&options=" + url.QueryEscape("-c "+setting)}.Open(r)
	return sqlRoom{r.T, r.source, db, db}
}

// inSchema returns a room with a log of its own, whose table has the same columns as this room's.
func (r sqlRoom) inSchema(name string) sqlRoom {
	r.exec(fmt.Sprintf("DROP SCHEMA IF EXISTS %s CASCADE; CREATE SCHEMA %[1]s; CREATE TABLE %[1]s.messages (LIKE messages INCLUDING ALL)", name))
	r = r.connect("search_path=" + name)
	r.exec(functionsFile(r.T))
	return r
}

// Without lock timeouts, a call that waits at all keeps waiting, and can be counted.
func (r sqlRoom) fewWait() {
	const calls = 10
	r = r.connect("search_path=patient")
	r.exec("CREATE SCHEMA patient;" + regexp.MustCompile(`lock_timeout = '\w+'`).ReplaceAllString(functionsFile(r.T), "lock_timeout = 0"))
	for call, most := range map[string]int64{
		"read('1', 0 * $1)":                        1,
		"read($1, 0)":                              2,
		"follow($1, 2, 3, 0)":                      2,
		"append('1', 4 + $1, 'hung1', '')":         1,
		"append('1', 100 + $1, $1::int::text, '')": 1,
	} {
		r.exec("TRUNCATE messages; SELECT msglog_append(i::text, 2, 'later', '') FROM generate_series(0, 9) i")
		_, hung := r.begin("INSERT INTO messages SELECT i, n, n, 0, 'hung' || n FROM generate_series(0, 9) i, generate_series(1, 3, 2) n")
		var running sync.WaitGroup
		var returned atomic.Int64
		for i := range calls {
			running.Go(func() {
				if _, err := r.db.Exec("SELECT msglog_"+call, i); err != nil {
					r.Error(err)
				}
				returned.Add(1)
			})
		}
		var waiting int64
		testenv.Eventually(r, logtest.Timeout, "each call has returned or waits", func() bool {
			done := returned.Load()
			must(r, r.db.QueryRow("SELECT count(*) FROM pg_locks WHERE NOT granted AND locktype = 'transactionid'").Scan(&waiting))
			return done+waiting == calls
		})
		must(r, hung.Commit())
		running.Wait()
		if waiting > most {
			r.Errorf("%s: %d of %d calls waited, want at most %d", call, waiting, calls, most)
		}
	}

	// Readers that never commit keep no slot.
	r.exec("TRUNCATE messages; SELECT msglog_append(i::text, 2, 'later', '') FROM generate_series(0, 9) i")
	r.begin("SELECT msglog_read(i::text, 0) FROM generate_series(0, 9) i")
	r.absentNumber()
}

func (r sqlRoom) foreignTables() {
	r = r.connect("search_path=existing")
	schema := r.goLog(nil).Schema()
	r.exec("CREATE COLLATION IF NOT EXISTS public.nocase (provider = icu, locale = 'und-u-ks-level2', deterministic = false)")
	create := func(table string) { r.exec("DROP SCHEMA IF EXISTS existing CASCADE; CREATE SCHEMA existing;" + table) }
	for _, c := range []struct {
		right, wrong, want string
		goRefuses          bool
	}{
		{"last_seq", "other", "column last_seq bigint", true},
		{"seq)", "seq, created_ms)", "PRIMARY KEY", true},
		{"message_id)", "message_id, created_ms)", "UNIQUE", true},
		{"seq BIGINT", "seq INTEGER", "column seq bigint", false},
		{"BYTEA", "BYTEA NOT NULL", "column body bytea NULL", false},
		{"seq)", "seq) DEFERRABLE", "PRIMARY KEY", false},
		{"CREATE TABLE", "CREATE UNLOGGED TABLE", "SET LOGGED", false},
		{`conversation TEXT COLLATE "C"`, "conversation TEXT COLLATE public.nocase", "an exact collation", false},
		{"UNIQUE", "UNIQUE NULLS NOT DISTINCT", "UNIQUE", false},
	} {
		create(strings.Replace(schema, c.right, c.wrong, 1))
		_, err := r.db.Exec(functionsFile(r.T))
		r.failsWith(err, c.want)
		if c.goRefuses {
			_, err = r.goLog(&jumpyCounter{}).Append(r.Context(), "room", "a", nil)
			r.failsWith(err, "of Log.Schema")
		}
	}
	create(strings.Replace(schema, "BYTEA", "TEXT", 1))
	sharing, err := msglog.New(r.db, msglog.Config{Dialect: msglog.PostgreSQL, Numbers: &jumpyCounter{}, Space: "conv", Table: "messages", ShareTransactions: true})
	must(r, err)
	_, err = sharing.Append(r.Context(), "room", "a", nil)
	r.failsWith(err, "than BYTEA")

	create(schema + " PARTITION BY HASH (conversation); ALTER TABLE messages ADD sender text")
	for i := range 2 {
		r.exec(fmt.Sprintf("CREATE TABLE part%d PARTITION OF messages FOR VALUES WITH (MODULUS 2, REMAINDER %[1]d)", i))
	}
	r.exec(functionsFile(r.T))
	r.purgeInSQL()
}

// The table has a column for every word in the file, which includes the names of all parameters, variables and aliases.
func (r sqlRoom) addedColumns() {
	r = r.connect("search_path=wide")
	code := regexp.MustCompile(`--.*`).ReplaceAllString(functionsFile(r.T), "")
	columns := logtest.ColumnsNamedAfter(msglog.PostgreSQL, code)
	for _, name := range []string{"id", "content", "number", "room", "after", "most", "through", "name", "new_floor"} {
		if !slices.Contains(columns, `"`+name+`" BIGINT`) {
			r.Fatalf("the columns lack %s: %v", name, columns)
		}
	}
	r.exec("CREATE SCHEMA wide;" + r.goLog(nil).Schema() + "; ALTER TABLE messages ADD " + strings.Join(columns, ", ADD ") + ";" + functionsFile(r.T))
	testSQLCalls(r.T, r.source, r.db)
}

// The owner is no superuser, and installs through "$user" in the default path. The schema public has a log too.
func (r sqlRoom) ownerSchema() {
	r.exec(`CREATE ROLE "Chat"; CREATE ROLE web; CREATE SCHEMA AUTHORIZATION "Chat"; GRANT ALL ON messages TO web`)
	owner := r.connect("role=Chat")
	owner.exec(functionsFile(r.T))
	owner.exec(`GRANT USAGE ON SCHEMA "Chat" TO web; GRANT SELECT, INSERT ON messages TO web;
		CREATE OR REPLACE FUNCTION msglog_grace_ms() RETURNS integer LANGUAGE sql AS 'SELECT 5000'`)
	owner.exec(functionsFile(r.T))

	web, tx := r.begin("SET LOCAL ROLE web; SET LOCAL msglog.grace_ms = ''; CREATE TEMP TABLE messages (LIKE messages) ON COMMIT DROP")
	web.yields(`(SELECT waiting FROM "Chat".msglog_follow($1, 0, 1, 4999))`, "(t)", r.Name())
	web.yields(`"Chat".msglog_append($1, 1, 'a', '')`, "(stored,1)", r.Name())
	web.yields("current_setting('enable_sort')", "on")
	must(r, tx.Commit())
	owner.sees("read($1, 0)", "[1] 1")
	r.sees("read($1, 0)", "[] 0")
	r.yields("(SELECT DISTINCT proname FROM pg_proc WHERE proname ~ '^msglog' AND proconfig IS NULL ORDER BY 1)", "(msglog_grace_ms) (msglog_visible)")

	r.exec(`ALTER SCHEMA "Chat" RENAME TO renamed`)
	_, err := r.db.Exec("SELECT renamed.msglog_append('room', 1, 'a', '')")
	r.failsWith(err, "does not exist")
}

func (r sqlRoom) readOnly() {
	r.exec("CREATE ROLE viewer; GRANT SELECT ON messages TO viewer")
	r.store(1)
	for setting, want := range map[string]string{"default_transaction_read_only=on": "is read-only", "role=viewer": "lacks INSERT"} {
		reader := r.connect(setting)
		for _, call := range []string{"read($1, 0)", "tail($1)", "before($1, 1)", "follow($1, 0, 1, 0)"} {
			reader.refuses(call, want)
		}
		reader.yields("(SELECT seq, unread FROM msglog_latest(ARRAY[$1]), msglog_unread(ARRAY[$1], '{0}'))", "(1,1)", r.Name())
		_, _, err := reader.try(2, "a", "")
		r.failsWith(err, want)
		log := reader.goLog(nil)
		_, err = log.Read(r.Context(), r.Name(), 0, 1)
		r.failsWith(err, "even readers insert rows")
		_, err = log.Tail(r.Context(), "empty", 1)
		r.failsWith(err, "even readers insert rows")
	}
}

// A reader that may not look for subscriptions still voids.
func (r sqlRoom) deniedCatalog() {
	r.exec("CREATE ROLE confined; GRANT SELECT, INSERT ON messages TO confined; REVOKE SELECT ON pg_subscription_rel FROM PUBLIC")
	defer r.exec("GRANT SELECT ON pg_subscription_rel TO PUBLIC")
	r.store(2)
	reader := r.connect("role=confined")
	reader.sees("read($1, 0)", "[] 0 waiting")
	reader.sees("read($1, 0)", "[2] 2")
}

func (r sqlRoom) upgrade() {
	released, err := os.ReadFile("testdata/postgresql-0.6.0.sql")
	must(r, err)
	r = r.connect("search_path=upgraded")
	r.exec("CREATE SCHEMA upgraded;" + string(released))
	r.store(1, 100, 102)
	r.sees("read($1, 0, 1)", "[1] 1")
	r.exec("CREATE VIEW lobby AS SELECT * FROM msglog_tail('lobby');" + functionsFile(r.T))
	r.append(103, "m1", "", "duplicate 1")
	r.append(50, "late", "", "taken")
	r.store(101)
	r.sees("follow($1, 0, 103, 0)", "[1 100 101 102] 103")
	const functions = "SELECT proname, proargtypes, prosrc FROM pg_proc WHERE pronamespace::regnamespace::text = "
	r.yields("("+functions+"'upgraded' EXCEPT "+functions+"'public')", "")
}

// Servers of two releases deploy at the same time, and each runs its own file.
func (r sqlRoom) concurrentInstallations() {
	released, err := os.ReadFile("testdata/postgresql-0.12.0.sql")
	must(r, err)
	r = r.connect("search_path=deployed")
	r.exec("CREATE SCHEMA deployed")
	file := functionsFile(r.T)
	var running sync.WaitGroup
	for range 4 {
		running.Go(func() {
			if _, err := r.db.Exec(file); err != nil {
				r.Error(err)
			}
		})
	}
	running.Wait()
	r.exec(string(released))
	r.store(1)
	r.exec(file)
	r.store(2)
}

// The owner grants no new function to PUBLIC, and has granted those of the earlier release to one role.
func (r sqlRoom) upgradeKeepsGrants() {
	released, err := os.ReadFile("testdata/postgresql-0.12.0.sql")
	must(r, err)
	r.exec(`CREATE ROLE strict; CREATE ROLE "Sender"; CREATE SCHEMA AUTHORIZATION strict;
		ALTER DEFAULT PRIVILEGES FOR ROLE strict REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC`)
	owner := r.connect("role=strict")
	owner.exec(string(released) + `GRANT USAGE ON SCHEMA strict TO "Sender"; GRANT SELECT, INSERT ON messages TO "Sender";
		GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA strict TO "Sender"`)
	owner.exec(functionsFile(r.T))
	sender, _ := r.begin(`SET LOCAL ROLE "Sender"; SET LOCAL search_path = strict`)
	sender.append(1, "a", "", "stored 1")
	sender.yields("(SELECT outcome FROM msglog_append_many(ARRAY[$1, 'other'], '{1,1}', 'a', ''))", "(duplicate) (stored)", r.Name())
	sender.yields("msglog_append($1, 2, 'b', '', '{}')", "(stored,2)", r.Name())
	r.yields("has_function_privilege('public', 'strict._msglog_explain(text[], bigint[], text[], bytea[], jsonb[])', 'EXECUTE')", "false")
}

// As in release 0.6.0, a trigger finds the tables of the later schemas in the installation's path.
func (r sqlRoom) triggers() {
	r.exec("CREATE SCHEMA audited; CREATE TABLE audit (operation text, seq bigint)")
	r.connect("search_path=audited,public").exec(functionsFile(r.T) + `
		CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS
			'BEGIN INSERT INTO audit VALUES (TG_OP, coalesce(NEW.seq, OLD.seq)); RETURN NULL; END';
		CREATE TRIGGER note AFTER INSERT OR DELETE ON messages FOR EACH ROW EXECUTE FUNCTION note()`)
	caller := r.connect("search_path=audited")
	caller.store(2)
	caller.sees("read($1, 0)", "[] 0 waiting")
	caller.yields("msglog_purge($1, 1)", "purged", r.Name())
	r.yields("(SELECT * FROM audit ORDER BY 1, 2)", "(DELETE,1) (INSERT,0) (INSERT,1) (INSERT,2)")
	r.sees("read($1, 0)", "[] 0")
}
