package databases

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/clienttest"
	"github.com/seqsvr/seqsvr/client/msglog"
	"github.com/seqsvr/seqsvr/client/msglog/databases/changes"
	"github.com/seqsvr/seqsvr/client/msglog/internal/logtest"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

const changedRoom = "room"

func startChanges(t *testing.T, d database) (context.Context, *changes.Server) {
	return startChangesWith(t, d, clienttest.Start(t, 1).Client(t, client.WithBudget(testTimeout)))
}

func startChangesWith(t *testing.T, d database, numbers *client.Client) (context.Context, *changes.Server) {
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	server, err := changes.NewServer(d.Open(t), msglog.Config{Dialect: d.Dialect, Numbers: numbers, Space: "conv", Table: "messages", ShareTransactions: true})
	must(t, err)
	// Two servers deploy at the same moment, and one deploys again.
	other := make(chan error)
	go func() { other <- server.Migrate(ctx) }()
	must(t, errors.Join(server.Migrate(ctx), <-other, server.Migrate(ctx)))
	return ctx, server
}

// syncing is a device with its cursor.
type syncing struct {
	changes.Device
	cursor int64
}

func (s *syncing) catchUp(ctx context.Context, server *changes.Server) error {
	for {
		page, err := server.Read(ctx, changedRoom, s.cursor, 20)
		if err != nil || len(page.Messages) == 0 {
			return err
		}
		s.Apply(page.Messages...)
		s.cursor = page.Cursor
	}
}

// openRoom loads a new device from the newest page backwards.
func openRoom(ctx context.Context, server *changes.Server) (*syncing, error) {
	page, err := server.Tail(ctx, changedRoom, 3)
	s := &syncing{changes.Device{}, page.Cursor}
	for err == nil && len(page.Messages) > 0 {
		var reactions []msglog.Message
		if reactions, err = server.Reactions(ctx, changedRoom, page); err == nil {
			s.Apply(append(reactions, page.Messages...)...)
			page, err = server.Before(ctx, changedRoom, page.Messages[0].Seq, 3)
		}
	}
	return s, err
}

func TestChangesAreNotUnreadAndErasureReachesDevices(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, d database) {
		ctx, server := startChanges(t, d)
		for i, sender := range []string{"ann", "ann", "bo"} {
			_, err := server.Send(ctx, changedRoom, fmt.Sprint(i), sender, sender+" says")
			must(t, err)
		}
		must(t, server.Edit(ctx, changedRoom, "e", "ann", 1, "ann means"))
		must(t, server.Delete(ctx, changedRoom, "d", "ann", 2))
		_, err := server.React(ctx, changedRoom, "r", "ann", 3, "ann likes")
		must(t, err)
		for sender, target := range map[string]int64{"ann": 2, "bo": 1} {
			if err := server.Edit(ctx, changedRoom, "refused"+sender, sender, target, "x"); !errors.Is(err, changes.ErrGone) {
				t.Errorf("%s edits %d: got %v", sender, target, err)
			}
		}
		// The ID of the change is that of a message, or its target is an edit or a reaction.
		if err := server.Delete(ctx, changedRoom, "0", "ann", 1); !errors.Is(err, msglog.ErrConflict) {
			t.Errorf("a deletion with a message's ID: got %v", err)
		}
		for _, err := range []error{server.Delete(ctx, changedRoom, "x", "ann", 4), server.Edit(ctx, changedRoom, "y", "ann", 6, "y")} {
			if !errors.Is(err, changes.ErrGone) {
				t.Errorf("a change of a change: got %v", err)
			}
		}
		must(t, server.Edit(ctx, changedRoom, "e", "ann", 1, "ann means"))
		must(t, server.Delete(ctx, changedRoom, "d", "ann", 2))
		unread, err := server.Unread(ctx, map[string]int64{changedRoom: 0})
		must(t, err)
		latest, err := server.Latest(ctx, []string{changedRoom})
		if err != nil || unread[changedRoom] != 2 || latest[changedRoom].Seq != 3 {
			t.Errorf("got %v and %+v, %v", unread, latest, err)
		}
		device, err := openRoom(ctx, server)
		if got := fmt.Sprint(device.Screen()); err != nil || got != "[{1 ann means []} {3 bo says [ann likes]}]" {
			t.Fatalf("the device shows %s, %v", got, err)
		}

		for range 2 {
			must(t, server.Erase(ctx, changedRoom, "ann"))
		}
		if seq, err := server.Send(ctx, changedRoom, "0", "ann", "ann says"); seq != 1 || err != nil {
			t.Errorf("the redelivery of an erased message got %d, %v", seq, err)
		}
		must(t, device.catchUp(ctx, server))
		var traces int
		must(t, d.Open(t).QueryRow("SELECT COUNT(*) FROM messages WHERE (sender IS NOT NULL OR body IS NOT NULL) AND seq <> 3").Scan(&traces))
		if got := fmt.Sprint(device.Screen()); got != "[{3 bo says []}]" || traces > 0 {
			t.Errorf("the device shows %s, and %d rows have traces", got, traces)
		}
	})
}

