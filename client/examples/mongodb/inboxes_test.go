package mongodb

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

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

func open(t *testing.T, database string, c *cluster.Cluster) *Inboxes {
	t.Helper()
	numbers, err := client.Dial(testenv.Within(t, time.Minute), c.Addrs())
	testenv.Must(t, err)
	t.Cleanup(func() { numbers.Close() })
	db, err := mongo.Connect(options.Client().SetHosts([]string{database}).SetDirect(true))
	testenv.Must(t, err)
	t.Cleanup(func() { db.Disconnect(context.Background()) })
	inboxes, err := Open(t.Context(), db.Database("chat"), "inboxes", numbers)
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
func follow(t *testing.T, in *Inboxes, uid int64, written *atomic.Bool) (seen []Message) {
	for cursor := int64(0); ; time.Sleep(5 * time.Millisecond) {
		complete := written.Load()
		page, err := in.Read(t.Context(), uid, cursor, 7)
		if err != nil {
			t.Error(err)
		}
		if err != nil || complete && len(page) == 0 {
			return seen
		}
		for _, m := range page {
			seen, cursor = append(seen, m), m.Seq
		}
	}
}

func TestNoDeviceMissesOrRepeatsAMessageUnderFaults(t *testing.T) {
	const writers, messagesEach = 8, 60
	database := servers.MongoDB(t)
	c := cluster.StartFor(t, cluster.Options{Stores: 1, Allocs: 2})
	var faults [faultKinds]atomic.Int64
	writing, reading := open(t, faultyProxy(t, database, &faults), c), open(t, database, c)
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

	var longestStep int64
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
	if longestStep < 1000 {
		t.Errorf("the lost AllocSvr left no gap: the longest step is %d", longestStep)
	}
	for fault := range faults {
		if faults[fault].Load() == 0 {
			t.Errorf("no insert met fault %d", fault)
		}
	}
}
