package databases

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"maps"
	"math"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/msglog"
	"github.com/seqsvr/seqsvr/client/msglog/internal/logtest"
	"github.com/seqsvr/seqsvr/internal/testkit/child"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/cluster"
)

var seed = flag.Uint64("seed", 1, "seed of the fault test")

const grace = 50 * time.Millisecond

var tables = []struct {
	name, kind string
	spaceFlags []string
	unfenced   bool
}{
	{name: "ranged", kind: "name"},
	{name: "gapless", kind: "name", spaceFlags: []string{"--exact"}},
	{name: "inboxes", kind: "uid"},
	{name: "unfenced", kind: "name", unfenced: true},
}

var rooms = []string{"1", "2"}

type appConfig struct {
	Database database
	Servers  []string
}

const appVariable = "MSGLOG_TEST_APP"

func TestMain(m *testing.M) {
	if config := os.Getenv(appVariable); config != "" {
		log.Fatal(serveApp(config))
	}
	defer testenv.RemoveBinaries()
	m.Run()
}

// afterAlloc is an Allocator that injects a fault between the first allocation and its insert.
type afterAlloc struct {
	*client.Client
	once  sync.Once
	fault func(seq int64)
}

func (a *afterAlloc) AllocMany(ctx context.Context, requests []client.Request) ([]client.Result, error) {
	results, err := a.Client.AllocMany(ctx, requests)
	if err == nil {
		a.once.Do(func() { a.fault(results[0].First) })
	}
	return results, err
}

// faultyCommits is a driver.Connector that injects a fault before a commit.
type faultyCommits struct {
	driver driver.Driver
	source string
	next   atomic.Pointer[func()]
}

func (c *faultyCommits) Driver() driver.Driver { return c.driver }

func (c *faultyCommits) Connect(context.Context) (driver.Conn, error) {
	conn, err := c.driver.Open(c.source)
	return faultyConn{conn, c}, err
}

type faultyConn struct {
	driver.Conn
	commits *faultyCommits
}

func (c faultyConn) BeginTx(ctx context.Context, opts driver.TxOptions) (driver.Tx, error) {
	tx, err := c.Conn.(driver.ConnBeginTx).BeginTx(ctx, opts)
	return faultyTx{tx, c.commits}, err
}

type faultyTx struct {
	driver.Tx
	commits *faultyCommits
}

func (tx faultyTx) Commit() error {
	if fault := tx.commits.next.Swap(nil); fault != nil {
		(*fault)()
	}
	return tx.Tx.Commit()
}

// serveApp serves HTTP on the inherited listener. Each request appends a message and may name a
// fault to inject.
func serveApp(config string) error {
	var cfg appConfig
	if err := json.Unmarshal([]byte(config), &cfg); err != nil {
		return err
	}
	db, dbErr := sql.Open(cfg.Database.Driver, cfg.Database.Source)
	commits := &faultyCommits{source: cfg.Database.Source}
	if dbErr == nil && cfg.Database.Share {
		commits.driver = db.Driver()
		db = sql.OpenDB(commits)
	}
	numbers, dialErr := client.Dial(context.Background(), cfg.Servers)
	ln, err := net.FileListener(os.NewFile(3, "listener"))
	if err := cmp.Or(dbErr, dialErr, err); err != nil {
		return err
	}
	return http.Serve(ln, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		table, room, id, fault := r.FormValue("table"), r.FormValue("room"), r.FormValue("id"), r.FormValue("fault")
		dieAt := func(point string) {
			if fault == point {
				_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
				select {}
			}
		}
		allocator := &afterAlloc{Client: numbers, fault: func(seq int64) {
			dieAt("killed before the insert")
			// Simulate a slow writer: wait until a reader gives up on this number. That may never
			// happen, so the wait has a timeout.
			for start := time.Now(); fault == "late" && time.Since(start) < 10*grace; {
				voided := db.QueryRow(fmt.Sprintf("SELECT seq FROM %s WHERE conversation = '%s' AND seq = %d", table, room, seq)).Scan(&seq) == nil
				if time.Sleep(grace); voided {
					break
				}
			}
		}}
		messages, err := msglog.New(db, msglog.Config{Dialect: cfg.Database.Dialect, Numbers: allocator, Space: table, Table: table, Grace: grace, ShareTransactions: cfg.Database.Share})
		if err != nil {
			log.Fatal(err)
		}
		beforeCommit := func() {
			if dieAt("killed before the commit"); fault == "slow commit" {
				time.Sleep(2 * grace)
			}
		}
		var receipt msglog.Receipt
		if cfg.Database.Share {
			// A callback would keep the append out of the batches. The fault hits the process's next commit instead.
			if strings.HasSuffix(fault, "commit") {
				commits.next.Store(&beforeCommit)
			}
			receipt, err = messages.Append(r.Context(), room, id, []byte(id))
		} else {
			receipt, err = messages.AppendWith(r.Context(), room, id, []byte(id), func(*sql.Tx, int64) error {
				beforeCommit()
				return nil
			})
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		dieAt("killed before the reply")
		fmt.Fprint(w, receipt.Seq)
	}))
}

