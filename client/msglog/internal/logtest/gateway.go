package logtest

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/clienttest"
	"github.com/seqsvr/seqsvr/client/msglog"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// gateway is a msglog.Gateway whose statements are counted, with a writer that has a pool of its own. Its
// conversations are named after its test.
type gateway struct {
	*testing.T
	*msglog.Gateway
	ctx     context.Context
	counted *counter
	errors  atomic.Int64
	db      *sql.DB
	cluster *clienttest.Cluster
	numbers *client.Client
	writer  *msglog.Log
}

func (d Database) startGateway(t *testing.T, grace time.Duration) *gateway {
	ctx, cancel := context.WithTimeout(t.Context(), Timeout)
	t.Cleanup(cancel)
	db, counted := d.openCounted(t)
	g := &gateway{T: t, ctx: ctx, counted: counted, db: d.Open(t), cluster: clienttest.Start(t, 1)}
	g.numbers = g.cluster.Client(t, client.WithBudget(Timeout))
	g.writer = d.newLog(t, g.db, g.numbers, grace)
	var err error
	g.Gateway, err = d.newLog(t, db, nil, grace).NewGateway(ctx, g.numbers, func(error) { g.errors.Add(1) })
	must(t, err)
	t.Cleanup(g.Close)
	return g
}

func (g *gateway) room(name any) string { return fmt.Sprint(g.Name()[len(g.Name())-24:], name) }

func (g *gateway) add(name any, cursor int64) *msglog.Subscription {
	s, err := g.Add(g.room(name), cursor)
	must(g, err)
	return s
}

// append returns the message's number. With a short grace period, a test cannot predict it: if the writer
// stalls, the gateway voids its number, and the writer takes another.
func (g *gateway) append(name any, id string) int64 {
	receipt, err := g.writer.Append(g.ctx, g.room(name), id, nil)
	must(g, err)
	return receipt.Seq
}

// abandon takes numbers, as a writer that then dies.
func (g *gateway) abandon(name any, n int64) {
	_, err := g.numbers.AllocN(g.ctx, client.Name("conv", g.room(name)), n)
	must(g, err)
}

// expect takes as many messages as want has.
func (g *gateway) expect(s *msglog.Subscription, want string) {
	g.Helper()
	var got []string
	for len(got) < len(strings.Fields(want)) {
		page, err := s.Next(g.ctx)
		must(g, err)
		if page.Purged {
			got = append(got, "purged")
		}
		got = append(got, strings.Fields(labels(page))...)
	}
	if strings.Join(got, " ") != want {
		g.Fatalf("got %q, want %q", got, want)
	}
}

func (g *gateway) awaitCursor(s *msglog.Subscription, want int64) {
	g.Helper()
	testenv.Eventually(g, Timeout, fmt.Sprint("the cursor ", want), func() bool { return s.Cursor() == want })
}

func (g *gateway) expectIdle() {
	g.Helper()
	before := g.counted.statements.Load()
	notify.Pause(g.ctx, 100*time.Millisecond)
	if n := g.counted.statements.Load() - before; n > 0 {
		g.Errorf("an idle gateway made %d statements", n)
	}
}

// join subscribes the members of a group, and waits until the watch has reported on them.
func (g *gateway) join(members int) (subs []*msglog.Subscription) {
	for i := range members {
		subs = append(subs, g.add(i, 0))
	}
	last := g.add("last", 0)
	g.expect(last, fmt.Sprint(g.append("last", "a"), ":a"))
	return subs
}

// beginFanOut takes the next number of each member, and inserts a message under it without a commit.
func (g *gateway) beginFanOut(members int, id string) *sql.Tx {
	requests, rows := make([]client.Request, members), make([]string, members)
	for i := range requests {
		requests[i] = client.Request{Key: client.Name("conv", g.room(i)), N: 1}
	}
	numbers, err := g.numbers.AllocMany(g.ctx, requests)
	must(g, err)
	for i, n := range numbers {
		rows[i] = fmt.Sprintf("('%s', %d, %[2]d, %d, '%s')", g.room(i), n.First, time.Now().UnixMilli(), id)
	}
	tx, err := g.db.BeginTx(g.ctx, nil)
	must(g, err)
	_, err = tx.Exec("INSERT INTO messages (conversation, seq, last_seq, created_ms, message_id) VALUES " + strings.Join(rows, ", "))
	must(g, err)
	return tx
}

