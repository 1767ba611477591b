package msglog_test

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client/msglog"
	"github.com/seqsvr/seqsvr/client/msglog/internal/logtest"
	"github.com/seqsvr/seqsvr/internal/testkit/servers"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestCallsReadFewRows(t *testing.T) {
	testenv.Slow(t)
	testRowsRead(t, 30_000)
}

func TestCallsReadFewOfAMillionRows(t *testing.T) {
	testenv.Long(t)
	testRowsRead(t, 1_000_000)
}

// A fifth of the table is one conversation, and the others have 100 messages each.
func testRowsRead(t *testing.T, rows int) {
	source := servers.PostgreSQL(t, "postgres", "fsync=off", "autovacuum=off")
	db := logtest.Database{Driver: "postgres", Source: source}.Open(t)
	db.SetMaxOpenConns(1) // the connection keeps its plans
	r := sqlRoom{t, source, db, db}
	r.exec(functionsFile(t))
	r.exec("SELECT msglog_append('first', 1, 'a', '')")
	r.exec("VACUUM ANALYZE messages")
	for range 10 {
		r.exec("SELECT msglog_tail('first'), msglog_latest('{first}'), msglog_unread('{first}', '{0}'), msglog_append('first', 1, 'a', '')")
	}
	large := rows / 5
	r.exec(fmt.Sprintf(`INSERT INTO messages SELECT room, n, n, 1, 'm' || n, repeat('x', 100)::bytea FROM (
		SELECT 'r' || i %% %[1]d, i / %[1]d + 1, i FROM generate_series(0, %[1]d * 100 - 1) i UNION ALL
		SELECT 'group', i, i * 4 FROM generate_series(1, %[2]d) i ORDER BY 3) skewed(room, n)`, (rows-large)/100, large))
	r.checkRowsRead("statistics of one row", "group", large)

	r.exec("ANALYZE messages")
	for i := range 20 {
		r.exec(fmt.Sprintf("SELECT msglog_read('r%d', 0)", i))
	}
	r.checkRowsRead("fresh statistics", "group", large)

	r.exec("SET effective_cache_size = '64kB'")
	r.checkRowsRead("a table much larger than the cache", "group", large)
	r.exec("RESET effective_cache_size")

	r.exec("INSERT INTO messages SELECT 'new', n, n, 1, 'm' || n FROM generate_series(1, 5000) n")
	r.checkRowsRead("statistics without the conversation", "new", 5000)
}

func (r sqlRoom) checkRowsRead(statistics, room string, length int) {
	total := func() (rows int) {
		r.exec("SELECT pg_stat_force_next_flush()")
		must(r, r.db.QueryRow("SELECT sum(pg_stat_get_tuples_returned(oid)) FROM pg_class WHERE relname ~ '^messages'").Scan(&rows))
		return rows
	}
	before := total()
	check := func(call string, err error) {
		must(r, err)
		read := total() - before
		before += read
		r.Logf("%s: %s read %d rows", statistics, call, read)
		if read == 0 || read >= 1000 {
			r.Errorf("%s: %s must read 1 to 999 rows", statistics, call)
		}
	}
	for _, call := range []string{
		"read($1, 0)", "tail($1)", fmt.Sprintf("before($1, %d)", length/2), "latest(ARRAY[$1])",
		fmt.Sprintf("unread(ARRAY[$1], '{%d}')", length-100), "append($1, 999, 'm999', '')",
		"unread(ARRAY[$1], '{0}', 100)", "follow_many(ARRAY[$1, 'r2'], '{0,90}', '{100,100}', '{0,0}')",
		"append_many(ARRAY[$1, 'r1'], '{1,101}', 'new', '')",
	} {
		_, err := r.db.Exec("SELECT msglog_"+call, room)
		check(call, err)
	}

	ctx, numbers := r.Context(), &jumpyCounter{}
	log := r.goLog(numbers)
	_, err := log.Read(ctx, room, 0, 100)
	check("Read", err)
	_, err = log.Tail(ctx, room, 100)
	check("Tail", err)
	_, err = log.Before(ctx, room, int64(length/2), 100)
	check("Before", err)
	_, err = log.Latest(ctx, []string{room, "r1"})
	check("Latest", err)
	_, err = log.Unread(ctx, map[string]int64{room: int64(length - 100)})
	check("Unread", err)
	_, err = log.UnreadUpTo(ctx, map[string]int64{room: 0}, 100)
	check("UnreadUpTo", err)
	_, err = log.FollowMany(ctx, []msglog.Follower{{Conversation: room, Reported: time.Now()}, {Conversation: "r2", Cursor: 90, Reported: time.Now()}})
	check("FollowMany", err)
	_, err = log.Append(ctx, room, "m999", bytes.Repeat([]byte("x"), 100))
	check("Append", err)
}
