package msglog_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lib/pq"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/clienttest"
	"github.com/seqsvr/seqsvr/client/msglog"
	"github.com/seqsvr/seqsvr/client/msglog/internal/logtest"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// batch appends messages under the numbers from first. A message is written as "id" or "id=body", and an outcome as "(stored,1)".
func (r sqlRoom) batch(first int64, messages, want string) {
	r.Helper()
	var rooms, ids []string
	var numbers []int64
	var bodies [][]byte
	for i, message := range strings.Fields(messages) {
		id, body, _ := strings.Cut(message, "=")
		rooms, numbers, ids, bodies = append(rooms, r.Name()), append(numbers, first+int64(i)), append(ids, id), append(bodies, []byte(body))
	}
	r.yields("(SELECT outcome, stored_seq FROM msglog_append_batch($1, $2, $3, $4))", want, pq.Array(rooms), pq.Array(numbers), pq.Array(ids), pq.Array(bodies))
}

func (r sqlRoom) batches() {
	r.batch(1, "a=1 b=2 c", "(stored,1) (stored,2) (stored,3)")
	r.batch(1, "a=1 b=2 c", "(duplicate,1) (duplicate,2) (duplicate,3)")
	r.batch(4, "a=1 b=other", "(duplicate,1) (conflict,2)")
	r.batch(6, "c d=4 d=4 d=5 e", "(duplicate,3) (stored,7) (duplicate,7) (conflict,7) (stored,10)")
	r.sees("read($1, 0)", "[1 2 3 7 10] 10") // Every unused number has its void.
	r.yields("(SELECT convert_from(body, 'UTF8') FROM msglog_read($1, 0))", `(1) (2) ("") (4) ("")`, r.Name())

	// A locked conversation waits as a whole, and the other is stored.
	hung, tx := r.begin("SELECT 1")
	hung.store(12)
	const both = "(SELECT outcome FROM msglog_append_batch(ARRAY[$1, $1 || '2', $1, $1 || '2'], '{11,1,12,2}', '{f,f,g,g}', '{NULL,NULL,NULL,NULL}'))"
	r.yields(both, "(wait) (stored) (wait) (stored)", r.Name())
	must(r, tx.Rollback())
	r.yields(both, "(stored) (duplicate) (stored) (duplicate)", r.Name())
}

func (r sqlRoom) batchOrder() {
	r.store(2)
	r.batch(1, "a b c", "(taken,) (taken,) (taken,)")
	r.batch(8, "a", "(stored,8)")
	r.batch(4, "a b", "(duplicate,8) (taken,)")
	r.batch(9, "a b", "(duplicate,8) (stored,10)")

	patient, _ := r.begin("SET LOCAL msglog.grace_ms = 3600000")
	patient.batch(50, "c d", "(wait,) (wait,)")
}

func (r sqlRoom) badBatches() {
	for arguments, want := range map[string]string{
		"'{a,a}', '{1,3}', '{x,y}', '{NULL,NULL}'":         "consecutive numbers",
		"'{a,a}', '{2,1}', '{x,y}', '{NULL,NULL}'":         "consecutive numbers",
		"'{a,a}', '{1,2}', '{x}', '{NULL,NULL}'":           "each message needs",
		"'{a,a}', '{1,2}', '{x,NULL}', '{NULL,NULL}'":      "a message ID has",
		"'{a}', '{NULL}', '{x}', '{NULL}'":                 "a number is",
		"array_fill('a'::text, '{501}'), '{}', '{}', '{}'": "at most 500",
	} {
		_, err := r.db.Exec("SELECT msglog_append_batch(" + arguments + ")")
		r.failsWith(err, want)
	}
	r.yields("msglog_append_batch('{}', '{}', '{}', '{}')", "")
}