func startApp(t *testing.T, cfg appConfig, kills *atomic.Int64) string {
	ln, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must(t, err)
	defer ln.Close()
	socket, err := ln.File()
	must(t, err)
	config, err := json.Marshal(cfg)
	must(t, err)
	var supervisor sync.WaitGroup
	t.Cleanup(supervisor.Wait)
	supervisor.Go(func() {
		defer socket.Close()
		for t.Context().Err() == nil {
			app := exec.CommandContext(t.Context(), os.Args[0])
			app.Env, app.ExtraFiles, app.Stderr = append(os.Environ(), appVariable+"="+string(config)), []*os.File{socket}, os.Stderr
			app.SysProcAttr = child.Attr(0)
			if _ = app.Run(); app.ProcessState != nil && !app.ProcessState.Exited() {
				kills.Add(1)
			}
		}
	})
	return "http://" + ln.Addr().String()
}

func startSeqsvr(t testing.TB, stores, allocs int) *cluster.Processes {
	o := cluster.ProcessOptions{Bin: testenv.Binaries(t, "storesvr", "allocsvr"), Dir: t.TempDir(), Stores: stores, Allocs: allocs, Sections: 16}
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	p, err := cluster.StartProcesses(ctx, o)
	must(t, err)
	t.Cleanup(p.Stop)
	return p
}

func addSpace(t testing.TB, p *cluster.Processes, args ...string) {
	args = append([]string{"--server", p.Addrs()[0], "--timeout", "1m", "space", "add"}, args...)
	if out, err := exec.Command(testenv.Binary(t, "seqctl"), args...).CombinedOutput(); err != nil {
		t.Fatalf("seqctl %q: %v: %s", args, err, out)
	}
}

func send(ctx context.Context, apps []string, message url.Values) (seq int64, err error) {
	for i := 0; ctx.Err() == nil; i++ {
		var reply *http.Response
		request, _ := http.NewRequestWithContext(ctx, http.MethodPost, apps[i%len(apps)]+"?"+message.Encode(), nil)
		request.Close = true
		if reply, err = http.DefaultClient.Do(request); err == nil {
			body, _ := io.ReadAll(reply.Body)
			reply.Body.Close()
			if seq, err = strconv.ParseInt(string(body), 10, 64); err == nil {
				return seq, nil
			}
			err = fmt.Errorf("%s: %s", reply.Status, body)
		}
		message.Del("fault")
	}
	return 0, cmp.Or(err, ctx.Err())
}

// follow continues from a visit, or from the start if the visit is empty.
func follow(ctx context.Context, messages *msglog.Log, room string, from visit, limit int, finished *atomic.Bool) (history []string, err error) {
	history = slices.Clone(from.history)
	for cursor := from.cursor; ; {
		last := finished.Load()
		page, err := messages.Read(ctx, room, cursor, limit)
		if err != nil || last && len(page.Messages) == 0 {
			return history, err
		}
		for _, m := range page.Messages {
			history = append(history, fmt.Sprint(m.Seq, ":", m.ID))
		}
		if cursor = page.Cursor; len(page.Messages) == 0 {
			time.Sleep(grace)
		}
	}
}

// visit is what a device saw when it opened a conversation at its end and paged back to the start.
type visit struct {
	history []string
	cursor  int64
}

func open(ctx context.Context, messages *msglog.Log, room string, limit int) (v visit, err error) {
	page, err := messages.Tail(ctx, room, limit)
	v.cursor = page.Cursor
	for err == nil && len(page.Messages) > 0 {
		for _, m := range slices.Backward(page.Messages) {
			v.history = append(v.history, fmt.Sprint(m.Seq, ":", m.ID))
		}
		page, err = messages.Before(ctx, room, page.Messages[0].Seq, 2*limit)
	}
	slices.Reverse(v.history)
	return v, err
}