func (d Database) gatewayDelivers(t *testing.T) {
	g := d.startGateway(t, 20*time.Millisecond)
	g.append("room", "a")
	phone, laptop := g.add("room", 0), g.add("room", 1)
	g.expect(phone, "1:a")
	b := g.append("room", "b")
	g.abandon("room", 2)
	c := g.append("room", "c")
	both := fmt.Sprintf("%d:b %d:c", b, c)
	g.expect(phone, both)
	g.expect(laptop, both)

	// It passes abandoned numbers at the end, so that it can fall idle.
	cursor := c
	for _, n := range []int64{1, 32, 33, 10_000} {
		g.abandon("room", n)
		cursor += n
		g.awaitCursor(phone, cursor)
		late := script{cursor - n + 1, cursor - n/2, cursor}
		if got, err := d.newLog(t, g.db, &late, 0).Append(g.ctx, g.room("room"), "late", nil); err == nil {
			t.Fatalf("a late writer stored %+v among %d voided numbers", got, n)
		}
	}
	g.awaitCursor(laptop, cursor)
	g.expectIdle()

	phone.Remove()
	phone.Remove()
	end := g.append("room", "d")
	last := fmt.Sprint(end, ":d")
	g.expect(laptop, last)
	laptop.Remove()
	g.expect(g.add("room", phone.Cursor()), last)
	must(t, g.writer.Purge(g.ctx, g.room("room"), c))
	g.expect(g.add("room", 1), "purged "+last)

	ahead, open := g.add("room", end+1), g.add("quiet", 0)
	if _, err := ahead.Next(g.ctx); !errors.Is(err, msglog.ErrCursorAhead) {
		t.Errorf("a cursor beyond the end: %v", err)
	}
	for name, cursor := range map[string]int64{"": 0, "negative": -1, strings.Repeat("x", 200): 0} {
		if _, err := g.Add(name, cursor); !errors.Is(err, client.ErrInvalidArgument) {
			t.Errorf("adding %q at %d: %v", name, cursor, err)
		}
	}
	g.Close()
	for _, s := range []*msglog.Subscription{phone, open} {
		if _, err := s.Next(g.ctx); !errors.Is(err, msglog.ErrRemoved) {
			t.Errorf("an ended subscription: %v", err)
		}
	}
	if _, err := g.Add("room", 0); err == nil {
		t.Error("a closed gateway accepted a subscription")
	}
}

func (d Database) declaredGaps(t *testing.T) {
	g := d.startGateway(t, 20*time.Millisecond)
	gaps := map[string]int64{"one": 1, "short": 20, "long": 10_000, "late": 10_000}
	subs := map[string]*msglog.Subscription{}
	for name, size := range gaps {
		g.append(name, "a")
		subs[name] = g.add(name, 0)
		g.expect(subs[name], "1:a")
		_, err := g.numbers.Advance(g.ctx, client.Name("conv", g.room(name)), 1+size)
		must(t, err)
	}
	// No report announces this row, and the writer of the number before it has died.
	notify.Pause(g.ctx, time.Second)
	Exec(t, g.db, fmt.Sprintf("INSERT INTO messages (conversation, seq, last_seq, created_ms, message_id) VALUES ('%s', 3, 3, 0, 'late')", g.room("late")))
	g.expect(subs["late"], "3:late")
	for name, s := range subs {
		var rows, want int64 = 0, 1
		if name == "late" {
			want = 3
		}
		must(t, g.db.QueryRow(fmt.Sprintf("SELECT COUNT(*) FROM messages WHERE conversation = '%s'", g.room(name))).Scan(&rows))
		if rows != want || s.Cursor() != want {
			t.Errorf("%s has %d rows and the cursor %d, want %d", name, rows, s.Cursor(), want)
		}
		g.expect(s, fmt.Sprint(g.append(name, "b"), ":b"))
	}
}

