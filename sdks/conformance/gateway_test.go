//go:build linux

package conformance

import (
	"context"
	"database/sql"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lib/pq"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/msglog"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

const (
	members   = 500
	chatPause = 50 * time.Millisecond
)

// inboxes returns the members' uids, which are far enough apart to lie on all nodes.
func inboxes() (rooms []string, keys []client.Key) {
	for i := range members {
		room := fmt.Sprint(1 + i*1_000_003)
		rooms, keys = append(rooms, room), append(keys, client.In("uid", room))
	}
	return rooms, keys
}

// testGateway sends each message only after the previous one has been pushed, so no message can
// depend on a later one.
func testGateway(r *chat) {
	r.db.SetMaxOpenConns(10)
	r.db.SetMaxIdleConns(10)
	g := startGateway(r)
	var want []string
	send := func(w *chatter) {
		r.send(w)
		want = append(want, fmt.Sprint("m", r.messages))
	}
	var w *chatter
	for range 2 {
		w = r.start("go", "fan-out")
		send(w)
		r.awaitWriter(w)
		g.awaitIdle("a fan-out", want)
		r.killWithNumber(w)
		g.awaitIdle("a killed writer", want)
	}

	// This writer has its numbers before the loss, and reaches the database after the gateway is idle.
	w = r.start("go", "fan-out")
	send(w)
	r.awaitWriter(w)
	resume := r.stall(w)
	lost := r.owner("uid")
	r.destroy(lost)
	r.cluster.start(lost)
	r.cluster.awaitReady()
	g.awaitIdle("a node loss", want)
	var gaps int
	must(r.t, r.db.QueryRow("SELECT count(*) FROM messages WHERE last_seq > seq").Scan(&gaps))
	if gaps == 0 {
		r.t.Error("the node loss left no gap")
	}
	resume()
	r.awaitWriter(w)
	g.awaitIdle(fmt.Sprintf("a late fan-out across %d gaps", gaps), append(want, fmt.Sprint("m", r.messages)))
}

// testExampleFanOut has a language's example send to many inboxes, and follow them.
func testExampleFanOut(r *chat, language string) {
	const members, follow = 2000, "msglog_follow_many"
	var rooms []string
	for i := range members {
		rooms = append(rooms, fmt.Sprint(language, i))
	}
	r.room = rooms[0]
	reader, writer := r.startIn(language, "follow", append(rooms, language)), r.startIn(language, "send", rooms)
	other := r.startIn("go", "send", []string{language})
	lines := 0
	send := func(w *chatter, copies int) {
		text := r.send(w)
		lines += copies
		testenv.Eventually(r.t, patience, "the push of "+text, func() bool { return len(reader.printed()) >= lines })
		pushed := map[string]bool{}
		for _, line := range reader.printed()[lines-copies:] {
			if room, _, _ := strings.Cut(line, " "); strings.HasSuffix(line, text) {
				pushed[room] = true
			}
		}
		if len(pushed) != copies || len(reader.printed()) != lines {
			r.t.Fatalf("%q reached %d of %d inboxes, and %d of %d lines are printed", text, len(pushed), copies, len(reader.printed()), lines)
		}
	}
	send(writer, members)
	// The writer's speed decides how often the reader looks in vain, so a stall of the machine must not count.
	fewest := math.MaxInt
	for try := 0; try < 5 && fewest > 10; try++ {
		r.resetCosts()
		send(writer, members)
		queries, pushing := r.queryCost(follow)
		_, storing := r.queryCost("msglog_append_many")
		r.t.Logf("a push to %d inboxes took %d queries and %v, and storing took %v", members, queries, pushing, storing)
		fewest = min(fewest, queries)
	}
	if fewest > 10 {
		r.t.Errorf("a push took at least %d queries", fewest)
	}

	var requests []client.Request
	for _, room := range rooms {
		requests = append(requests, client.Request{Key: client.In(r.space, room), N: 1})
	}
	results, err := r.numbers.AllocMany(r.t.Context(), requests)
	must(r.t, err)
	var numbers []int64
	for _, result := range results {
		numbers = append(numbers, result.First)
	}
	hung, err := r.db.Begin()
	must(r.t, err)
	defer hung.Rollback()
	_, err = hung.Exec("SELECT msglog_append_many($1, $2, 'hung', '')", pq.Array(rooms), pq.Array(numbers))
	must(r.t, err)
	send(other, 1)
	time.Sleep(2 * time.Second) // until the pauses have grown
	r.resetCosts()
	began := time.Now()
	time.Sleep(2 * time.Second)
	send(other, 1)
	queries, _ := r.queryCost(follow)
	r.t.Logf("%d queries in %v behind a hung fan-out", queries, time.Since(began))
	if most := 8 + int(2*time.Since(began).Seconds()); queries > most {
		r.t.Errorf("want at most %d", most)
	}
	must(r.t, hung.Rollback())
	send(writer, members)
}

// fanOut stores a message in all inboxes with the SQL function.
func fanOut(ctx context.Context, db *sql.DB, sdk *client.Client, id string) error {
	unnumbered, _ := inboxes()
	var rooms []string
	var numbers []int64
	for len(rooms)+len(unnumbered) > 0 {
		var requests []client.Request
		for _, room := range unnumbered {
			requests = append(requests, client.Request{Key: client.In("uid", room), N: 1})
		}
		results, err := sdk.AllocMany(ctx, requests)
		if err != nil {
			return err
		}
		for i, result := range results {
			rooms, numbers = append(rooms, unnumbered[i]), append(numbers, result.First)
		}
		const query = `SELECT array_agg(room) FILTER (WHERE outcome = 'taken'),
			array_agg(room) FILTER (WHERE outcome = 'wait'), array_agg(($2::bigint[])[ordinality]) FILTER (WHERE outcome = 'wait')
			FROM msglog_append_many($1, $2, $3, NULL) WITH ORDINALITY`
		err = db.QueryRowContext(ctx, query, pq.Array(rooms), pq.Array(numbers), id).Scan(pq.Array(&unnumbered), pq.Array(&rooms), pq.Array(&numbers))
		if err != nil {
			return err
		}
		time.Sleep(chatPause)
	}
	return nil
}

// gateway follows all inboxes with one watch: every fifth with the Go package, and the others with
// the SQL function.
type gateway struct {
	*chat
	// following counts the inboxes that are querying the database.
	following atomic.Int64

	mu      sync.Mutex
	cursors [members]int64
	pushed  [members][]string
}

// followFunc returns the next page for a number that the watch reported at a time.
type followFunc func(ctx context.Context, room string, cursor, issued int64, reported time.Time) (msglog.Page, error)

func startGateway(r *chat) *gateway {
	g, ctx := &gateway{chat: r}, r.t.Context()
	log, err := msglog.New(r.db, msglog.Config{Dialect: msglog.PostgreSQL, Table: "messages"})
	must(r.t, err)
	var running sync.WaitGroup
	r.t.Cleanup(running.Wait)
	run := func(work func() error) {
		running.Go(func() {
			if err := work(); ctx.Err() == nil {
				r.t.Error(err)
			}
		})
	}
	rooms, keys := inboxes()
	updates := map[client.Key]chan int64{}
	for i, key := range keys {
		follow := g.followInSQL
		if i%5 == 0 {
			follow = func(ctx context.Context, room string, cursor, issued int64, _ time.Time) (msglog.Page, error) {
				return log.Follow(ctx, room, cursor, issued, 100)
			}
		}
		reports := make(chan int64, 1000)
		updates[key] = reports
		run(func() error { return g.serve(ctx, i, rooms[i], reports, follow) })
	}
	run(func() error {
		err := r.numbers.WatchKeys(ctx, keys, func(news client.KeyNews) {
			for _, reading := range news.Readings {
				updates[reading.Key] <- reading.Current
			}
		})
		for _, reports := range updates {
			close(reports)
		}
		return err
	})
	return g
}

func (g *gateway) serve(ctx context.Context, member int, room string, reports <-chan int64, follow followFunc) error {
	for issued := range reports {
		g.following.Add(1)
		for reported := time.Now(); g.cursors[member] < issued; {
			page, err := follow(ctx, room, g.cursors[member], issued, reported)
			if err != nil {
				return err
			}
			g.mu.Lock()
			g.cursors[member] = page.Cursor
			for _, m := range page.Messages {
				g.pushed[member] = append(g.pushed[member], m.ID)
			}
			g.mu.Unlock()
		}
		g.following.Add(-1)
	}
	return nil
}

func (g *gateway) followInSQL(ctx context.Context, room string, cursor, issued int64, reported time.Time) (page msglog.Page, err error) {
	var id sql.NullString
	var waiting bool
	err = g.db.QueryRowContext(ctx, "SELECT next_cursor, waiting, message_id FROM msglog_follow($1, $2, $3, $4, 1)",
		room, cursor, issued, time.Since(reported).Milliseconds()).Scan(&page.Cursor, &waiting, &id)
	if id.Valid {
		page.Messages = []msglog.Message{{ID: id.String}}
	}
	if waiting {
		time.Sleep(chatPause)
	}
	return page, err
}

// awaitIdle waits until every cursor has reached its counter and no inbox is querying. Each member
// must then have got exactly the given messages.
func (g *gateway) awaitIdle(event string, want []string) {
	_, keys := inboxes()
	testenv.Eventually(g.t, patience, "an idle gateway after "+event, func() bool {
		if g.following.Load() > 0 {
			return false
		}
		readings, err := g.numbers.CurrentMany(g.t.Context(), keys)
		must(g.t, err)
		g.mu.Lock()
		defer g.mu.Unlock()
		return slices.EqualFunc(readings, g.cursors[:], func(r client.Reading, cursor int64) bool { return r.Current == cursor })
	})
	g.mu.Lock()
	defer g.mu.Unlock()
	for member, got := range g.pushed {
		if !slices.Equal(got, want) {
			g.t.Fatalf("after %s, member %d has %v, want %v", event, member, got, want)
		}
	}
	g.t.Logf("after %s, all %d members have %v, and the gateway is idle", event, members, want)
}