// upTo lists the acknowledged messages with numbers up to a cursor.
func upTo(acknowledged map[int64][]string, cursor int64) (history []string) {
	for _, seq := range slices.Sorted(maps.Keys(acknowledged)) {
		for _, id := range acknowledged[seq] {
			if seq <= cursor {
				history = append(history, fmt.Sprint(seq, ":", id))
			}
		}
	}
	return history
}

// withoutFence changes the control's table, so that a void does not stop a late writer. It returns the statements.
func withoutFence(dialect msglog.Dialect, schema string) []string {
	const void = "DELETE FROM unfenced WHERE conversation = NEW.conversation AND seq = NEW.seq AND last_seq = seq AND message_id IS NULL"
	switch dialect {
	case msglog.PostgreSQL:
		return []string{
			schema, "CREATE FUNCTION delete_void() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN " + void + "; RETURN NEW; END $$",
			"CREATE TRIGGER late BEFORE INSERT ON unfenced FOR EACH ROW WHEN (NEW.message_id IS NOT NULL) EXECUTE FUNCTION delete_void()",
		}
	case msglog.SQLite:
		return []string{schema, "CREATE TRIGGER late BEFORE INSERT ON unfenced WHEN NEW.message_id IS NOT NULL BEGIN " + void + "; END"}
	}
	// MySQL's triggers cannot change their own table. A view hides from the log that the key is missing.
	table := strings.NewReplacer("PRIMARY KEY (conversation, seq),", "", "unfenced", "keyless").Replace(schema)
	return []string{table, "CREATE VIEW unfenced AS SELECT * FROM keyless"}
}

// Clients send through two application processes while readers follow every conversation, and others
// keep opening it at its end and paging backwards. The test delays and kills writers.
// Halfway through, it also kills an AllocSvr and erases its memory.
func TestEveryReaderSeesEveryAcknowledgedMessageOnce(t *testing.T) {
	t.Run("alone", func(t *testing.T) { testReadersUnderFaults(t, false, 3) })
	// Each request has a Log of its own, so its append takes the queue's path without companions.
	t.Run("sharing", func(t *testing.T) { testReadersUnderFaults(t, true, 6) })
}

