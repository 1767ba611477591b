package mongodb

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/servers"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/cluster"
)

const attemptTimeout = time.Second

// The faults that an insert can meet.
const (
	delayed   = iota // It arrives after inserts with higher numbers.
	stalled          // It arrives after its writer has given up, and has tried again.
	failed           // It never arrives.
	replyLost        // It is stored, but its writer sees an error.
	faultKinds
)

// faultyProxy returns an address of the database at which about one insert in ten meets a fault.
func faultyProxy(t *testing.T, database string, counts *[faultKinds]atomic.Int64) string {
	random := testenv.SharedRand(1)
	proxy := servers.ListenProxy(t, "127.0.0.1")
	proxy.Serve(func(conn net.Conn) {
		var losesReply atomic.Bool
		proxy.Forward(conn, database, func(request []byte) ([]byte, bool) {
			if !bytes.Contains(request, []byte("\x02insert\x00")) {
				return request, true
			}
			fault := random.IntN(10 * faultKinds)
			if fault < faultKinds {
				counts[fault].Add(1)
			}
			switch fault {
			case delayed:
				time.Sleep(attemptTimeout / 10)
			case stalled:
				time.Sleep(attemptTimeout * 3 / 2)
			case failed:
				return nil, false
			case replyLost:
				losesReply.Store(true)
			}
			return request, true
		}, func(reply []byte) ([]byte, bool) {
			if losesReply.Load() {
				return nil, false
			}
			return reply, true
		})
	})
	return proxy.Addr()
}

func connect(t *testing.T, settings *options.ClientOptions) *mongo.Client {
	t.Helper()
	db, err := mongo.Connect(settings)
	testenv.Must(t, err)
	t.Cleanup(func() { db.Disconnect(t.Context()) }) // The servers have been killed by then.
	return db
}

// direct connects to one server. The driver does not repeat an insert, so that Append sees each fault.
func direct(addr string) *options.ClientOptions {
	return options.Client().SetHosts([]string{addr}).SetDirect(true).SetRetryWrites(false)
}

// replicaSet starts so many members, and returns their addresses once they have a primary.
func replicaSet(t *testing.T, size int) (addrs []string) {
	var members []bson.M
	for i := range size {
		addrs = append(addrs, servers.MongoDB(t, "--replSet", "chat"))
		members = append(members, bson.M{"_id": i, "host": addrs[i]})
	}
	config := bson.M{"_id": "chat", "members": members, "settings": bson.M{"electionTimeoutMillis": 3000}}
	testenv.Must(t, connect(t, direct(addrs[0])).Database("admin").RunCommand(t.Context(), bson.M{"replSetInitiate": config}).Err())
	testenv.Must(t, connect(t, options.Client().SetHosts(addrs)).Ping(testenv.Within(t, time.Minute), nil))
	return addrs
}

func open(t *testing.T, settings *options.ClientOptions, c *cluster.Cluster) *Inboxes {
	t.Helper()
	numbers, err := client.Dial(testenv.Within(t, time.Minute), c.Addrs())
	testenv.Must(t, err)
	t.Cleanup(func() { numbers.Close() })
	inboxes, err := Open(t.Context(), connect(t, settings).Database("chat"), "inboxes", numbers)
	testenv.Must(t, err)
	return inboxes
}

// send repeats Append until it succeeds, or until ctx ends.
func send(ctx context.Context, t *testing.T, in *Inboxes, uid int64, id string) int64 {
	for {
		attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
		number, err := in.Append(attempt, uid, id, []byte("text of "+id))
		cancel()
		if err == nil {
			return number
		}
		if ctx.Err() != nil {
			t.Errorf("message %s for uid %d: %v", id, uid, err)
			return 0
		}
	}
}