func (d Database) gatewayOutlastsFailures(t *testing.T) {
	g := d.startGateway(t, time.Hour)
	s := g.add("room", 0)
	g.counted.failing.Store(true)
	g.append("room", "a")
	testenv.Eventually(t, Timeout, "an error", func() bool { return g.errors.Load() > 0 })
	g.counted.failing.Store(false)
	g.expect(s, "1:a")

	// A refused key fails only its own subscriptions, and can be added again.
	secret := client.Name("conv", g.room("secret"))
	g.cluster.Fail(secret, client.KindUnauthorized)
	refused := g.add("secret", 0)
	if _, err := refused.Next(g.ctx); !errors.Is(err, client.ErrUnauthorized) {
		t.Errorf("a refused key: %v", err)
	}
	g.cluster.Heal(secret)
	allowed := g.add("secret", 0)
	refused.Remove()
	g.append("secret", "a")
	g.expect(allowed, "1:a")

	must(t, g.numbers.Close())
	if _, err := s.Next(g.ctx); !errors.Is(err, client.ErrClosed) {
		t.Errorf("after the SDK client was closed: %v", err)
	}
}

func (d Database) slowDevice(t *testing.T) {
	const messages = 400
	g := d.startGateway(t, time.Hour)
	slow, fast := g.add("room", 0), g.add("room", 0)
	var want, rows []string
	for n := 1; n <= messages; n++ {
		want, rows = append(want, fmt.Sprint(n, ":", n)), append(rows, fmt.Sprintf("('%s', %d, %[2]d, 0, '%[2]d')", g.room("room"), n))
	}
	Exec(t, g.db, "INSERT INTO messages (conversation, seq, last_seq, created_ms, message_id) VALUES "+strings.Join(rows, ", "))
	g.abandon("room", messages)
	g.expect(fast, strings.Join(want, " "))
	if cursor := slow.Cursor(); cursor != 0 {
		t.Errorf("a device that has taken nothing has the cursor %d", cursor)
	}
	page, err := slow.Next(g.ctx)
	if err != nil || len(page.Messages) > 150 {
		t.Fatalf("the gateway kept %d messages for a slow device, %v", len(page.Messages), err)
	}
	g.expect(slow, strings.Join(want[len(page.Messages):], " "))
}

func (d Database) largeMessages(t *testing.T) {
	const rooms, readBytesMax = 3, 4 << 20
	g := d.startGateway(t, time.Hour)
	sizes := []int{5, 900_000, 0, 2000, 900_000}
	bodyOf := func(room, n int) []byte {
		if room == 2 && n == 4 {
			return make([]byte, readBytesMax+1)
		}
		return bytes.Repeat([]byte{byte(200 + 10*room + n)}, sizes[n])
	}
	var followers []msglog.Follower
	for room := range rooms {
		for n := range sizes {
			_, err := g.writer.Append(g.ctx, g.room(room), fmt.Sprint(n), bodyOf(room, n))
			must(t, err)
		}
		followers = append(followers, msglog.Follower{Conversation: g.room(room), Issued: 5, Reported: time.Now()})
	}
	all, err := g.writer.FollowMany(g.ctx, followers)
	must(t, err)
	for room, want := range []int64{5, 5, 1} {
		if p := all[room]; p.Cursor != want || p.Waiting {
			t.Errorf("one read took room %d to %d, want %d; waiting: %t", room, p.Cursor, want, p.Waiting)
		}
	}
	for room, s := range g.join(rooms) {
		for n := 0; n < len(sizes); {
			page, err := s.Next(g.ctx)
			must(t, err)
			for _, m := range page.Messages {
				if m.ID != fmt.Sprint(n) || !bytes.Equal(m.Body, bodyOf(room, n)) {
					t.Fatalf("room %d: got %q with %d bytes as message %d", room, m.ID, len(m.Body), n)
				}
				n++
			}
		}
	}
}

// groupSize is the size of a large group.
func (d Database) groupSize() int {
	if d.Dialect == msglog.PostgreSQL {
		return 2000
	}
	return 500
}

func (d Database) pushTakesFewQueries(t *testing.T) {
	g := d.startGateway(t, time.Hour)
	subs := g.join(d.groupSize())
	g.counted.statements.Store(0)
	must(t, g.beginFanOut(len(subs), "a").Commit())
	for _, s := range subs {
		g.expect(s, "1:a")
	}
	if n := g.counted.statements.Load(); n > 10 {
		t.Errorf("a push to %d inboxes took %d queries", len(subs), n)
	}
	g.expectIdle()
}

