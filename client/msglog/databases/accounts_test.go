package databases

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/clienttest"
	"github.com/seqsvr/seqsvr/client/msglog"
	"github.com/seqsvr/seqsvr/client/msglog/databases/changes"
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
	// messages has each room's messages in order. A deleted one has no text.
	messages map[string][]*modelMessage

	mu sync.Mutex // guards leftAt and the phones' accounts
	// leftAt has the step since which a user is out of a room. It is set after Leave, and deleted before Join.
	leftAt map[[2]string]int
}

type modelMessage struct {
	seq          int64
	sender, text string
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
	m := &team{T: t, ctx: testenv.Within(t, testTimeout), messages: map[string][]*modelMessage{}, leftAt: map[[2]string]int{}}
	m.numbers = clienttest.Start(t, 1).Client(t, client.WithBudget(testTimeout))
	db := d.Open(t)
	db.SetMaxOpenConns(8)
	var err error
	m.server, err = changes.NewServer(db, msglog.Config{Dialect: d.Dialect, Numbers: m.numbers, Space: "conv", Table: table, Grace: 300 * time.Millisecond})
	must(t, err)
	must(t, m.server.Migrate(m.ctx))
	m.gateway, err = m.server.NewGateway(m.ctx, m.numbers, nil)
	must(t, err)
	t.Cleanup(m.gateway.Close)
	for _, user := range teamUsers {
		for _, room := range teamRooms {
			m.leftAt[[2]string{user, room}] = 0
		}
	}
	return m
}

func (m *team) play(random *rand.Rand) {
	var phones []*phone
	for _, user := range teamUsers {
		must(m, m.server.Join(m.ctx, user, "unusable", strings.Repeat("x", 130)))
		phones = append(phones, m.newPhone(user), m.newPhone(user))
	}
	for step := 1; step <= 150; step++ {
		if random.IntN(5) == 0 {
			m.toggle(phones[random.IntN(len(phones))], random)
		} else {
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
	if all := m.messages[room]; len(all) > 0 {
		target = all[random.IntN(len(all))]
	}
	switch action := random.IntN(20); {
	case action < 4:
		m.mu.Lock()
		delete(m.leftAt, [2]string{user, room})
		m.mu.Unlock()
		must(m, m.server.Join(m.ctx, user, id, room))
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
		for _, message := range m.messages[room] {
			if message.sender == user {
				message.text = ""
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
		m.messages[room] = append(m.messages[room], &modelMessage{seq, user, id})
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

// toggle connects or disconnects a phone. Sometimes it has rows that a restore has taken from the server.
func (m *team) toggle(p *phone, random *rand.Rand) {
	if p.disconnect != nil {
		p.disconnect()
		return
	}
	names := append([]string{changes.Feed(p.User)}, teamRooms...)
	if i := random.IntN(3 * len(names)); i < len(names) && p.Cursors[names[i]] > 0 {
		const lost = 1_000_000
		row := msglog.Message{Seq: lost, Body: []byte("lost"), Columns: map[string]string{"kind": "joined"}}
		p.Receive(names[i], msglog.Page{Messages: []msglog.Message{row}, Cursor: lost})
	}
	m.connect(p)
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
		if p.Cursors[name] < seq {
			return fmt.Errorf("a device of %s is at %d of %d in %s", p.User, p.Cursors[name], seq, name)
		}
	}
	for _, room := range append([]string{"lost"}, teamRooms...) {
		var want []changes.Shown
		_, out := m.leftAt[[2]string{p.User, room}]
		for _, message := range m.messages[room] {
			if message.text != "" && !out {
				want = append(want, changes.Shown{Seq: message.seq, Text: message.text})
			}
		}
		device, listed := p.Rooms[room]
		if got := device.Screen(); fmt.Sprint(got) != fmt.Sprint(want) || listed != (!out && room != "lost") {
			err = errors.Join(err, fmt.Errorf("a device of %s shows %v in %s, want %v; it lists the room: %t", p.User, got, room, want, listed))
		}
	}
	return err
}
