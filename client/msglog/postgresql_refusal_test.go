package msglog_test

import (
	"database/sql/driver"
	"strings"

	"github.com/lib/pq"
)

// warns runs a statement that must succeed with a warning.
func (r sqlRoom) warns(statement, want string) {
	r.Helper()
	conn, err := r.db.Conn(r.Context())
	must(r, err)
	defer conn.Close()
	var warnings []string
	must(r, conn.Raw(func(raw any) error {
		pq.SetNoticeHandler(raw.(driver.Conn), func(e *pq.Error) { warnings = append(warnings, e.Message) })
		return nil
	}))
	_, err = conn.ExecContext(r.Context(), statement)
	if err != nil || !strings.Contains(strings.Join(warnings, "\n"), want) {
		r.Errorf("%s: got %q, %v; want a warning with %q", statement, warnings, err, want)
	}
}

func (r sqlRoom) fails(statement, want string) {
	r.Helper()
	_, err := r.db.Exec(statement)
	r.failsWith(err, want)
}

func (r sqlRoom) refusedRows() {
	r = r.inSchema("refusing")
	r.exec(`SELECT msglog_append('a', 1, 'old', 'text');
		CREATE UNIQUE INDEX no_repeats ON messages (conversation, body);
		CREATE TABLE child () INHERITS (messages);
		CREATE FUNCTION censor() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
			IF NEW.conversation = 'routed' THEN INSERT INTO child VALUES (NEW.*); RETURN NULL; END IF;
			RETURN CASE WHEN NEW.message_id IN ('bad', 'old') THEN NULL ELSE NEW END;
		END $$;
		CREATE TRIGGER censor BEFORE INSERT ON messages FOR EACH ROW EXECUTE FUNCTION censor()`)
	for _, call := range []string{"append('a', 2, 'bad', '')", "append_many('{a,b}', '{2,1}', 'bad', '')", "append_batch('{a,a}', '{2,3}', '{good,bad}', '{x,y}')"} {
		r.fails("SELECT msglog_"+call, "skipped the row")
	}
	r.fails("SELECT msglog_append('a', 2, 'new', 'text')", "no_repeats")
	r.yields("(SELECT msglog_void('a', 2))", "(voided)")
	r.yields("msglog_append('a', 2, 'bad', '')", "(taken,)")
	r.yields("msglog_append('a', 3, 'old', 'text')", "(duplicate,1)")
	// The row of an earlier call is not the skipped one, although it has the same number and ID.
	r.exec("UPDATE messages SET created_ms = created_ms - 1")
	r.yields("msglog_append('a', 1, 'old', 'text')", "(duplicate,1)")
	r.yields("msglog_append('a', 1, 'old', 'other')", "(conflict,1)")
	r.yields("msglog_append_many('{routed,c}', '{1,1}', 'm', '')", "(routed,stored,1) (c,stored,1)")

	r.exec("UPDATE messages SET body = NULL WHERE message_id = 'old'")
	r.yields("msglog_append('a', 4, 'old', 'text')", "(duplicate,1)")

	// An absent body is not an erased one.
	r.exec("SELECT msglog_append('x', 1, 'm', NULL), msglog_append_many('{y}', '{1}', 'm', NULL), msglog_append_batch('{z}', '{1}', '{m}', '{NULL}')")
	r.yields("msglog_append_many('{x,y,z}', '{2,2,2}', 'm', 'text')", "(x,conflict,1) (y,conflict,1) (z,conflict,1)")
	r.yields("msglog_append_many('{x,y,z}', '{3,3,3}', 'm', NULL)", "(x,duplicate,1) (y,duplicate,1) (z,duplicate,1)")
	r.yields("msglog_append_batch('{w,w}', '{1,2}', '{m,m}', '{text,NULL}')", "(w,stored,1) (w,conflict,1)")
}

