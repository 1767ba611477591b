//go:build linux

package conformance

import (
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lib/pq"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/child"
	"github.com/seqsvr/seqsvr/internal/testkit/servers"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// TestChat has each language's chat example, and the Go package, write and read one room. They all
// reach PostgreSQL through PgBouncer.
func TestChat(t *testing.T) {
	c := startCluster(t, currentBinaries(t), 3)
	db, port := startChatDatabase(t, "fsync=off")
	functions, err := os.ReadFile("../../client/msglog/postgresql.sql")
	must(t, err)
	start := func(t *testing.T, functions, space string, languages []string) *chat {
		_, err := db.Exec("DROP TABLE IF EXISTS messages CASCADE;" + functions)
		must(t, err)
		r := &chat{t: t, cluster: c, numbers: c.goSDK(), db: db, port: port, space: space, room: t.Name()}
		for _, language := range languages {
			r.readers, r.writers = append(r.readers, r.start(language, "follow")), append(r.writers, r.start(language, "send"))
		}
		r.marker = r.start("go", "send")
		r.catchUp()
		return r
	}

	for _, space := range []string{exact, "conv"} {
		t.Run(space, func(t *testing.T) {
			r := start(t, string(functions), space, append(languages(), "go"))
			for i := range r.writers {
				r.delayWriter(i, func() {})
				r.killWriter(i)
			}
			r.delayWriter(0, r.loseNode)
			r.awaitIdleReaders()
			if wrong := r.wrongReaders(); len(wrong) > 0 {
				t.Error(strings.Join(wrong, "\n"))
			}
		})
	}
	t.Run("Gateway", func(t *testing.T) {
		_, err := db.Exec("DROP TABLE IF EXISTS messages CASCADE;" + string(functions))
		must(t, err)
		testGateway(&chat{t: t, cluster: c, numbers: c.goSDK(), db: db, port: port, space: "uid", room: "1"})
	})
	for _, language := range languages() {
		t.Run("NeedsATable/"+language, func(t *testing.T) {
			args := append(chatProgram(language), "send", "chat", "lobby")
			cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
			cmd.Env = append(os.Environ(), "PYTHONPATH=../python/src")
			if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), "set MSGLOG_SCHEMA") {
				t.Errorf("got %s, %v", out, err)
			}
		})
		t.Run("FanOut/"+language, func(t *testing.T) {
			_, err := db.Exec("DROP TABLE IF EXISTS messages CASCADE;" + string(functions))
			must(t, err)
			testExampleFanOut(&chat{t: t, cluster: c, numbers: c.goSDK(), db: db, port: port, space: exact}, language)
		})
		t.Run("Gap/"+language, func(t *testing.T) {
			_, err := db.Exec("DROP TABLE IF EXISTS messages CASCADE;" + string(functions))
			must(t, err)
			testExampleGap(&chat{t: t, cluster: c, numbers: c.goSDK(), db: db, port: port, space: exact, room: "gap-" + language}, language)
		})
		t.Run("Load/"+language, func(t *testing.T) {
			_, err := db.Exec("DROP TABLE IF EXISTS messages CASCADE;" + string(functions))
			must(t, err)
			testExampleLoad(&chat{t: t, cluster: c, numbers: c.goSDK(), db: db, port: port, space: exact, room: "load-" + language}, language)
		})
	}
	t.Run("FailsWithoutTheFence", func(t *testing.T) {
		const fence = "min(previous) FILTER (WHERE seq - 1 > previous)"
		if !strings.Contains(string(functions), fence) {
			t.Fatalf("the functions lack %q", fence)
		}
		// On a slow machine, the readers would otherwise void the number before a later message exists.
		const patient = "CREATE OR REPLACE FUNCTION msglog_grace_ms() RETURNS integer LANGUAGE sql AS 'SELECT 3600000'"
		r := start(t, strings.Replace(string(functions), fence, "NULL::bigint", 1)+patient, exact, languages())
		r.delayWriter(0, func() {})
		if wrong := r.wrongReaders(); len(wrong) != len(r.readers) {
			t.Errorf("only %d of %d readers missed the late message", len(wrong), len(r.readers))
		}
	})
}

