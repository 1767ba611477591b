package databases

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/clienttest"
	"github.com/seqsvr/seqsvr/client/msglog"
	"github.com/seqsvr/seqsvr/client/msglog/databases/changes"
	"github.com/seqsvr/seqsvr/client/msglog/internal/logtest"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// idPrefix and the step's number make a row's ID. No ID that a device chooses may block an erasure.
const idPrefix = "erasure-"

var (
	teamUsers = []string{"ann", "bo", "cy"}
	teamRooms = []string{"lobby", "private"}
)

// team plays a random history on the recipe, and keeps a model of what its devices must show.
type team struct {
	*testing.T
	ctx     context.Context
	numbers *client.Client
	server  *changes.Server
	gateway *msglog.Gateway
	db      *sql.DB
	table   string
	// backup is the model at the time of the table's copy, or nil.
	backup *model

	mu sync.Mutex // guards leftAt and the phones' accounts
	model
}

// model is what the table says. Its maps of users and rooms have the user first.
type model struct {
	// messages has each room's messages in order. A deleted one has no text.
	messages map[string][]*modelMessage
	// leftAt has the step since which a user is out of a room. It is set after Leave, and deleted before Join.
	leftAt map[[2]string]int
	// earlier counts the messages before a user's latest join, and purged those that a room has lost to purges.
	earlier map[[2]string]int
	purged  map[string]int
}

func (m *model) clone() *model {
	c := &model{map[string][]*modelMessage{}, maps.Clone(m.leftAt), maps.Clone(m.earlier), maps.Clone(m.purged)}
	for room, messages := range m.messages {
		for _, message := range messages {
			c.messages[room] = append(c.messages[room], new(*message))
		}
	}
	return c
}

type modelMessage struct {
	seq          int64
	sender, text string
	// unreachable is set if the message was purged before its sender was erased.
	unreachable bool
}

// phone is a device. disconnect is nil while it is offline.
type phone struct {
	*changes.Account
	disconnect func()
}

func TestEveryDeviceShowsWhatANewOneWouldAndNothingAfterLeaving(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, d database) {
		for history := range uint64(4) {
			t.Run(fmt.Sprint(history), func(t *testing.T) { startTeam(t, d, fmt.Sprint("team", history)).play(testenv.Rand(*seed, history)) })
		}
	})
}

func startTeam(t *testing.T, d database, table string) *team {
	m := &team{T: t, ctx: testenv.Within(t, testTimeout), db: d.Open(t), table: table}
	m.model = model{map[string][]*modelMessage{}, map[[2]string]int{}, map[[2]string]int{}, map[string]int{}}
	m.numbers = clienttest.Start(t, 1).Client(t, client.WithBudget(testTimeout))
	m.db.SetMaxOpenConns(8)
	var err error
	m.server, err = changes.NewServer(m.db, msglog.Config{Dialect: d.Dialect, Numbers: m.numbers, Space: "conv", Table: table, Grace: 300 * time.Millisecond})
	must(t, err)
	must(t, m.server.Migrate(m.ctx))
	m.startGateway()
	t.Cleanup(func() { m.gateway.Close() })
	for _, user := range teamUsers {
		for _, room := range teamRooms {
			m.leftAt[[2]string{user, room}] = 0
		}
	}
	return m
}

func (m *team) startGateway() {
	var err error
	m.gateway, err = m.server.NewGateway(m.ctx, m.numbers, nil)
	must(m, err)
}