// follow reads an inbox as a device does, until it finds nothing new after the writers have finished.
// Until then, it repeats a read that a failover has interrupted.
func follow(t *testing.T, in *Inboxes, uid int64, written *atomic.Bool) (seen []Message) {
	for cursor := int64(0); ; time.Sleep(5 * time.Millisecond) {
		complete := written.Load()
		page, err := in.Read(t.Context(), uid, cursor, 7)
		if err != nil && complete {
			t.Error(err)
		}
		if complete && len(page) == 0 {
			return seen
		}
		for _, m := range page {
			seen, cursor = append(seen, m), m.Seq
		}
	}
}

// checkSeen compares the devices' inboxes with the acknowledged numbers, and returns the longest step between two messages.
func checkSeen(t *testing.T, seen [][]Message, acknowledged *sync.Map) (longestStep int64) {
	for _, inbox := range seen {
		var previous int64
		for _, m := range inbox {
			if number, _ := acknowledged.LoadAndDelete(m.ID); number != m.Seq || m.Prev != previous || m.Seq <= previous || string(m.Body) != "text of "+m.ID {
				t.Errorf("a device got %+v after number %d; its writer got %v", m, previous, number)
			}
			longestStep, previous = max(longestStep, m.Seq-previous), m.Seq
		}
	}
	for id, number := range acknowledged.Range {
		t.Errorf("no device got message %s, which has number %d", id, number)
	}
	return longestStep
}

func TestNoDeviceMissesOrRepeatsAMessageUnderFaults(t *testing.T) {
	const writers, messagesEach = 8, 60
	database := replicaSet(t, 1)[0]
	c := cluster.StartFor(t, cluster.Options{Stores: 1, Allocs: 2})
	var faults [faultKinds]atomic.Int64
	writing, reading := open(t, direct(faultyProxy(t, database, &faults)), c), open(t, direct(database), c)
	uids := []int64{1, 100_001, 7_000_001}
	ctx := testenv.Within(t, 5*time.Minute)

	var written atomic.Bool
	var devices sync.WaitGroup
	seen := make([][]Message, len(uids))
	for i, uid := range uids {
		devices.Go(func() { seen[i] = follow(t, reading, uid, &written) })
	}
	owner, err := reading.numbers.Route(ctx, client.UID(uint64(uids[0])))
	testenv.Must(t, err)

	var acknowledged sync.Map // the number of each message, by its ID
	var senders sync.WaitGroup
	for w := range writers {
		senders.Go(func() {
			for i := range messagesEach {
				if w == 0 && i == messagesEach/2 {
					c.Alloc(slices.Index(c.Addrs(), owner.Addr)).Kill()
				}
				id := fmt.Sprint("m", w, "-", i)
				acknowledged.Store(id, send(ctx, t, writing, uids[i%len(uids)], id))
			}
		})
	}
	senders.Wait()
	// The lost AllocSvr had this request ID, so the retry gets another number.
	if first, _ := acknowledged.Load("m0-0"); send(ctx, t, writing, uids[0], "m0-0") != first {
		t.Errorf("a late retry does not return the message's number, %d", first)
	}
	written.Store(true)
	devices.Wait()

	if longestStep := checkSeen(t, seen, &acknowledged); longestStep < 1000 {
		t.Errorf("the lost AllocSvr left no gap: the longest step is %d", longestStep)
	}
	for fault := range faults {
		if faults[fault].Load() == 0 {
			t.Errorf("no insert met fault %d", fault)
		}
	}
}