// A consumer in Go and two in SQL store one queue. They abandon ranges, and a reader voids numbers at once.
func (r sqlRoom) overlappingConsumers() {
	const messages = 400
	ctx, cancel := context.WithTimeout(r.Context(), logtest.Timeout)
	defer cancel()
	numbers := &jumpyCounter{}
	log := r.goLog(numbers)
	var queue []string
	for i := range messages {
		queue = append(queue, fmt.Sprint(i))
	}
	inGo := func(ids []string) bool {
		var entries []msglog.Entry
		for _, id := range ids {
			entries = append(entries, msglog.Entry{Conversation: r.Name(), ID: id})
		}
		_, err := log.AppendBatch(ctx, entries)
		return err == nil
	}
	inSQL := func(ids []string) (stored bool) {
		const call = `SELECT bool_and(stored_seq IS NOT NULL) FROM msglog_append_batch(array_fill($1::text, ARRAY[$2::int]),
			ARRAY(SELECT $3::bigint + generate_series(0, $2 - 1)), $4, array_fill(NULL::bytea, ARRAY[$2]))`
		if err := r.db.QueryRow(call, r.Name(), len(ids), numbers.next(int64(len(ids))), pq.Array(ids)).Scan(&stored); err != nil {
			r.Error(err)
			cancel()
		}
		return stored
	}
	var running sync.WaitGroup
	defer running.Wait()
	for consumer, store := range []func([]string) bool{inGo, inSQL, inSQL} {
		running.Go(func() {
			random := testenv.Rand(1, uint64(consumer))
			for left := queue; len(left) > 0 && ctx.Err() == nil; {
				if n := min(1+random.IntN(50), len(left)); store(left[:n]) {
					left = left[n:]
				}
			}
		})
	}
	var got []string
	for cursor := int64(0); len(got) < messages; {
		page, err := log.Read(ctx, r.Name(), cursor, 20)
		must(r, err)
		for _, m := range page.Messages {
			got = append(got, m.ID)
		}
		cursor = page.Cursor
	}
	if !slices.Equal(got, queue) {
		r.Errorf("the reader got %v", got)
	}
}

func (r sqlRoom) copiedHistory() {
	_, err := r.db.Exec("INSERT INTO messages (conversation, seq, last_seq, created_ms, message_id) SELECT $1, n, n, 1700000000000, n FROM unnest('{1,2,6}'::int[]) n", r.Name())
	must(r, err)
	r.append(3, "a", "", "taken")
	r.batch(4, "a b", "(taken,) (taken,)")
	r.yields("(SELECT outcome FROM msglog_append_many(ARRAY[$1, $1 || 'other'], '{5,1}', 'a', ''))", "(taken) (stored)", r.Name())
	r.yields("(SELECT count(*) FROM messages WHERE conversation = $1)", "(3)", r.Name())
	r.store(8, 7)
}

// A policy hides one message of a conversation.
func (r sqlRoom) hiddenRows() {
	owner := r.inSchema("moderated")
	cluster := clienttest.Start(r.T, 1)
	numbers := cluster.Client(r.T, client.WithBudget(logtest.Timeout))
	for _, room := range []string{r.Name(), "healthy"} {
		_, err := numbers.AllocN(r.Context(), client.Name("conv", room), 3)
		must(r, err)
	}
	owner.store(1, 2, 3)
	owner.exec(`SELECT msglog_append('healthy', 3, 'a', '');
		CREATE ROLE moderated; GRANT USAGE ON SCHEMA moderated TO moderated; GRANT ALL ON messages TO moderated;
		ALTER TABLE messages ENABLE ROW LEVEL SECURITY; CREATE POLICY shown ON messages USING (message_id IS DISTINCT FROM 'm2')`)
	reader := r.connect("search_path=moderated -c role=moderated")
	reader.refuses("read($1, 1)", "cannot see")
	reader.warns("SELECT msglog_follow_many(ARRAY['"+r.Name()+"'], '{1}', '{3}', '{5000}')", "cannot see")

	log := reader.goLog(nil)
	_, readErr := log.Read(r.Context(), r.Name(), 1, 10)
	long := time.Now().Add(-time.Hour)
	progress, err := log.FollowMany(r.Context(), []msglog.Follower{{Conversation: r.Name(), Cursor: 1, Issued: 3, Reported: long}, {Conversation: "healthy", Issued: 3, Reported: long}})
	must(r, errors.Join(err, progress[1].Err))
	owner.sees("read(left($1, 0) || 'healthy', 0)", "[3] 3")
	reported := make(chan error, 100)
	gateway, err := log.NewGateway(r.Context(), numbers, func(err error) { reported <- err })
	must(r, err)
	defer gateway.Close()
	s, err := gateway.Add(r.Name(), 1)
	must(r, err)
	_, nextErr := s.Next(r.Context())
	for _, err := range []error{readErr, progress[0].Err, nextErr, <-reported} {
		if !errors.Is(err, msglog.ErrHiddenRow) {
			r.Errorf("got %v", err)
		}
	}
}

