//go:build linux

package conformance

import (
	"context"
	"database/sql"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lib/pq"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/msglog"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

var gatewayInboxes = flag.Int("inboxes", 100_000, "the inboxes of the large gateways, at least 2,000")

const (
	smallGroup, largeGroup = 20, 2000
	// Each second has one message to a large group, and so many to small ones.
	smallPerSecond = 50
	joinsPerSecond = 1000
	steadyFor      = 20 * time.Second
	// catchUpPatience allows for the million voids of the messages after a node loss.
	catchUpPatience = 5 * time.Minute
	// gatewayQuery is a part of the text of the gateway's reads.
	gatewayQuery = "found.*"
)

// inboxOf spreads the users over all nodes.
func inboxOf(user int) string { return strconv.Itoa(1 + user*37) }

// sendToGroup stores a message for the users of a text "FIRST COUNT". The body is the time of the call.
func sendToGroup(ctx context.Context, log *msglog.Log, id, group string) error {
	var first, count int
	if _, err := fmt.Sscan(group, &first, &count); err != nil {
		return err
	}
	inboxes := make([]string, count)
	for i := range inboxes {
		inboxes[i] = inboxOf(first + i)
	}
	_, err := log.AppendMany(ctx, inboxes, id, strconv.AppendInt(nil, time.Now().UnixMicro(), 10))
	return err
}

// TestLargeGateway runs one msglog.Gateway for 100,000 inboxes, behind PgBouncer, while devices come and go.
// It logs its voids and delays. Then writers are killed and a node is lost. Each device must
// get exactly its inbox's messages, and the gateway must fall idle.
func TestLargeGateway(t *testing.T) {
	testenv.Long(t)
	testenv.DependOnSources(t)
	c := startCluster(t, testenv.Binaries(t, "seqsvr", "seqctl"), 3)
	db, port := startChatDatabase(t, "fsync=off")
	g := startLargeGateway(&chat{t: t, cluster: c, numbers: c.goSDK(), db: db, port: port, space: "uid"}, time.Second)
	small, large := g.start("go", "groups"), g.start("go", "groups")
	g.sendToAll(large)
	g.awaitIdle("a message in every inbox")
	_, err := db.Exec("VACUUM ANALYZE messages")
	must(t, err)
	g.measurePushes(large)

	stopChurn := g.churn()
	g.resetDelays()
	g.write(small, steadyFor, func() { g.sendToRandom(large, largeGroup) })
	g.awaitWriter(large)
	g.logDelays("steady")

	killWriter := func() {
		g.awaitWriter(large)
		g.killDuring(large)
		large = g.start("go", "groups")
	}
	g.write(small, 5*time.Second, killWriter)
	g.logDelays("writers are killed")

	g.room = inboxOf(0)
	lost := g.owner("uid")
	g.sendToRandom(large, largeGroup)
	g.destroy(lost)
	began := time.Now()
	g.write(small, 10*time.Second, func() { g.sendToRandom(large, largeGroup) })
	c.start(lost)
	c.awaitReady()
	g.write(small, 3*time.Second, killWriter)
	g.logDelays("a node is lost")
	stopChurn()
	g.sendToAll(large) // A cursor passes a gap only with the next message.
	g.awaitIdle("the faults")
	var gaps, voids int
	must(t, db.QueryRow("SELECT count(*) FILTER (WHERE last_seq > seq), count(*) - count(message_id) FROM messages").Scan(&gaps, &voids))
	t.Logf("idle %v after the node loss, with %d gaps and %d voids; %d joins", time.Since(began).Round(time.Second), gaps, voids, g.joins.Load())
	if gaps == 0 {
		t.Error("the node loss left no gap")
	}
	g.verify()

	// Devices that are up to date come and go without a query.
	g.resetCosts()
	stopChurn = g.churn()
	notify.Pause(t.Context(), 3*time.Second)
	stopChurn()
	if queries, _ := g.queryCost("messages"); queries > 0 {
		t.Errorf("the idle gateway made %d queries", queries)
	}
}

// TestIdleInboxesOutlastTheirNode loses the node of 100,000 online inboxes. They must cost no row, and three reads each.
// Two writers have taken their numbers before the loss. One goes on right after it, and the other once the gateway rests.
func TestIdleInboxesOutlastTheirNode(t *testing.T) {
	testenv.Long(t)
	testenv.DependOnSources(t)
	c := startCluster(t, testenv.Binaries(t, "seqsvr", "seqctl"), 1)
	db, port := startChatDatabase(t, "fsync=off")
	const grace = 15 * time.Second // The gateway must not void the writers' numbers before the loss.
	g := startLargeGateway(&chat{t: t, cluster: c, numbers: c.goSDK(), db: db, port: port, space: "uid"}, grace)
	g.sendToAll(g.start("go", "groups"))
	stall := func(user int) (resumeAndAwait func()) {
		g.room = inboxOf(user)
		w := g.start("go", "send")
		g.send(w)
		g.awaitWriter(w)
		resume, id := g.stall(w), fmt.Sprint("m", g.messages)
		return func() {
			resume()
			testenv.Eventually(t, catchUpPatience, "the stalled message "+id, func() bool { return slices.Contains(g.devices[user].messages(), id) })
		}
	}
	g.awaitIdle("a message in every inbox")
	_, err := db.Exec("VACUUM ANALYZE messages")
	must(t, err)
	idleRows := func() (rows int) {
		must(t, db.QueryRow("SELECT count(*) FROM messages WHERE conversation NOT IN ($1, $2)", inboxOf(0), inboxOf(1)).Scan(&rows))
		return rows
	}
	before := idleRows()
	brief, long := stall(0), stall(1)
	g.resetCosts()
	g.destroy(c.nodes[0])
	c.start(c.nodes[0])
	c.awaitReady()
	brief()

	// Each read of an idle inbox returns its last row, and so does each check before a void.
	reads := func() (rows int) {
		must(t, db.QueryRow("SELECT coalesce(sum(rows), 0) FROM pg_stat_statements WHERE query LIKE '%last_seq%'").Scan(&rows))
		return rows
	}
	time.Sleep(time.Minute)
	testenv.Eventually(t, catchUpPatience, "the gateway to rest", func() bool {
		earlier := reads()
		time.Sleep(15 * time.Second)
		return reads() == earlier
	})
	const ofTheWriters = 100
	got, rows := reads(), idleRows()-before
	t.Logf("%d idle inboxes took %d reads and %d rows", len(g.devices), got, rows)
	if rows != 0 || got < len(g.devices) || got > 3*len(g.devices)+ofTheWriters {
		t.Error("want no row, and one to three reads for each")
	}
	long()
	g.verify()
}

type largeGateway struct {
	*chat
	gateway *msglog.Gateway
	devices []*device
	joins   atomic.Int64
	// groups has the first member and the size of each message's group, unless its writer was killed.
	groups map[string][2]int

	mu sync.Mutex
	// delays has the times from the start of an append to its deliveries, for each size of group.
	delays map[byte][]time.Duration
}

type device struct {
	subscription atomic.Pointer[msglog.Subscription]

	mu       sync.Mutex
	received []string
}

func startLargeGateway(r *chat, grace time.Duration) *largeGateway {
	ctx, stop := context.WithCancel(r.t.Context())
	pool, err := sql.Open("postgres", "postgres://test@127.0.0.1:"+r.port+"/postgres?sslmode=disable&binary_parameters=yes")
	must(r.t, err)
	pool.SetMaxIdleConns(3)
	log, err := msglog.New(pool, msglog.Config{Dialect: msglog.PostgreSQL, Space: r.space, Table: "messages", Grace: grace})
	must(r.t, err)
	_, err = pool.Exec(log.Schema())
	must(r.t, err)
	g := &largeGateway{chat: r, groups: map[string][2]int{}, delays: map[byte][]time.Duration{}}
	g.gateway, err = log.NewGateway(ctx, r.cluster.goSDK(), func(err error) { r.t.Log(err) })
	must(r.t, err)
	var running sync.WaitGroup
	r.t.Cleanup(func() {
		stop()
		running.Wait()
		g.gateway.Close()
		pool.Close()
	})
	for user := range *gatewayInboxes {
		d := &device{}
		g.devices = append(g.devices, d)
		running.Go(func() {
			if err := g.serve(ctx, d, inboxOf(user)); ctx.Err() == nil {
				r.t.Error(err)
			}
		})
	}
	return g
}

// serve receives a device's messages. After each leave, the device stays away for a second.
func (g *largeGateway) serve(ctx context.Context, d *device, inbox string) error {
	for cursor := int64(0); ; g.joins.Add(1) {
		joined := time.Now()
		s, err := g.gateway.Add(inbox, cursor)
		if err != nil {
			return err
		}
		d.subscription.Store(s)
		for err == nil {
			var page msglog.Page
			page, err = s.Next(ctx)
			for _, m := range page.Messages {
				g.deliver(d, m, joined)
			}
		}
		d.subscription.Store(nil)
		cursor = s.Cursor()
		if !errors.Is(err, msglog.ErrRemoved) || !notify.Pause(ctx, time.Second) {
			return err
		}
	}
}

func (g *largeGateway) deliver(d *device, m msglog.Message, joined time.Time) {
	d.mu.Lock()
	d.received = append(d.received, m.ID)
	d.mu.Unlock()
	micros, _ := strconv.ParseInt(string(m.Body), 10, 64)
	if sent := time.UnixMicro(micros); sent.After(joined) { // The device was online.
		delay := time.Since(sent)
		g.mu.Lock()
		defer g.mu.Unlock()
		g.delays[m.ID[0]] = append(g.delays[m.ID[0]], delay)
	}
}

// churn makes random devices leave until stop is called.
func (g *largeGateway) churn() (stop func()) {
	ctx, cancel := context.WithCancel(g.t.Context())
	var running sync.WaitGroup
	rng, began := testenv.Rand(1, uint64(g.messages)), time.Now()
	running.Go(func() {
		for left := 0; notify.Pause(ctx, 5*time.Millisecond); {
			for ; left < int(joinsPerSecond*time.Since(began).Seconds()); left++ {
				if s := g.devices[rng.IntN(len(g.devices))].subscription.Load(); s != nil {
					s.Remove()
				}
			}
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// sendTo gives a writer a message. Its ID begins with "s" or "l", for the size of the group.
func (g *largeGateway) sendTo(w *chatter, first, size int) (id string) {
	g.messages++
	id = fmt.Sprint(map[int]string{smallGroup: "s", largeGroup: "l"}[size], g.messages)
	g.groups[id], w.sent = [2]int{first, size}, append(w.sent, id)
	_, err := fmt.Fprintln(w.stdin, id, first, size)
	must(g.t, err)
	return id
}

func (g *largeGateway) sendToAll(w *chatter) {
	for first := 0; first+largeGroup <= len(g.devices); first += largeGroup {
		g.sendTo(w, first, largeGroup)
		g.awaitWriter(w)
	}
}

func (g *largeGateway) randomGroup(size int) (first int) {
	return testenv.Rand(2, uint64(g.messages)).IntN(len(g.devices) - size + 1)
}

func (g *largeGateway) sendToRandom(w *chatter, size int) { g.sendTo(w, g.randomGroup(size), size) }

// write sends to small groups for a while, and calls eachSecond at the start of every second.
func (g *largeGateway) write(w *chatter, length time.Duration, eachSecond func()) {
	began := time.Now()
	for i := range int(length.Seconds()) * smallPerSecond {
		time.Sleep(time.Until(began.Add(time.Duration(i) * time.Second / smallPerSecond)))
		if i%smallPerSecond == 0 {
			eachSecond()
		}
		g.sendToRandom(w, smallGroup)
	}
	g.awaitWriter(w)
}

// killDuring kills a writer in the middle of a large fan-out. Nobody repeats its message.
func (g *largeGateway) killDuring(w *chatter) {
	first := g.randomGroup(largeGroup)
	current := func() int64 {
		n, err := g.numbers.Current(g.t.Context(), client.In(g.space, inboxOf(first+largeGroup/2)))
		must(g.t, err)
		return n
	}
	before := current()
	delete(g.groups, g.sendTo(w, first, largeGroup))
	for deadline := time.Now().Add(patience); current() == before && time.Now().Before(deadline); {
		time.Sleep(time.Millisecond)
	}
	must(g.t, w.process.Kill())
}

// awaitIdle waits until every device is online, and its cursor has reached its counter.
func (g *largeGateway) awaitIdle(event string) {
	behind := make([]int, len(g.devices))
	for user := range behind {
		behind[user] = user
	}
	testenv.Eventually(g.t, catchUpPatience, "an idle gateway after "+event, func() bool {
		time.Sleep(time.Second) // Reading the counters is not free.
		keys := make([]client.Key, len(behind))
		for i, user := range behind {
			keys[i] = client.In(g.space, inboxOf(user))
		}
		readings, err := g.numbers.CurrentMany(g.t.Context(), keys)
		must(g.t, err)
		var still []int
		for i, user := range behind {
			if s := g.devices[user].subscription.Load(); s == nil || s.Cursor() < readings[i].Current {
				still = append(still, user)
			}
		}
		behind = still
		return len(behind) == 0
	})
}

// measurePushes sends to large groups while nothing else happens.
func (g *largeGateway) measurePushes(w *chatter) {
	var counts []int
	for range 5 {
		g.resetCosts()
		first := g.randomGroup(largeGroup)
		id := g.sendTo(w, first, largeGroup)
		testenv.Eventually(g.t, patience, "the push", func() bool {
			return !slices.ContainsFunc(g.devices[first:first+largeGroup], func(d *device) bool { return !slices.Contains(d.messages(), id) })
		})
		queries, pushing := g.queryCost(gatewayQuery)
		_, all := g.queryCost("messages")
		g.t.Logf("a push to %d inboxes took %d queries and %v, and storing took %v", largeGroup, queries, pushing, all-pushing)
		counts = append(counts, queries)
	}
	if median := slices.Sorted(slices.Values(counts))[len(counts)/2]; median == 0 || median > 10 {
		g.t.Errorf("the pushes took %v queries, want 1 to 10", counts)
	}
}

func (d *device) messages() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.received
}

func (g *largeGateway) resetDelays() (old map[byte][]time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	old, g.delays = g.delays, map[byte][]time.Duration{}
	return old
}

func (g *largeGateway) logDelays(phase string) {
	delays := g.resetDelays()
	for _, size := range []byte("sl") {
		all := slices.Sorted(slices.Values(delays[size]))
		if len(all) == 0 {
			continue
		}
		at := func(q float64) time.Duration { return all[int(q*float64(len(all)-1))].Round(time.Millisecond) }
		members := map[byte]int{'s': smallGroup, 'l': largeGroup}[size]
		g.t.Logf("%s, groups of %d: %d deliveries, median %v, p99 %v, longest %v", phase, members, len(all), at(.5), at(.99), at(1))
	}
}

// verify checks that each device got its inbox's messages in order, and each member every acknowledged one.
func (g *largeGateway) verify() {
	rows, err := g.db.Query("SELECT conversation, array_agg(message_id ORDER BY seq) FROM messages WHERE message_id IS NOT NULL GROUP BY 1")
	must(g.t, err)
	defer rows.Close()
	stored, deliveries := map[string][]string{}, 0
	for rows.Next() {
		var inbox string
		var ids []string
		must(g.t, rows.Scan(&inbox, pq.Array(&ids)))
		stored[inbox] = ids
	}
	must(g.t, rows.Err())
	for user, d := range g.devices {
		got, want := d.messages(), stored[inboxOf(user)]
		if !slices.Equal(got, want) {
			g.t.Fatalf("inbox %s has %v, but its device got %v", inboxOf(user), want, got)
		}
		deliveries += len(got)
	}
	for id, group := range g.groups {
		for user := group[0]; user < group[0]+group[1]; user++ {
			if !slices.Contains(stored[inboxOf(user)], id) {
				g.t.Fatalf("%s was acknowledged, but inbox %s lacks it", id, inboxOf(user))
			}
		}
	}
	g.t.Logf("%d messages made %d deliveries, each once and in order", g.messages, deliveries)
}