// Four of a user's devices change the same messages. One device follows, others open the room meanwhile and then go offline.
func TestDevicesConvergeUnderConcurrentChanges(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, d database) {
		const messages = 10
		ctx, server := startChanges(t, d)
		for i := range messages {
			_, err := server.Send(ctx, changedRoom, fmt.Sprint(i), "ann", "first")
			must(t, err)
		}
		var writers sync.WaitGroup
		var finished atomic.Int64
		for w := range uint64(4) {
			writers.Go(func() {
				defer finished.Add(1)
				random := testenv.Rand(*seed, w)
				for n := range 25 {
					id, target := fmt.Sprint(w, "/", n), 1+random.Int64N(messages)
					var err error
					switch kind := random.IntN(20); {
					case kind == 0:
						err = server.Delete(ctx, changedRoom, id, "ann", target)
					case kind < 6:
						_, err = server.React(ctx, changedRoom, id, "bo", target, id)
					default:
						err = server.Edit(ctx, changedRoom, id, "ann", target, id)
					}
					if err != nil && !errors.Is(err, changes.ErrGone) {
						t.Error(err)
					}
				}
			})
		}
		defer writers.Wait()
		devices := []*syncing{{Device: changes.Device{}}, {Device: changes.Device{}}}
		for ; finished.Load() < 4; time.Sleep(10 * time.Millisecond) {
			must(t, devices[0].catchUp(ctx, server))
			device, err := openRoom(ctx, server)
			must(t, err)
			devices = append(devices, device)
		}
		fresh, err := openRoom(ctx, server)
		must(t, err)
		for i, device := range devices {
			must(t, device.catchUp(ctx, server))
			if got, want := device.Screen(), fresh.Screen(); len(want) == 0 || !reflect.DeepEqual(got, want) {
				t.Fatalf("device %d shows %v, and a new one %v", i, got, want)
			}
		}
	})
}

func TestOnlyTheSenderEditsAndNoEarlierTextRemains(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, d database) {
		ctx, server := startChanges(t, d)
		send := func(id, sender, text string) error {
			_, err := server.Send(ctx, changedRoom, id, sender, text)
			return err
		}
		must(t, errors.Join(send("a", "jose", "old text"), send("b", "jose", "kept")))
		for _, other := range []string{"José", "JOSE", "jose "} {
			if err := server.Edit(ctx, changedRoom, other, other, 1, "forged"); !errors.Is(err, changes.ErrGone) {
				t.Errorf("%q edits: got %v", other, err)
			}
		}
		long := strings.Repeat("x", 80_000)
		for range 2 { // The second round repeats calls whose texts are gone.
			must(t, server.Edit(ctx, changedRoom, "e1", "jose", 1, "old edit"))
			must(t, server.Edit(ctx, changedRoom, "e2", "jose", 1, long))
			must(t, send("a", "jose", "old text"))
		}
		for _, err := range []error{send("a", "José", "old text"), send("b", "jose", "other")} {
			if !errors.Is(err, msglog.ErrConflict) {
				t.Errorf("another message with a used ID: got %v", err)
			}
		}
		page, err := server.Read(ctx, changedRoom, 0, msglog.MaxLimit)
		must(t, err)
		for _, m := range page.Messages {
			if strings.Contains(fmt.Sprint(string(m.Body), m.Columns), "old") {
				t.Errorf("row %d has %q", m.Seq, m.Body)
			}
		}
		must(t, server.Edit(ctx, changedRoom, "e3", "jose", 2, ""))
		following := &syncing{Device: changes.Device{}, cursor: page.Cursor}
		following.Apply(page.Messages...)
		must(t, following.catchUp(ctx, server))
		fresh, err := openRoom(ctx, server)
		must(t, err)
		for _, device := range []*syncing{following, fresh} {
			if got := device.Screen(); len(got) != 2 || got[0].Text != long || got[1].Text != "" {
				t.Errorf("a device shows %.80s", fmt.Sprint(got))
			}
		}
	})
}