// backUpOrRestore copies the table, or puts the last copy back. The servers are stopped for that, but seqsvr runs on.
func (m *team) backUpOrRestore(phones []*phone) {
	for _, p := range phones {
		if p.disconnect != nil && m.backup != nil {
			p.disconnect()
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	copied := m.table + "_copy"
	if m.backup == nil {
		logtest.Exec(m, m.db, "CREATE TABLE "+copied+" AS SELECT * FROM "+m.table)
		m.backup = m.clone()
		return
	}
	m.gateway.Close()
	logtest.Exec(m, m.db, "DELETE FROM "+m.table, "INSERT INTO "+m.table+" SELECT * FROM "+copied, "DROP TABLE "+copied)
	for room, purged := range m.purged { // The manual says to repeat the purges.
		if n := min(purged, len(m.backup.messages[room])); n > 0 {
			must(m, m.server.Purge(m.ctx, room, m.backup.messages[room][n-1].seq))
			m.backup.purged[room] = n
		}
	}
	m.model, m.backup = *m.backup, nil
	m.startGateway()
}

func (m *team) play(random *rand.Rand) {
	var phones []*phone
	for _, user := range teamUsers {
		must(m, m.server.Join(m.ctx, user, "unusable", strings.Repeat("x", 130)))
		phones = append(phones, m.newPhone(user), m.newPhone(user))
	}
	for step := 1; step <= 150; step++ {
		switch p, choice := phones[random.IntN(len(phones))], random.IntN(30); {
		case choice == 0:
			m.backUpOrRestore(phones)
		case choice < 8 && p.disconnect == nil:
			m.connect(p)
		case choice < 8:
			p.disconnect()
		default:
			m.act(step, random)
		}
	}
	for _, user := range teamUsers {
		phones = append(phones, m.newPhone(user))
	}
	for _, p := range phones {
		if p.disconnect == nil {
			m.connect(p)
		}
	}
	// A device may pass the final state while it catches up, so it must first reach the end of every conversation.
	for _, p := range phones {
		last := m.finalRows(p.User)
		testenv.EventuallySucceeds(m, testTimeout/4, func() error { return m.check(p, last) })
	}
}

func (m *team) act(step int, random *rand.Rand) {
	user, room, id := teamUsers[random.IntN(len(teamUsers))], teamRooms[random.IntN(len(teamRooms))], fmt.Sprint(idPrefix, step)
	target := &modelMessage{}
	if all := m.messages[room][m.purged[room]:]; len(all) > 0 {
		target = all[random.IntN(len(all))]
	}
	switch action := random.IntN(21); {
	case action == 20 && target.seq > 0:
		must(m, m.server.Purge(m.ctx, room, target.seq))
		m.purged[room] = 1 + slices.Index(m.messages[room], target)
	case action < 4:
		m.mu.Lock()
		delete(m.leftAt, [2]string{user, room})
		m.mu.Unlock()
		must(m, m.server.Join(m.ctx, user, id, room))
		m.earlier[[2]string{user, room}] = len(m.messages[room])
	case action < 7:
		if random.IntN(2) == 0 { // A writer of the feed dies, so that the feed lags behind the room.
			_, err := m.numbers.Alloc(m.ctx, client.Name("conv", changes.Feed(user)))
			must(m, err)
		}
		must(m, m.server.Leave(m.ctx, user, id, room))
		m.mu.Lock()
		if _, out := m.leftAt[[2]string{user, room}]; !out {
			m.leftAt[[2]string{user, room}] = step
		}
		m.mu.Unlock()
	case action < 8:
		must(m, m.server.Erase(m.ctx, room, user))
		for i, message := range m.messages[room] {
			if message.sender == user && i >= m.purged[room] {
				message.text = ""
			} else if message.sender == user && message.text != "" {
				message.unreachable = true
			}
		}
	case action < 11 && target.text != "":
		must(m, m.server.Edit(m.ctx, room, id, target.sender, target.seq, id))
		target.text = id
	case action < 12 && target.text != "":
		must(m, m.server.Delete(m.ctx, room, id, target.sender, target.seq))
		target.text = ""
	default:
		seq, err := m.server.Send(m.ctx, room, id, user, id)
		must(m, err)
		m.messages[room] = append(m.messages[room], &modelMessage{seq: seq, sender: user, text: id})
	}
}

func (m *team) newPhone(user string) *phone {
	p := &phone{Account: changes.NewAccount(user)}
	m.connect(p)
	m.Cleanup(func() {
		if p.disconnect != nil {
			p.disconnect()
		}
	})
	return p
}

func (m *team) connect(p *phone) {
	ctx, cancel := context.WithCancel(m.ctx)
	var pushing sync.WaitGroup
	p.disconnect = func() {
		cancel()
		pushing.Wait()
		p.disconnect = nil
	}
	cursors := maps.Clone(p.Cursors)
	pushing.Go(func() {
		err := m.server.Push(ctx, m.gateway, p.User, cursors, func(room string, page msglog.Page) error {
			m.mu.Lock()
			defer m.mu.Unlock()
			leftAt, out := m.leftAt[[2]string{p.User, room}]
			for _, row := range page.Messages {
				if step, _ := strconv.Atoi(strings.TrimPrefix(row.ID, idPrefix)); out && step > leftAt {
					m.Errorf("%s left %s in step %d, and got the row of step %d", p.User, room, leftAt, step)
				}
			}
			p.Receive(room, page)
			return nil
		})
		if ctx.Err() == nil {
			m.Errorf("the connection of %s has ended: %v", p.User, err)
		}
	})
}

// finalRows returns the number of the last row in a user's feed, and in each room that the user is in.
func (m *team) finalRows(user string) map[string]int64 {
	last := map[string]int64{}
	for _, name := range append([]string{changes.Feed(user)}, teamRooms...) {
		if _, out := m.leftAt[[2]string{user, name}]; !out {
			page, err := m.server.Read(m.ctx, name, 0, msglog.MaxLimit)
			for ; err == nil && len(page.Messages) > 0; page, err = m.server.Read(m.ctx, name, page.Cursor, msglog.MaxLimit) {
				last[name] = page.Messages[len(page.Messages)-1].Seq
			}
			must(m, err)
		}
	}
	return last
}

func (m *team) check(p *phone, last map[string]int64) (err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for name, seq := range last {
		// A device gets no row from before its user has joined.
		anyFollows := name == changes.Feed(p.User) || len(m.messages[name]) > max(m.earlier[[2]string{p.User, name}], m.purged[name])
		if anyFollows && p.Cursors[name] != seq {
			return fmt.Errorf("a device of %s is at %d of %d in %s", p.User, p.Cursors[name], seq, name)
		}
	}
	for _, room := range teamRooms {
		device, listed := p.Rooms[room]
		got := device.Screen()
		var want []changes.Shown
		_, out := m.leftAt[[2]string{p.User, room}]
		for i, message := range m.messages[room] {
			if message.unreachable {
				got = slices.DeleteFunc(got, func(s changes.Shown) bool { return s.Seq == message.seq })
			}
			// A device may keep a purged message, but only with its last text.
			kept := slices.ContainsFunc(got, func(s changes.Shown) bool { return s.Seq == message.seq })
			if message.text != "" && !out && i >= m.earlier[[2]string{p.User, room}] && (i >= m.purged[room] || kept) {
				want = append(want, changes.Shown{Seq: message.seq, Text: message.text})
			}
		}
		if fmt.Sprint(got) != fmt.Sprint(want) || listed == out {
			err = errors.Join(err, fmt.Errorf("a device of %s shows %v in %s, want %v; it lists the room: %t", p.User, got, room, want, listed))
		}
	}
	return err
}

// The random histories rarely have a device that is connected, but so slow that a purge overtakes it.
func TestDeviceForgetsARoomWhoseChangesWerePurged(t *testing.T) {
	a := changes.NewAccount("ann")
	a.Receive("lobby", msglog.Page{Messages: []msglog.Message{{Seq: 1, Body: []byte("deleted by row 2")}}, Cursor: 1})
	a.Receive("lobby", msglog.Page{Purged: true, Cursor: 2})
	if screen := a.Rooms["lobby"].Screen(); len(screen) > 0 || a.Cursors["lobby"] != 0 {
		t.Errorf("the device shows %v, and has the cursors %v", screen, a.Cursors)
	}
}

// queryCounter counts the queries whose text contains "kind IN", which only that of the membership does.
type queryCounter struct{ atomic.Int64 }

func (c *queryCounter) TraceQueryStart(ctx context.Context, _ *pgx.Conn, query pgx.TraceQueryStartData) context.Context {
	if strings.Contains(query.SQL, "kind IN") {
		c.Add(1)
	}
	return ctx
}

func (*queryCounter) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData) {}

func TestViewersOfABusyRoomCostNoMembershipQuery(t *testing.T) {
	const viewers, room = 200, "lobby"
	d, counted := startPostgreSQL(t), &queryCounter{}
	config, err := pgx.ParseConfig(d.Source)
	must(t, err)
	config.Tracer = counted
	d.Source = stdlib.RegisterConnConfig(config)
	m := startTeam(t, d, "busy")
	send := func(text string) {
		_, err := m.server.Send(m.ctx, room, text, "host", text)
		must(t, err)
	}
	send("history")
	var phones []*phone
	for i := range viewers {
		must(t, m.server.Join(m.ctx, fmt.Sprint(i), "join", room))
		phones = append(phones, m.newPhone(fmt.Sprint(i)))
	}
	show := func(messages int) {
		testenv.Eventually(t, testTimeout/2, fmt.Sprint("all viewers to show ", messages, " messages"), func() bool {
			m.mu.Lock()
			defer m.mu.Unlock()
			return !slices.ContainsFunc(phones, func(p *phone) bool { return len(p.Rooms[room].Screen()) != messages })
		})
	}
	send("welcome")
	show(1)
	if n := counted.Swap(0); n != viewers {
		t.Errorf("the joins took %d membership queries", n)
	}
	must(t, m.server.Leave(m.ctx, "offline", "leave", room))
	for i := range 10 {
		send(fmt.Sprint("message ", i))
	}
	show(11)
	if n := counted.Load(); n > 0 {
		t.Errorf("ten messages took %d membership queries", n)
	}
}