// Devices join and leave while writers append, and some of them die.
func (d Database) gatewayUnderChurn(t *testing.T) {
	const rooms, messages = 4, 25
	g := d.startGateway(t, 20*time.Millisecond)
	var running sync.WaitGroup
	defer running.Wait()
	for room := range rooms {
		running.Go(func() {
			rng := testenv.Rand(uint64(room), 1)
			for n := range messages {
				var err error
				if rng.IntN(5) == 0 {
					_, err = g.numbers.Alloc(g.ctx, client.Name("conv", g.room(room)))
				}
				if _, appendErr := g.writer.Append(g.ctx, g.room(room), fmt.Sprint(n), nil); errors.Join(err, appendErr) != nil {
					t.Error(err, appendErr)
				}
			}
		})
		for range 3 {
			running.Go(func() {
				for next, cursor := 0, int64(0); next < messages; {
					s, err := g.Add(g.room(room), cursor)
					if err != nil {
						t.Error(err)
						return
					}
					page, err := s.Next(g.ctx)
					s.Remove()
					if err != nil {
						t.Error(err)
						return
					}
					for _, m := range page.Messages {
						if m.ID != fmt.Sprint(next) {
							t.Errorf("room %d: got %q, want %d", room, m.ID, next)
						}
						next++
					}
					cursor = s.Cursor()
				}
			})
		}
	}
}

func (d Database) followMany(t *testing.T) {
	g := d.startGateway(t, time.Hour)
	g.append("a", "1")
	g.append("a", "2")
	g.abandon("b", 1)
	g.append("b", "2")
	now, long := time.Now(), time.Now().Add(-2*time.Hour)
	followers := []msglog.Follower{
		{Conversation: g.room("a"), Issued: 2, Reported: now}, {Conversation: g.room("a"), Cursor: 1, Issued: 3, Reported: now},
		{Conversation: g.room("a"), Cursor: 3, Issued: 9, Reported: long}, {Conversation: g.room("b"), Issued: 2, Reported: now},
		{Conversation: g.room("c"), Issued: 3, Reported: long}, {Conversation: g.room("a"), Cursor: -1, Issued: 2, Reported: long},
	}
	for _, last := range []string{"[] 0 true <nil>", "[] 3 false <nil>"} {
		all, err := g.writer.FollowMany(g.ctx, followers)
		must(t, err)
		for i, want := range []string{"[1:1 2:2] 2 false <nil>", "[2:2] 2 true <nil>", "[] 3 false " + msglog.ErrCursorAhead.Error(), "[] 0 true <nil>", last, "[] -1 false " + msglog.ErrCursorAhead.Error()} {
			if got := fmt.Sprintf("[%s] %d %t %v", labels(all[i].Page), all[i].Cursor, all[i].Waiting, all[i].Err); got != want {
				t.Errorf("%+v: got %q, want %q", followers[i], got, want)
			}
		}
	}
	if _, err := g.writer.FollowMany(g.ctx, []msglog.Follower{{Conversation: "a", Issued: 1}}); !errors.Is(err, client.ErrInvalidArgument) {
		t.Errorf("without the time of the report: %v", err)
	}
	if d.Dialect == msglog.SQLite {
		return
	}

	// One number is locked among many that are abandoned.
	hung := g.beginFanOut(1, "hung")
	defer func() { _ = hung.Rollback() }()
	followers = nil
	for i := range 200 {
		followers = append(followers, msglog.Follower{Conversation: g.room(i), Issued: 1, Reported: long})
	}
	var all []msglog.Progress
	for range 3 {
		var err error
		all, err = g.writer.FollowMany(g.ctx, followers)
		must(t, err)
	}
	for i, p := range all {
		if p.Waiting != (i == 0) {
			t.Fatalf("member %d: %+v", i, p)
		}
	}
}