func TestDeviceLearnsOfNewRoomsAndOwnMessagesAreNotUnread(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, d database) {
		numbers := clienttest.Start(t, 1).Client(t, client.WithBudget(testTimeout))
		ctx, server := startChangesWith(t, d, numbers)
		send := func(room, sender, text string) {
			_, err := server.Send(ctx, room, text, sender, text)
			must(t, err)
		}
		send("private", "bo", "secret")
		if err := server.Join(ctx, "ann", "spy", changes.Feed("bo")); !errors.Is(err, client.ErrInvalidArgument) {
			t.Errorf("joining another user's feed: got %v", err)
		}
		gateway, err := server.NewGateway(ctx, numbers, nil)
		must(t, err)
		pushed, ended := make(chan string, 10), make(chan error)
		go func() {
			ended <- server.Push(ctx, gateway, "ann", map[string]int64{"private": 0}, func(room string, page msglog.Page) error {
				for _, m := range page.Messages {
					pushed <- room + " " + string(m.Body)
				}
				return nil
			})
		}()
		expect := func(want string) {
			t.Helper()
			select {
			case got := <-pushed:
				if got != want {
					t.Fatalf("got %q, want %q", got, want)
				}
			case err := <-ended:
				t.Fatal(err)
			}
		}
		send("lobby", "bo", "early")
		must(t, server.Join(ctx, "ann", "j1", "lobby"))
		expect("feed:ann lobby")
		send("lobby", "ann", "own")
		expect("lobby own")
		must(t, server.Leave(ctx, "ann", "l1", "lobby"))
		expect("feed:ann lobby")
		send("lobby", "bo", "late")
		must(t, server.Join(ctx, "ann", "j2", "other"))
		expect("feed:ann other")
		gateway.Close()
		if err := <-ended; !errors.Is(err, msglog.ErrRemoved) || len(pushed) > 0 {
			t.Errorf("got %v, and %d further messages", err, len(pushed))
		}
		for user, want := range map[string]int{"ann": 2, "bo": 1} {
			if got, err := server.Badge(ctx, "lobby", user, 0); err != nil || got != want {
				t.Errorf("%s has the badge %d, %v; want %d", user, got, err, want)
			}
		}
	})
}

func TestSyncEndsAfterAGapAndSkipsNoLateMessage(t *testing.T) {
	d, numbers := startSQLite(t), clienttest.Start(t, 1).Client(t, client.WithBudget(testTimeout))
	ctx, server := startChangesWith(t, d, numbers)
	places, db := map[string]*changes.Place{"idle": {}, "late": {}, "abandoned": {}}, d.Open(t)
	syncs := func(want string) {
		t.Helper()
		var got []string
		must(t, changes.Sync(ctx, numbers, server.Log, "conv", places, func(room string, page msglog.Page) {
			for _, m := range page.Messages {
				got = append(got, room+"/"+m.ID)
			}
		}))
		if slices.Sort(got); strings.Join(got, " ") != want {
			t.Fatalf("got %q, want %q", got, want)
		}
	}
	syncsWithoutTheTable := func() {
		t.Helper()
		logtest.Exec(t, db, "ALTER TABLE messages RENAME TO away")
		syncs("")
		logtest.Exec(t, db, "ALTER TABLE away RENAME TO messages")
	}
	for _, room := range []string{"idle", "late"} {
		_, err := server.Send(ctx, room, "a", "ann", "text")
		must(t, err)
	}
	syncs("idle/a late/a")
	_, err := numbers.AdvanceMany(ctx, []client.Target{{Key: client.Name("conv", "idle"), To: 10_000}, {Key: client.Name("conv", "late"), To: 10_000}})
	must(t, err)
	_, err = numbers.Alloc(ctx, client.Name("conv", "abandoned"))
	must(t, err)
	syncs("")
	syncsWithoutTheTable()

	logtest.Exec(t, db, "INSERT INTO messages (conversation, seq, last_seq, created_ms, message_id) VALUES ('late', 2, 2, 0, 'b')")
	places["idle"].ReadAgain, places["late"].ReadAgain = time.Now(), time.Now() // The minute is over.
	syncs("late/b")
	syncsWithoutTheTable()
	var rows int
	if must(t, db.QueryRow("SELECT COUNT(*) FROM messages WHERE conversation = 'idle'").Scan(&rows)); rows != 1 {
		t.Errorf("the idle room has %d rows", rows)
	}
	_, err = server.Send(ctx, "idle", "b", "ann", "text")
	must(t, err)
	syncs("idle/b")
}

func TestSyncEndsInARoomThatAlwaysHasAMessageUnderWay(t *testing.T) {
	d, numbers := startSQLite(t), clienttest.Start(t, 1).Client(t, client.WithBudget(testTimeout))
	ctx, server := startChangesWith(t, d, numbers)
	db, key := d.Open(t), client.Name("conv", "busy")
	_, err := numbers.Alloc(ctx, key)
	must(t, err)
	stored := 0
	storeAndTakeNext := func() {
		stored++
		logtest.Exec(t, db, fmt.Sprintf("INSERT INTO messages (conversation, seq, last_seq, created_ms, message_id) VALUES ('busy', %d, %[1]d, 0, 'm%[1]d')", stored))
		_, err := numbers.Alloc(ctx, key)
		must(t, err)
	}
	storeAndTakeNext()
	place := &changes.Place{}
	must(t, changes.Sync(ctx, numbers, server.Log, "conv", map[string]*changes.Place{"busy": place}, func(string, msglog.Page) {
		if stored < 10 {
			storeAndTakeNext()
		}
	}))
	if place.Cursor != 2 {
		t.Errorf("the call began when the counter was 2, and has read up to %d", place.Cursor)
	}
}
