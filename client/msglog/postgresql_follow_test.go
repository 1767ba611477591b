package msglog_test

import "fmt"

// followsMany checks the rows of a call, which are written as "(room,cursor,state,seq)".
func (r sqlRoom) followsMany(arguments, want string) {
	r.Helper()
	r.yields(`(SELECT room, next_cursor, concat(CASE WHEN waiting THEN 'waiting' END, CASE WHEN purged THEN 'purged' END, CASE WHEN ahead THEN 'ahead' END, '.'), seq
		FROM msglog_follow_many(`+arguments+"))", want)
}

func (r sqlRoom) followMany() {
	r = r.inSchema("many")
	r.followsMany("'{}', '{}', '{}', '{}'", "")
	r.exec(`SELECT msglog_append(room, n, 'm' || n, '') FROM (VALUES ('a', 1), ('a', 2), ('b', 1), ('b', 3), ('b', 5), ('p', 1), ('p', 2), ('g', 500)) v(room, n)`)
	r.exec("SELECT msglog_purge('p', 1)")
	const all = "'{b,a,a,a,p,none}', '{0,0,1,3,0,0}', '{5,2,3,9,2,0}', '{0,0,0,5000,0,0}'"
	const others = "(a,2,.,1) (a,2,.,2) (a,2,waiting.,2) (a,3,ahead.,) (p,2,purged.,2) (none,0,.,)"
	patient, tx := r.begin("SET LOCAL msglog.grace_ms = 3600000")
	for range 2 {
		patient.followsMany(all, "(b,1,waiting.,1) "+others)
	}
	must(r, tx.Commit())
	r.followsMany("'{b}', '{0}', '{5}', '{0}'", "(b,1,waiting.,1)")
	r.followsMany("'{b,g,g}', '{1,0,100}', '{5,500,500}', '{0,0,0}'", "(b,5,.,3) (b,5,.,5) (g,500,.,500) (g,500,.,500)")
	r.followsMany("'{a,g}', '{0,0}', '{2,500}', '{0,0}', 1", "(a,1,.,1) (g,1,.,)")

	// Numbers at the end are voided once the reader has waited, but never for a cursor that is ahead.
	r.followsMany("'{a}', '{3}', '{9}', '{0}'", "(a,3,ahead.,)")
	r.followsMany("'{a,a}', '{-1,1}', '{9,2}', '{0,0}'", "(a,-1,ahead.,) (a,2,.,2)")
	cursor := int64(2)
	for _, issued := range []int64{3, 35, 68, 10000, 1<<63 - 1} {
		call := fmt.Sprintf("'{a,a}', '{%d,%[1]d}', '{%d,%[2]d}', '[5:6]={0,0}'", cursor, issued)
		r.followsMany(call, fmt.Sprintf("(a,%d,waiting.,) (a,%[1]d,waiting.,)", cursor))
		r.followsMany(call, fmt.Sprintf("(a,%d,.,) (a,%[1]d,.,)", issued))
		for _, n := range []int64{cursor + 1, issued - 1, issued} {
			r.yields("(SELECT outcome FROM msglog_append('a', $1, 'late', ''))", "(taken)", n)
		}
		cursor = issued
	}

	// Without a time, a gap at the end gets no void, but a number that holds a row back does.
	r.exec("SELECT msglog_append('idle', 1, 'm1', '')")
	for range 2 {
		r.followsMany("'{idle}', '{1}', '{10000}', '{NULL}'", "(idle,1,.,)")
		r.yields("(SELECT next_cursor, waiting FROM msglog_follow('idle', 1, 10000, NULL))", "(1,f)")
	}
	r.yields("msglog_append('idle', 3, 'late', '')", "(stored,3)")
	r.followsMany("'{idle}', '{1}', '{10000}', '{NULL}'", "(idle,1,waiting.,)")
	r.followsMany("'{idle}', '{1}', '{10000}', '{NULL}'", "(idle,3,.,3)")
	r.yields("(SELECT count(*) FROM messages WHERE conversation = 'idle')", "(3)")

	// Beyond the limits of a call, conversations get empty pages.
	r.exec("SELECT msglog_append('large', 1, 'm', repeat('x', 5000000)::bytea)")
	r.followsMany("'{large,large,large}', '{0,0,0}', '{1,1,1}', '{0,0,0}'", "(large,1,.,1) (large,1,.,1) (large,0,.,)")
	// Those without a time must not look like an empty gap, which a gateway stops reading.
	r.followsMany("'{large,large,large}', '{0,0,0}', '{1,1,1}', '{NULL,NULL,NULL}'", "(large,1,.,1) (large,1,.,1) (large,0,waiting.,)")
	r.yields(`(SELECT count(*) FILTER (WHERE waiting) FROM msglog_follow_many(array_fill('p'::text, '{15000}'),
		array_fill(0, '{15000}'), array_fill(1, '{15000}'), array_fill(NULL::float8, '{15000}')))`, "(10000)")
	const repeated = `(SELECT count(seq), count(*) - count(seq) FROM msglog_follow_many(array_fill($1::text, $2::int[]),
		array_fill(0, $2), array_fill(1, $2), array_fill(0, $2)))`
	r.yields(repeated, "(5000,10000)", "p", "{15000}")
	r.yields(repeated, "(10002,666)", "b", "{4000}")

	voider, _ := r.begin("SELECT msglog_follow_many('{new}', '{0}', '{1}', '{0}')")
	_, err := voider.q.Query("SELECT msglog_follow_many('{a,new}', '{0,0}', '{1,1}', '{0,0}')")
	r.failsWith(err, "has written")
	for arguments, want := range map[string]string{
		"'{a}', '{0,0}', '{1}', '{0}'": "needs a cursor", "NULL, NULL, NULL, NULL": "needs a cursor", "'{a}', '{NULL}', '{1}', '{0}'": "a cursor is",
		"'{a}', '{0}', '{NULL}', '{0}'": "seqsvr reported", "'{a}', '{0}', '{1}', '{0}', 0": "a page has",
	} {
		_, err := r.db.Exec("SELECT msglog_follow_many(" + arguments + ")")
		r.failsWith(err, want)
	}
}