func TestFailoverLosesNoMessageThatAWriterOrADeviceHasSeen(t *testing.T) {
	const writers, messagesEach, uid = 4, 40, 1
	in := open(t, options.Client().SetHosts(replicaSet(t, 3)), cluster.StartFor(t, cluster.Options{Stores: 1, Allocs: 1}))
	ctx := testenv.Within(t, 5*time.Minute)
	var status struct {
		PID int `bson:"pid"`
	}
	testenv.Must(t, in.messages.Database().RunCommand(ctx, bson.M{"serverStatus": 1}).Decode(&status))
	primary, err := os.FindProcess(status.PID)
	testenv.Must(t, err)

	var written atomic.Bool
	var device, senders sync.WaitGroup
	var seen []Message
	var acknowledged sync.Map
	device.Go(func() { seen = follow(t, in, uid, &written) })
	for w := range writers {
		senders.Go(func() {
			for i := range messagesEach {
				if w == 0 && i == messagesEach/4 {
					if err := primary.Kill(); err != nil {
						t.Error(err)
					}
				}
				id := fmt.Sprint("m", w, "-", i)
				acknowledged.Store(id, send(ctx, t, in, uid, id))
			}
		})
	}
	senders.Wait()
	written.Store(true)
	device.Wait()
	if stored := follow(t, in, uid, &written); len(stored) != len(seen) {
		t.Errorf("the new primary has %d messages, and the device %d", len(stored), len(seen))
	}
	checkSeen(t, [][]Message{seen}, &acknowledged)
}

func TestServerWithoutAReplicaSetIsRefused(t *testing.T) {
	_, err := Open(t.Context(), connect(t, direct(servers.MongoDB(t))).Database("chat"), "inboxes", nil)
	if !strings.Contains(fmt.Sprint(err), "replica set") {
		t.Errorf("got %v", err)
	}
}

func TestAppendEndsWithTheCauseAndHidesNothing(t *testing.T) {
	in := open(t, direct(replicaSet(t, 1)[0]), cluster.StartFor(t, cluster.Options{Stores: 1, Allocs: 1}))
	ctx := testenv.Within(t, time.Minute)
	must := func(_ any, err error) {
		t.Helper()
		testenv.Must(t, err)
	}
	t.Run("writers that compete get no error", func(t *testing.T) {
		var writers sync.WaitGroup
		for w := range 40 {
			writers.Go(func() {
				if _, err := in.Append(ctx, 9, fmt.Sprint("rival", w), nil); err != nil {
					t.Error(err)
				}
			})
		}
		writers.Wait()
	})

	must(in.Append(ctx, 1, "a", []byte("from Alice")))
	if _, err := in.Append(ctx, 1, "a", []byte("from Bob")); !errors.Is(err, ErrConflict) {
		t.Errorf("another body with a used ID: got %v", err)
	}
	must(in.messages.UpdateOne(ctx, bson.M{"uid": 1}, bson.M{"$unset": bson.M{"body": ""}}))
	if number, err := in.Append(ctx, 1, "a", []byte("from Alice")); number != 1 || err != nil {
		t.Errorf("a retracted message's retry: got %d, %v", number, err)
	}

	must(in.Append(ctx, 11, "empty", nil))
	if _, err := in.Append(ctx, 11, "empty", []byte("from Bob")); !errors.Is(err, ErrConflict) {
		t.Errorf("a text with the ID of a message without a body: got %v", err)
	}

	// A restore takes message 2, which a device has read.
	must(in.Append(ctx, 1, "lost", nil))
	must(in.messages.DeleteOne(ctx, bson.M{"id": "lost"}))
	must(in.Append(ctx, 1, "new", nil))
	if page, err := in.Read(ctx, 1, 2, 10); err != nil || len(page) != 1 {
		t.Errorf("after a restore: got %+v, %v", page, err)
	}

	must(in.messages.InsertOne(ctx, Message{UID: 2, Seq: 38_000_000, ID: "copied"}))
	if _, err := in.Append(ctx, 2, "b", nil); !strings.Contains(fmt.Sprint(err), "advance the counter") {
		t.Errorf("a counter behind the inbox: got %v", err)
	}
	must(in.messages.Indexes().CreateOne(ctx, mongo.IndexModel{Keys: bson.M{"id": 1}, Options: options.Index().SetUnique(true)}))
	if _, err := in.Append(ctx, 3, "a", nil); !mongo.IsDuplicateKeyError(err) {
		t.Errorf("another unique index: got %v", err)
	}
}