// A device that keeps up gets ever larger pages.
func (d Database) busyGateway(t *testing.T) {
	const messages = 5000
	g := d.startGateway(t, time.Hour)
	entries := make([]msglog.Entry, messages)
	for i := range entries {
		entries[i] = msglog.Entry{Conversation: g.room("busy"), ID: fmt.Sprint(i)}
	}
	_, err := g.writer.AppendBatch(g.ctx, entries)
	must(t, err)
	s := g.add("busy", 0)
	for next := 0; next < messages; {
		page, err := s.Next(g.ctx)
		must(t, err)
		for _, m := range page.Messages {
			if m.ID != fmt.Sprint(next) {
				t.Fatalf("got %s, want %d", m.ID, next)
			}
			next++
		}
	}
	if n := g.counted.reads.Load(); n > messages/50/2 {
		t.Errorf("%d messages took %d queries", messages, n)
	}
}

func (d Database) backlogWithoutSeqsvr(t *testing.T) {
	g := d.startGateway(t, time.Hour)
	g.append("room", "a")
	g.append("room", "b")
	key := client.Name("conv", g.room("room"))
	g.cluster.Fail(key, client.KindUnavailable)
	s := g.add("room", 1)
	g.expect(s, "2:b")
	g.cluster.Heal(key)
	g.append("room", "c")
	g.expect(s, "3:c")
}

func (d Database) oneDevice(t *testing.T) {
	g := d.startGateway(t, time.Hour)
	_, err := g.writer.AppendBatch(g.ctx, func() (backlog []msglog.Entry) {
		for i := range 400 {
			backlog = append(backlog, msglog.Entry{Conversation: g.room("long"), ID: fmt.Sprint(i)})
		}
		return backlog
	}())
	must(t, err)
	g.append("short", "a")
	g.append("short", "b")
	device, err := g.Subscribe(map[string]int64{g.room("long"): 0, g.room("short"): 1, g.room("ahead"): 9})
	must(t, err)
	reached, failed := map[string]int64{g.room("short"): 1}, ""
	receive := func(name string, seq int64) {
		t.Helper()
		for reached[g.room(name)] < seq || failed == "" {
			room, page, err := device.Next(g.ctx)
			if failed == "" && errors.Is(err, msglog.ErrCursorAhead) {
				failed = room
				continue
			}
			must(t, err)
			for _, m := range page.Messages {
				if reached[room]++; m.Seq != reached[room] {
					t.Fatalf("%s: got number %d, want %d", room, m.Seq, reached[room])
				}
			}
		}
	}
	receive("long", 400)
	receive("short", 2)
	must(t, errors.Join(device.Add(g.room("short"), 0), device.Add(g.room("new"), 0)))
	device.Remove(g.room("long"))
	for _, name := range []string{"long", "short", "new"} {
		g.append(name, "c")
	}
	receive("short", 3)
	receive("new", 1)
	want := map[string]int64{g.room("short"): 3, g.room("new"): 1}
	if got := device.Cursors(); !maps.Equal(got, want) || failed != g.room("ahead") || reached[g.room("long")] != 400 {
		t.Errorf("the cursors are %v, the device has reached %v, and %q has failed", got, reached, failed)
	}

	// The rooms that the gateway refuses do not fail the others.
	tooLong := strings.Repeat("x", 130)
	mixed, err := g.Subscribe(map[string]int64{tooLong: 0, "negative": -1, g.room("new"): 0})
	must(t, err)
	outcomes := map[string]bool{}
	for range 3 {
		room, _, err := mixed.Next(g.ctx)
		outcomes[room] = errors.Is(err, client.ErrInvalidArgument)
	}
	if !maps.Equal(outcomes, map[string]bool{tooLong: true, "negative": true, g.room("new"): false}) {
		t.Errorf("these rooms were refused: %v", outcomes)
	}

	empty, err := g.Subscribe(nil)
	must(t, err)
	for _, end := range []struct {
		device *msglog.Device
		close  func()
	}{{device, device.Close}, {empty, g.Close}} {
		next := inBackground(func() error {
			_, _, err := end.device.Next(g.ctx)
			return err
		})
		end.close()
		if next, add := next(), end.device.Add("other", 0); !errors.Is(next, msglog.ErrRemoved) || !errors.Is(add, msglog.ErrRemoved) {
			t.Errorf("after the end: got %v and %v", next, add)
		}
	}
}