// A declared gap costs no row and few reads, and a message inside it is still pushed.
func testExampleGap(r *chat, language string) {
	reader, writer := r.start(language, "follow"), r.start("go", "send")
	pushes := func(lines int) {
		testenv.Eventually(r.t, patience, "the push", func() bool { return len(reader.printed()) == lines })
	}
	r.send(writer)
	pushes(1)
	r.resetCosts()
	_, err := r.numbers.Advance(r.t.Context(), client.In(r.space, r.room), 10_000)
	must(r.t, err)
	time.Sleep(2 * time.Second) // This is beyond the grace period.
	if queries, _ := r.queryCost("msglog_follow_many"); queries > 2 {
		r.t.Errorf("the gap took %d queries", queries)
	}
	var outcome string
	must(r.t, r.db.QueryRow("SELECT outcome FROM msglog_append($1, 10, 'late', 'late')", r.room).Scan(&outcome))
	if outcome != "stored" {
		r.t.Fatalf("a number inside the gap is %s", outcome)
	}
	pushes(2)
	r.send(writer)
	pushes(3)
}

// Two processes load the same lines at once.
func testExampleLoad(r *chat, language string) {
	const lines = 1200
	var input, want strings.Builder
	for i := range lines {
		fmt.Fprintf(&input, "m%d text %[1]d\n", i)
		fmt.Fprintf(&want, "text %d,", i)
	}
	loaders := []*chatter{r.start(language, "load"), r.start(language, "load")}
	for _, p := range loaders {
		_, err := io.WriteString(p.stdin, input.String())
		must(r.t, errors.Join(err, p.stdin.Close()))
	}
	for _, p := range loaders {
		testenv.Eventually(r.t, patience, "a number for each line", func() bool { return len(p.printed()) == lines })
	}
	var got, numbers string
	must(r.t, r.db.QueryRow(`SELECT string_agg(convert_from(body, 'UTF8') || ',', '' ORDER BY seq), string_agg(seq::text, ' ' ORDER BY seq)
		FROM messages WHERE message_id IS NOT NULL`).Scan(&got, &numbers))
	if got != want.String() || strings.Join(loaders[0].printed(), " ") != numbers || strings.Join(loaders[1].printed(), " ") != numbers {
		r.t.Errorf("the table has %s under the numbers %s", got, numbers)
	}
}

// startChatDatabase returns a direct connection to PostgreSQL, and the port of a PgBouncer in front of it.
func startChatDatabase(t *testing.T, settings ...string) (db *sql.DB, poolerPort string) {
	_, port, _ := net.SplitHostPort(testenv.FreeAddr(t))
	t.Setenv("PGPORT", port)
	settings = append(settings, "listen_addresses=127.0.0.1", "shared_preload_libraries=pg_stat_statements", "pg_stat_statements.track_planning=on")
	db, err := sql.Open("postgres", servers.PostgreSQL(t, "postgres", settings...))
	must(t, err)
	t.Cleanup(func() { db.Close() })
	_, err = db.Exec("CREATE EXTENSION pg_stat_statements")
	must(t, err)
	return db, servers.PgBouncer(t, "postgres", port)
}

// queryCost returns the number and the database time of the statements since resetCosts that contain a text.
func (r *chat) queryCost(text string) (calls int, took time.Duration) {
	must(r.t, r.db.QueryRow(`SELECT coalesce(sum(calls), 0), coalesce(sum(total_plan_time + total_exec_time) * 1e6, 0)::bigint
		FROM pg_stat_statements WHERE strpos(query, $1) > 0`, text).Scan(&calls, &took))
	return calls, took
}

func (r *chat) resetCosts() {
	_, err := r.db.Exec("SELECT pg_stat_statements_reset()")
	must(r.t, err)
}

