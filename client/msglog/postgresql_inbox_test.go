package msglog_test

import (
	"fmt"
	"strings"
)

// yields checks a query's rows, which are written as "(a,1) (b,2)".
func (r sqlRoom) yields(from, want string, args ...any) {
	r.Helper()
	var got string
	err := r.q.QueryRow("SELECT coalesce(string_agg(result::text, ' '), '') FROM "+from+" result", args...).Scan(&got)
	if err != nil || got != want {
		r.Fatalf("%s: got %q, %v; want %q", from, got, err, want)
	}
}

func (r sqlRoom) exec(statements string) {
	r.Helper()
	_, err := r.db.Exec(statements)
	must(r, err)
}

func (r sqlRoom) failsWith(err error, want string) {
	r.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		r.Errorf("got %v, want an error with %q", err, want)
	}
}

func (r sqlRoom) fanOut() {
	r.yields("msglog_append_many('{}', '{}', 'a', '')", "")
	r.yields("msglog_append_many('{taken,busy,purged}', '{1,1,1}', 'a', '')", "(taken,stored,1) (busy,stored,1) (purged,stored,1)")
	r.exec("SELECT msglog_append('same', 1, 'b', 'text'), msglog_append('differs', 1, 'b', 'other'), msglog_purge('purged', 1)")
	patient, tx := r.begin("SET LOCAL msglog.grace_ms = 3600000")
	const call = "msglog_append_many('{new,same,differs,taken,purged,busy,gap}', '{1,2,2,1,1,99,9999}', 'b', 'text')"
	const unchanged = "(same,duplicate,1) (differs,conflict,1) (taken,taken,) (purged,taken,)"
	patient.yields(call, "(new,stored,1) "+unchanged+" (busy,wait,) (gap,stored,9999)")
	must(r, tx.Commit())
	r.yields(call, "(new,duplicate,1) "+unchanged+" (busy,stored,99) (gap,duplicate,9999)")
	r.yields("(SELECT next_cursor FROM unnest('{same,gap}'::text[]) room, msglog_read(room, 0))", "(2) (9999)")
	r.yields("msglog_append_many('{gap,busy}', '{5000,50}', 'late', '')", "(gap,taken,) (busy,taken,)")

	writer, _ := r.begin("SELECT msglog_append('first', 1, 'a', '')")
	writer.yields(`(SELECT outcome FROM msglog_append_many(ARRAY['NULL', $1 || '"},\'], '{1,1}', 'a', ''))`, "(stored) (stored)", r.Name())
	writer.refuses(`tail($1 || '"},\')`, "has written")
	for arrays, want := range map[string]string{
		"'{a,a}', '{1,2}'": "listed twice", "'{a,b}', '{1}'": "one number", "NULL, NULL": "one number",
		"'{a,NULL}', '{1,1}'": "a conversation has", "'{a,b}', '{1,NULL}'": "at least 1",
	} {
		_, err := r.db.Exec("SELECT msglog_append_many(" + arrays + ", 'a', '')")
		r.failsWith(err, want)
	}
}

// One room takes a shorter path, which must have the same outcomes and checks.
func (r sqlRoom) oneRoomInArrays() {
	call := func(arguments, want string) {
		r.Helper()
		r.yields("msglog_append_many("+arguments+", 'body')", want)
	}
	call("'{single}', '{1}', 'a'", "(single,stored,1)")
	call("'{single}', '{2}', 'a'", "(single,duplicate,1)")
	call("'{single}', '{2}', 'b'", "(single,taken,)")
	call("'[0:0]={single}', '{3}', 'b'", "(single,stored,3)")
	call("'{single}', '[5:5]={4}', 'c'", "(single,stored,4)")
	for arguments, want := range map[string]string{
		"'{single}', '{5,6}', 'd'": "one number", "'{single}', NULL, 'd'": "one number", "'{{single}}', '{5}', 'd'": "one number",
		"'{single}', '{0}', 'd'": "at least 1", "'{single}', '{NULL}', 'd'": "at least 1",
		"'{NULL}', '{5}', 'd'": "a conversation has", "ARRAY[repeat('x', 256)], '{5}', 'd'": "a conversation has",
		"'{single}', '{5}', NULL": "a message ID has", "'{single}', '{5}', ''": "a message ID has",
	} {
		_, err := r.db.Exec("SELECT msglog_append_many(" + arguments + ", '')")
		r.failsWith(err, want)
	}
	writer, _ := r.begin("SELECT msglog_append_many('{single}', '{5}', 'd', '')")
	writer.refuses("read(left($1, 0) || 'single', 0)", "has written")
	isolated, _ := r.begin("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")
	_, err := isolated.q.Query("SELECT msglog_append_many('{single}', '{6}', 'e', '')")
	r.failsWith(err, "READ COMMITTED")
}