func (r sqlRoom) followManyBesideLocks() {
	r = r.inSchema("locks")
	const members = "ARRAY(SELECT $1 || i FROM generate_series(1, 500) i)"
	const follow = "(SELECT count(*) FILTER (WHERE waiting) FROM msglog_follow_many(" + members + `, array_fill(0, '{500}'), array_fill($2::bigint, '{500}'),
		ARRAY(SELECT CASE WHEN i = 77 THEN $3 ELSE 0 END FROM generate_series(1, 500) i)))`

	// One number is locked among many that are abandoned. A call may run out of attempts.
	r.begin("SELECT msglog_append('one77', 1, 'hung', '')")
	for range 2 {
		_, err := r.db.Exec(follow, "one", 1, 0)
		must(r, err)
	}
	r.yields(follow, "(1)", "one", 1, 0)

	// One is abandoned among many that are locked.
	r.begin("INSERT INTO messages SELECT 'all' || i, 1, 1, 0, 'hung' FROM generate_series(1, 500) i WHERE i <> 77")
	r.yields(follow, "(500)", "all", 1, 5000)
	r.yields(follow, "(499)", "all", 1, 5000)

	// The members of a hung fan-out have had other messages since, each at its own time. The latest vacancy is abandoned.
	r.begin("INSERT INTO messages SELECT 'busy' || i, 1, 1, 0, 'hung' FROM generate_series(1, 500) i WHERE i <> 77")
	r.exec("INSERT INTO messages SELECT 'busy' || i, 2, 2, CASE WHEN i = 77 THEN 1000 ELSE i END, 'later' FROM generate_series(1, 500) i")
	r.yields(follow, "(500)", "busy", 2, 0)
	r.yields(follow, "(499)", "busy", 2, 0)

	// The gaps of a lost machine take several calls, so that each is short.
	for _, waiting := range []string{"(500)", "(196)", "(0)"} {
		r.yields(follow, waiting, "gap", 1000, 0)
	}
}

func (r sqlRoom) unreadUpTo() {
	r.store(1, 2, 5, 6)
	r.sees("read($1, 2)", "[] 2 waiting")
	r.yields("(SELECT unread FROM msglog_unread(ARRAY[$1, $1, $1, 'none'], '{0,2,5,0}', 2))", "(2) (2) (1) (0)", r.Name())
	r.yields("(SELECT unread FROM msglog_unread(ARRAY[$1], '{0}', NULL))", "(4)", r.Name())
	_, err := r.db.Exec("SELECT msglog_unread('{a}', '{0}', 0)")
	r.failsWith(err, "at least 1")
}