// chat is a room with a writer and a reader in each language.
type chat struct {
	t                        *testing.T
	cluster                  *testCluster
	numbers                  *client.Client
	db                       *sql.DB
	port, space, room        string
	readers, writers, killed []*chatter
	// marker is a further writer, which is never disturbed.
	marker   *chatter
	messages int
}

// chatter is a chat program. It reaches the database through a relay of its own.
type chatter struct {
	language string
	process  *child.Process
	stdin    io.WriteCloser
	relay    *relay
	// sent has the texts that a writer was given. It prints a number for each.
	sent []string

	mu    sync.Mutex
	lines []string
}

func (p *chatter) printed() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.lines
}

func (r *chat) start(language, command string) *chatter {
	return r.startIn(language, command, []string{r.room})
}

// chatProgram returns the command line of a language's chat example.
func chatProgram(language string) []string {
	return map[string][]string{
		"go":     {os.Args[0], goChatArgument},
		"node":   {"node", "../node/examples/chat.mjs"},
		"python": {"../python/.venv/bin/python", "../python/examples/chat.py"},
		"java": {"java", "-XX:-UsePerfData", "-XX:TieredStopAtLevel=1", "-cp", "../java/client/target/classes:../java/conformance/target/driver.jar",
			"../java/examples/Chat.java"},
	}[language]
}

func (r *chat) startIn(language, command string, rooms []string) *chatter {
	args := chatProgram(language)
	p := &chatter{language: language, relay: startRelayTo(r.t, "127.0.0.1", r.port)}
	_, port, _ := net.SplitHostPort(p.relay.addr)
	cmd := exec.Command(args[0], slices.Concat(args[1:], []string{command, r.space}, rooms)...)
	cmd.Env = slices.Concat(os.Environ(), r.cluster.appEnv(), []string{
		"SEQ_SERVER=" + strings.Join(r.cluster.addrs(), ","), "PYTHONPATH=../python/src", "MSGLOG_SCHEMA=public",
		"PGHOST=127.0.0.1", "PGPORT=" + port, "PGUSER=test", "PGDATABASE=postgres", "JDBC_URL=jdbc:postgresql://" + p.relay.addr + "/postgres?user=test",
	})
	cmd.Stdout = child.Lines(func(line string) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.lines = append(p.lines, line)
	})
	var err error
	p.stdin, err = cmd.StdinPipe()
	must(r.t, err)
	p.process = child.StartFor(r.t, cmd)
	return p
}

func (r *chat) send(w *chatter) (text string) {
	r.messages++
	text = fmt.Sprintf("message %d from %s", r.messages, w.language)
	w.sent = append(w.sent, text)
	_, err := fmt.Fprintf(w.stdin, "m%d %s\n", r.messages, text)
	must(r.t, err)
	return text
}

// sendBursts makes the writers, except one, send concurrently.
func (r *chat) sendBursts(except *chatter) {
	for range 10 {
		for _, w := range r.writers {
			if w != except {
				r.send(w)
			}
		}
	}
}

func (r *chat) awaitWriter(w *chatter) {
	testenv.Eventually(r.t, patience, "the "+w.language+" writer", func() bool { return len(w.printed()) == len(w.sent) })
}

func (r *chat) catchUp() { r.catchUpWithout(nil) }

// catchUpWithout sends messages, and waits until every reader has one that follows them all.
func (r *chat) catchUpWithout(stalled *chatter) {
	r.sendBursts(stalled)
	for _, w := range r.writers {
		if w != stalled {
			r.awaitWriter(w)
		}
	}
	text := r.send(r.marker)
	for _, p := range r.readers {
		testenv.Eventually(r.t, patience, "the "+p.language+" reader to print "+text, func() bool {
			return slices.ContainsFunc(p.printed(), func(line string) bool { return strings.HasSuffix(line, text) })
		})
	}
}

// stall lets a writer take a number, and holds up its insert until the relay is unlocked.
func (r *chat) stall(w *chatter) (unlock func()) {
	current := func() int64 {
		n, err := r.numbers.Current(r.t.Context(), client.In(r.space, r.room))
		must(r.t, err)
		return n
	}
	before := current()
	w.relay.hold.Lock()
	unlock = sync.OnceFunc(w.relay.hold.Unlock)
	r.t.Cleanup(unlock)
	r.send(w)
	testenv.Eventually(r.t, patience, "the "+w.language+" writer's number", func() bool { return current() > before })
	return unlock
}