func (r sqlRoom) fanOutBesideLock() {
	r.begin("SELECT msglog_append('member77', 1, 'hung', '')")
	var waiting string
	must(r, r.db.QueryRow("SELECT array_agg('member' || i) FROM generate_series(1, 500) i").Scan(&waiting))
	for range 3 {
		must(r, r.db.QueryRow(`SELECT array_agg(room) FROM msglog_append_many($1, array_fill(1, ARRAY[cardinality($1::text[])]), 'a', '')
			WHERE outcome <> 'stored'`, waiting).Scan(&waiting))
	}
	if waiting != "{member77}" {
		r.Errorf("after three calls, %s are waiting", waiting)
	}
}

func (r sqlRoom) follow() {
	r.sees("follow($1, 0, 0, 0)", "[] 0")
	patient, tx := r.begin("SET LOCAL msglog.grace_ms = 1000")
	patient.sees("follow($1, 0, 1, 999)", "[] 0 waiting")
	must(r, tx.Commit())
	r.store(1)
	r.sees("follow($1, 0, 2, 0)", "[1] 1")

	hung, tx := r.begin("SELECT 1")
	hung.store(2)
	r.sees("follow($1, 1, 10000, 0)", "[] 1 waiting")
	must(r, tx.Commit())
	r.sees("follow($1, 1, 10000, 0)", "[2] 2")

	cursor := int64(2)
	for _, issued := range []int64{3, 36, 10000, 1<<63 - 1} {
		call := fmt.Sprintf("follow($1, %d, %d, 0)", cursor, issued)
		r.sees(call, fmt.Sprint("[] ", cursor, " waiting"))
		r.sees(call, fmt.Sprint("[] ", issued))
		for _, n := range []int64{cursor + 1, issued - 1, issued} {
			r.append(n, "late", "", "taken")
		}
		cursor = issued
	}
	r.refuses("follow($1, 0, NULL, 0)", "that seqsvr reported")
}

func (r sqlRoom) purgeInSQL() {
	purge := func(through int, want string) {
		r.Helper()
		r.yields("msglog_purge($1, $2)", want, r.Name(), through)
	}
	purge(9, "purged")
	r.store(1, 3, 4, 1000)
	hung, tx := r.begin("SELECT 1")
	hung.store(2)
	purge(3, "wait")
	must(r, tx.Rollback())
	purge(3, "wait")
	purge(3, "purged")
	purge(1, "purged")
	r.append(2, "late", "", "taken")
	r.sees("read($1, 0)", "purged [4 1000] 1000")

	other, tx := r.begin("SELECT 1")
	other.yields("msglog_purge($1, 4)", "purged", r.Name())
	purge(500, "wait")
	other.refuses("read($1, 0)", "has written")
	must(r, tx.Rollback())
	purge(500, "purged")
	r.append(700, "late", "", "taken")
	purge(5000, "purged")
	r.yields("(SELECT seq, last_seq FROM messages WHERE conversation = $1)", "(0,1000)", r.Name())
	r.append(1001, "m1", "", "stored 1001")
	if page, err := r.goLog(nil).Read(r.Context(), r.Name(), 1, 10); err != nil || !page.Purged || page.Cursor != 1001 {
		r.Errorf("the Go package reads %+v, %v", page, err)
	}
}

func (r sqlRoom) latest() {
	r.store(1, 3)
	r.append(4, "m1", "", "duplicate 1")
	r.exec("SELECT msglog_append('quiet', 1, 'q', 'text')")
	r.yields("(SELECT seq, message_id, length(body) FROM msglog_latest(ARRAY['quiet', 'empty', $1]))", "(1,q,4) (3,m3,0)", r.Name())
}