func testReadersUnderFaults(t *testing.T, share bool, devices int) {
	const messagesEach = 24
	onEachDatabase(t, func(t *testing.T, d database) {
		d.Share = share
		ctx, cancel := context.WithTimeout(t.Context(), 2*testTimeout)
		defer cancel()
		db, seqsvr := d.Open(t), startSeqsvr(t, 1, 2)
		var (
			mu               sync.Mutex
			acknowledged     = map[[2]string]map[int64][]string{}
			histories        = map[[2]string][][]string{}
			visits           = map[[2]string][]visit{}
			reading, writing sync.WaitGroup
			finished         atomic.Bool
			kills            atomic.Int64
		)
		numbers, err := client.Dial(ctx, seqsvr.Addrs())
		must(t, err)
		defer numbers.Close()
		defer reading.Wait()
		defer cancel()
		for _, table := range tables {
			addSpace(t, seqsvr, append([]string{table.name + ":" + table.kind}, table.spaceFlags...)...)
			messages, err := msglog.New(db, msglog.Config{Dialect: d.Dialect, Numbers: numbers, Space: table.name, Table: table.name, Grace: grace})
			must(t, err)
			schema := []string{messages.Schema()}
			if table.unfenced {
				schema = withoutFence(d.Dialect, schema[0])
			}
			for _, statement := range schema {
				_, err = db.Exec(statement)
				must(t, err)
			}
			for r, room := range rooms {
				at := [2]string{table.name, room}
				// The first writer is always overtaken, so that the control fails under any timing.
				testenv.Eventually(t, logtest.Timeout, "the space is served", func() bool {
					_, err := numbers.Alloc(ctx, client.In(table.name, room), client.WithRequestIDText("slow"))
					return err == nil
				})
				fast, err := messages.Append(ctx, room, "fast", nil)
				must(t, err)
				first, err := open(ctx, messages, room, 1)
				must(t, err)
				slow, err := messages.Append(ctx, room, "slow", nil)
				must(t, err)
				mu.Lock()
				acknowledged[at] = map[int64][]string{fast.Seq: {"fast"}, slow.Seq: {"slow"}}
				visits[at] = []visit{first}
				mu.Unlock()

				for i, from := range []visit{{}, {}, first} {
					reading.Go(func() {
						history, err := follow(ctx, messages, room, from, 1+i*20, &finished)
						if err != nil {
							t.Error(err)
						}
						mu.Lock()
						defer mu.Unlock()
						histories[at] = append(histories[at], history)
					})
				}
				random := testenv.Rand(*seed, uint64(1000+r))
				reading.Go(func() {
					for !finished.Load() {
						time.Sleep(time.Duration(random.Int64N(int64(8 * grace))))
						v, err := open(ctx, messages, room, 1+random.IntN(8))
						if err != nil {
							t.Error(err)
							return
						}
						mu.Lock()
						visits[at] = append(visits[at], v)
						mu.Unlock()
					}
				})
			}
		}
		cfg := appConfig{d, seqsvr.Addrs()}
		apps := []string{startApp(t, cfg, &kills), startApp(t, cfg, &kills)}

		write := func(half int) {
			for i := range devices * len(tables) {
				random := testenv.Rand(*seed, uint64(2*i+half))
				writing.Go(func() {
					for n := range messagesEach / 2 {
						at, id := [2]string{tables[i/devices].name, rooms[n%len(rooms)]}, fmt.Sprintf("m%d.%d.%d", half, i, n)
						fault := []string{"late", "late", "slow commit", "", "", "", "", ""}[random.IntN(8)]
						if half == i%2 && n == 2+i%8 {
							fault = "killed before the " + []string{"insert", "commit", "reply"}[i%3]
						}
						first := random.IntN(2)
						seq, err := send(ctx, []string{apps[first], apps[1-first]}, url.Values{"table": {at[0]}, "room": {at[1]}, "id": {id}, "fault": {fault}})
						if err != nil {
							t.Errorf("%s: %v", id, err)
							return
						}
						mu.Lock()
						acknowledged[at][seq] = append(acknowledged[at][seq], id)
						mu.Unlock()
						time.Sleep(time.Duration(random.Int64N(int64(grace))))
					}
				})
			}
		}
		defer writing.Wait()
		write(0)
		writing.Wait()
		write(1)
		loseOwner(t, seqsvr, client.In(tables[0].name, rooms[0]))
		writing.Wait()
		finished.Store(true)
		reading.Wait()

		if kills.Load() == 0 {
			t.Error("no application process was killed")
		}
		for _, table := range tables {
			var forwards, backwards []string
			for _, room := range rooms {
				at := [2]string{table.name, room}
				for _, history := range histories[at] {
					if want := upTo(acknowledged[at], math.MaxInt64); !slices.Equal(history, want) {
						forwards = append(forwards, fmt.Sprintf("room %s: read %v, acknowledged %v", room, history, want))
					}
				}
				for _, v := range visits[at] {
					if want := upTo(acknowledged[at], v.cursor); !slices.Equal(v.history, want) {
						backwards = append(backwards, fmt.Sprintf("room %s: paged back through %v, acknowledged %v", room, v.history, want))
					}
				}
			}
			t.Logf("%s: wrong histories: %d forwards, %d backwards", table.name, len(forwards), len(backwards))
			for _, wrong := range [][]string{forwards, backwards} {
				if (len(wrong) > 0) != table.unfenced {
					t.Errorf("seed %d, table %s: only a table without its fence must fail: %q", *seed, table.name, wrong)
				}
			}
		}
	})
}

func loseOwner(t *testing.T, p *cluster.Processes, key client.Key) {
	c, err := client.Dial(t.Context(), p.Addrs())
	must(t, err)
	defer c.Close()
	var owner int
	testenv.Eventually(t, logtest.Timeout, "the key has an owner", func() bool {
		route, _ := c.Route(t.Context(), key)
		owner = slices.IndexFunc(p.Allocs, func(a *cluster.Process) bool { return a.ID == route.Owner })
		return owner >= 0
	})
	must(t, p.Allocs[owner].Kill())
	must(t, p.Allocs[owner].RemoveData())
}

func TestExampleProgramRunsOnSQLiteAndPostgreSQL(t *testing.T) {
	program := filepath.Join(t.TempDir(), "example")
	testenv.DependOnSources(t)
	if out, err := exec.Command("go", "build", "-o", program, "./example").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	run := func(t *testing.T, args ...string) {
		cmd := exec.Command(program, args...)
		cmd.Stderr = t.Output()
		out, err := cmd.Output()
		if text := string(out); err != nil || !strings.HasPrefix(text, "4 unread\n2: ") || strings.Count(text, "Hello") != 4 || !strings.HasSuffix(text, "\n0 unread\n") {
			t.Errorf("%v:\n%s", err, out)
		}
	}
	t.Run("SQLite", func(t *testing.T) { run(t) })
	t.Run("PostgreSQL twice", func(t *testing.T) {
		url := startPostgreSQL(t).Source
		run(t, "-database", url)
		run(t, "-database", url)
	})
}