// The room "gone" has lost its parent row, and the writer of number 1 has died in each room.
func (r sqlRoom) refusedVoids() {
	for _, timing := range []string{"IMMEDIATE", "DEFERRED"} {
		r := r.inSchema("orphans")
		r.exec(`SELECT msglog_append(room, 2, 'm', '') FROM unnest('{gone,live}'::text[]) room;
			CREATE TABLE rooms (name text COLLATE "C" PRIMARY KEY); INSERT INTO rooms VALUES ('live'), ('other');
			ALTER TABLE messages ADD FOREIGN KEY (conversation) REFERENCES rooms DEFERRABLE INITIALLY ` + timing + ` NOT VALID`)
		const both = "'{gone,live}', '{0,0}', '{2,2}', '{0,0}'"
		r.warns("SELECT msglog_follow_many("+both+")", "refuses a void row as number 1 of 'gone'")
		r.followsMany(both, "(gone,0,waiting.,) (live,2,.,2)")
		if timing == "IMMEDIATE" {
			r.yields("msglog_append_many('{gone,other}', '{3,1}', 'm', '')", "(gone,duplicate,2) (other,stored,1)")
			for _, call := range []string{"read('gone', 0)", "void('gone', 1)", "follow('gone', 2, 3, 0)"} {
				r.fails("SELECT msglog_"+call, "refuses a void")
			}
		}
	}
}

func (r sqlRoom) columnsAtInsert() {
	r = r.inSchema("members")
	r.exec(`ALTER TABLE messages ADD "user" text, ADD target bigint, ADD shard integer NOT NULL DEFAULT 7,
		ADD CONSTRAINT only_members CHECK (message_id IS NULL OR coalesce("user", '') IN ('ann', 'bo'))`)
	r.yields(`msglog_append('a', 1, 'm1', '', '{"user": "ann"}')`, "(stored,1)")
	r.yields(`msglog_append_many('{a,b}', '{2,1}', 'm2', '', '{"user": "bo", "target": 1}')`, "(a,stored,2) (b,stored,1)")
	r.yields(`msglog_append_many('{a,c}', '{3,1}', 'm2', '', '{"user": "bo"}')`, "(a,duplicate,2) (c,stored,1)")
	const owns = `ARRAY['{"user": "ann"}', '{"user": "bo", "target": "2"}']::jsonb[]`
	r.yields(`msglog_append_rows('{a,a}', '{4,5}', '{m1,m3}', '{"",""}', `+owns+")", "(a,duplicate,1) (a,stored,5)")
	r.yields(`msglog_append_rows('{d,d}', '{1,2}', '{m1,m2}', '{"",""}', `+owns+")", "(d,stored,1) (d,stored,2)")
	r.yields(`(SELECT conversation, seq, "user", target, shard FROM messages ORDER BY 1, 2)`,
		"(a,1,ann,,7) (a,2,bo,1,7) (a,3,,,7) (a,4,,,7) (a,5,bo,2,7) (b,1,bo,1,7) (c,1,bo,,7) (d,1,ann,,7) (d,2,bo,2,7)")
	// A row that omits a column gets its default, whatever the other rows of its batch have.
	r.yields(`msglog_append_rows('{e,e,e}', '{1,2,3}', '{m1,m1,m2}', '{"","",""}',
		ARRAY['{"user": "bo", "shard": 1}', '{"user": "bo", "shard": 1}', '{"user": "bo"}']::jsonb[])`, "(e,stored,1) (e,duplicate,1) (e,stored,3)")
	r.yields("(SELECT shard FROM messages WHERE conversation = 'e' ORDER BY seq)", "(1) (7) (7)")
	for own, want := range map[string]string{
		`{"user": "eve"}`: "only_members", `{"seq": 9}`: "fills the column seq", `[]`: "a JSON object", `{"x) --": 1}`: "does not exist",
	} {
		r.fails("SELECT msglog_append('a', 6, 'm4', '', '"+own+"')", want)
	}
	r.fails(`SELECT msglog_append_rows('{a}', '{6}', '{m4}', '{""}', `+owns+")", "each message needs an element")
}