// The page was to begin with message 2, which is no longer visible.
func (r sqlRoom) emptiedPage() {
	r.store(1, 2, 3)
	_, err := r.db.Exec("UPDATE messages SET message_id = NULL WHERE conversation = $1 AND seq = 2", r.Name())
	must(r, err)
	r.yields("(SELECT waiting, next_cursor FROM _msglog_page($1, 1, 2, 1))", "(t,2)", r.Name())
	r.sees("before($1, 3, 1)", "[1] 2")
	r.sees("before($1, 1, 1)", "[] 0")
}

// Behind many reactions, the calls for history return only messages, and use the partial index.
func (r sqlRoom) changes() {
	r = r.inSchema("changes")
	r.db.SetMaxOpenConns(1)
	r.exec(`ALTER TABLE messages ADD sender text, ADD target bigint;
		CREATE INDEX ON messages (conversation, seq) WHERE target IS NULL;
		CREATE OR REPLACE FUNCTION msglog_visible(room text) RETURNS TABLE (seq bigint, message_id text, body bytea, created_ms bigint)
		LANGUAGE sql STABLE AS 'SELECT seq, message_id, body, created_ms FROM messages WHERE conversation = $1 AND target IS NULL';` + functionsFile(r.T))
	r.store(1, 2, 3)
	_, err := r.db.Exec("INSERT INTO messages SELECT $1, n, n, 0, n, NULL, 'bo', 1 FROM generate_series(4, 5000) n", r.Name())
	must(r, err)
	r.exec("UPDATE messages SET sender = 'ann' WHERE seq <= 3; ANALYZE messages")
	r.sees("tail($1, 2)", "[2 3] 5000")
	r.sees("before($1, 4000, 5)", "[1 2 3] 3999")
	r.sees("read($1, 2, 3)", "[3 4 5] 5")
	r.yields("(SELECT sender FROM msglog_read($1, 2, 2) page, msglog_row($1, page.seq))", "(ann) (bo)", r.Name())

	log, err := msglog.New(r.db, msglog.Config{Dialect: msglog.PostgreSQL, Visible: "target IS NULL", Table: "messages"})
	must(r, err)
	rowsRead := func() (rows int) {
		r.exec("SELECT pg_stat_force_next_flush()")
		must(r, r.db.QueryRow("SELECT sum(pg_stat_get_tuples_returned(oid)) FROM pg_class WHERE relnamespace = 'changes'::regnamespace").Scan(&rows))
		return rows
	}
	before := rowsRead()
	r.yields("(SELECT seq, unread FROM msglog_latest(ARRAY[$1]), msglog_unread(ARRAY[$1], '{1}', 100))", "(3,2)", r.Name())
	latest, err := log.Latest(r.Context(), []string{r.Name()})
	must(r, err)
	unread, err := log.UnreadUpTo(r.Context(), map[string]int64{r.Name(): 1}, 100)
	if read := rowsRead() - before; err != nil || latest[r.Name()].Seq != 3 || unread[r.Name()] != 2 || read > 100 {
		r.Errorf("got %v and %v from %d rows, %v", latest, unread, read, err)
	}
}