// delayWriter lets a message reach the database only after the readers have passed its number.
func (r *chat) delayWriter(i int, meanwhile func()) {
	resume := r.stall(r.writers[i])
	meanwhile()
	r.catchUpWithout(r.writers[i])
	resume()
	r.catchUp()
}

// killWriter kills a writer that has a number. Nobody repeats its message.
func (r *chat) killWriter(i int) {
	w := r.writers[i]
	r.killWithNumber(w)
	r.writers[i] = r.start(w.language, "send")
	r.catchUp()
}

func (r *chat) killWithNumber(w *chatter) {
	unlock := r.stall(w)
	must(r.t, w.process.Kill())
	w.relay.silenced.Store(w.relay.accepted.Load())
	unlock()
	r.killed = append(r.killed, w)
}

// awaitIdleReaders abandons the room's last number, and waits until no reader uses the database.
func (r *chat) awaitIdleReaders() {
	_, err := r.numbers.Alloc(r.t.Context(), client.In(r.space, r.room))
	must(r.t, err)
	traffic := func() (bytes int64) {
		for _, p := range r.readers {
			bytes += p.relay.bytes.Load()
		}
		return bytes
	}
	testenv.Eventually(r.t, patience, "the readers to stop querying", func() bool {
		before := traffic()
		time.Sleep(500 * time.Millisecond)
		return traffic() == before
	})
}

// owner returns the node that serves the room's key in a space.
func (r *chat) owner(space string) *testNode {
	var route struct{ Owner string }
	must(r.t, json.Unmarshal([]byte(r.cluster.seqctl("route", r.room, "--space", space, "--output", "json")), &route))
	return r.cluster.nodes[slices.IndexFunc(r.cluster.nodes, func(n *testNode) bool { return n.name == route.Owner })]
}

// loseNode takes the room's node away under load, and starts it again without its arena.
func (r *chat) loseNode() {
	n := r.owner("conv")
	r.sendBursts(r.writers[0])
	r.destroy(n)
	r.sendBursts(r.writers[0])
	r.cluster.start(n)
	r.cluster.awaitReady()
}

// destroy kills a node, and erases its arena.
func (r *chat) destroy(n *testNode) {
	r.cluster.kill(n)
	must(r.t, os.RemoveAll(n.arenas))
	must(r.t, os.Mkdir(n.arenas, 0o700))
}

// wrongReaders describes the readers whose output is not exactly the table's messages. It also
// checks that the table has every acknowledged message, once.
func (r *chat) wrongReaders() (wrong []string) {
	var stored []string
	var skipped int64
	must(r.t, r.db.QueryRow(`SELECT array_agg(seq || ' ' || convert_from(body, 'UTF8') ORDER BY seq), max(seq) - count(*)
		FROM messages WHERE message_id IS NOT NULL`).Scan(pq.Array(&stored), &skipped))
	r.t.Logf("%d messages are stored, and %d numbers are unused", len(stored), skipped)
	if want := r.messages - len(r.killed); len(stored) != want {
		r.t.Errorf("%d messages are stored, want %d", len(stored), want)
	}
	for _, w := range slices.Concat(r.writers, r.killed) {
		for i, number := range w.printed() {
			if !slices.Contains(stored, number+" "+w.sent[i]) {
				r.t.Errorf("%q was acknowledged as number %s, but is not stored there", w.sent[i], number)
			}
		}
	}
	for _, p := range r.readers {
		if got := p.printed(); !slices.EqualFunc(got, stored, func(line, message string) bool { return line == r.room+" "+message }) {
			wrong = append(wrong, fmt.Sprintf("the %s reader got %d messages that differ from the %d stored ones", p.language, len(got), len(stored)))
		}
	}
	return wrong
}
