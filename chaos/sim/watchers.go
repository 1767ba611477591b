package sim

// A run with watchers checks what a watch promises:
//
//   - Each key's latest value arrives. A later change would hide one that was missed, so a gateway has keys
//     of its own, each of which changes again only once its last change has arrived.
//   - Values never fall, and the first includes every number that was issued before the watch began. The
//     SDK would hide a fall, so another client reads plain streams.
//   - No value is reported before it is committed: numbers that are asked for afterwards are higher.
//   - These hold for a stream that resumes from a position (watchers_resume.go).

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/chaos/load"
	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/chaos/sim/random"
	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const (
	gatewayHost = crowdHost + "-gateway"
	streamsHost = "streams"
	// The gateway changes one of its keys after each changeEvery.
	changeEvery = 150 * time.Millisecond
	// A plain stream is read for streamLife, and then one to another node follows.
	streamLife = 1500 * time.Millisecond
)

// gateway watches its own keys through the SDK.
type gateway struct {
	c *Cluster
	// resumed counts the streams of returning watchers that presented a position and caught up.
	resumed atomic.Int64

	mu       sync.Mutex
	finished bool
	// issued has each key's last change, and seen the highest value that has arrived since it was added.
	issued, seen map[client.Key]int64
	pushed       int
}

// startGateway returns nil if the run has no watchers.
func (c *Cluster) startGateway(ctx context.Context, wg *sync.WaitGroup) *gateway {
	if !c.opt.watchers {
		return nil
	}
	g := &gateway{c: c, issued: map[client.Key]int64{}, seen: map[client.Key]int64{}}
	wg.Go(func() { g.run(ctx) })
	wg.Go(func() { c.readPlainStreams(ctx) })
	return g
}

func (g *gateway) keys() []client.Key {
	keys := []client.Key{load.Key(uidKey(uidOf(1) + 1)), load.Key(uidKey(uidOf(4) + 1)), client.Name("conv", "pushed")}
	if g.c.opt.ExactKeys > 0 {
		keys = append(keys, client.Name(exactSpace.Name, "pushed-1"), client.Name(exactSpace.Name, "pushed-2"))
	}
	return keys
}

func (g *gateway) run(ctx context.Context) {
	// With one key in each request, the SDK resumes even these few keys instead of reading them again.
	cl, err := g.c.dial(gatewayHost, uint64(g.c.opt.Clients+1), client.WithMaxBatch(1))
	if err != nil {
		return // the workload reports an unavailable cluster
	}
	defer cl.Close()
	var calls sync.WaitGroup
	defer calls.Wait()
	watch, keys := cl.NewWatch(), g.keys()
	defer watch.Close()
	for !knowsSpaceOf(cl, keys[len(keys)-1]) { // The exact space has just been added.
		if !notify.Pause(ctx, changeEvery) {
			return
		}
	}
	g.add(watch, keys...)
	calls.Go(func() { g.receive(ctx, watch) })
	if g.c.opt.ExactKeys > 0 {
		for i := range returningWatchers {
			calls.Go(func() { g.leaveAndReturn(ctx, cl, fmt.Sprint("returning-", i)) })
		}
	}
	r := random.New(g.c.opt.Seed, random.Hash(gatewayHost), 0)
	for notify.Pause(ctx, changeEvery) {
		key, action := keys[r.Below(len(keys))], r.Below(20)
		last, arrived := g.lastChange(key)
		switch {
		case !arrived:
		case action == 0:
			watch.Remove(key)
			g.add(watch, key)
		default:
			calls.Go(func() { g.change(ctx, cl, key, last, action < 4) })
		}
	}
}

func knowsSpaceOf(cl *client.Client, key client.Key) bool {
	_, known := cl.Routes().Space(key.Space())
	return known
}

func (g *gateway) add(watch *client.KeyWatch, keys ...client.Key) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, key := range keys {
		g.seen[key] = -1
	}
	if err := watch.Add(keys...); err != nil {
		g.c.monitor.violation("watch: %v", err)
	}
}

// lastChange also reports whether the key may change again.
func (g *gateway) lastChange(key client.Key) (last int64, arrived bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.issued[key], g.seen[key] >= g.issued[key] && !g.finished
}

// change allocates a number, or advances the key.
func (g *gateway) change(ctx context.Context, cl *client.Client, key client.Key, last int64, advance bool) {
	ctx, cancel := context.WithTimeout(ctx, g.c.opt.CallTimeout)
	defer cancel()
	var now int64
	if advance {
		done, _ := cl.Advance(ctx, key, last+2)
		now = done.Current
	} else {
		got, _ := cl.Alloc(ctx, key)
		now = got.First
	}
	// The monitor does not see this host's calls, but a restore's margin must cover them.
	g.c.monitor.report(key.String(), uint64(now))
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.finished { // A call that fails leaves 0.
		g.issued[key] = max(g.issued[key], now)
	}
}

func (g *gateway) receive(ctx context.Context, watch *client.KeyWatch) {
	for {
		news, err := watch.Next(ctx)
		if err != nil {
			return
		}
		for _, f := range news.Refused {
			g.c.monitor.violation("watch: %v", f.Err)
		}
		g.mu.Lock()
		for _, reading := range news.Readings {
			g.seen[reading.Key] = max(g.seen[reading.Key], reading.Current)
			g.pushed++
		}
		g.mu.Unlock()
	}
}

// finish waits until every change has arrived, and returns how many did, and how many streams resumed.
func (g *gateway) finish() (pushed, resumed int) {
	if g == nil {
		return 0, 0
	}
	for deadline := time.Now().Add(g.c.opt.Patience); ; time.Sleep(changeEvery) {
		missing, pushed := g.missing()
		if len(missing) == 0 {
			return pushed, int(g.resumed.Load())
		}
		if time.Now().After(deadline) {
			g.c.monitor.violation("update never pushed: %s", strings.Join(missing, "; "))
			return pushed, int(g.resumed.Load())
		}
	}
}

// missing ends the changes, and describes those that have not arrived.
func (g *gateway) missing() (missing []string, pushed int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.finished = true
	for _, key := range g.keys() {
		if g.seen[key] < g.issued[key] {
			missing = append(missing, fmt.Sprintf("%v is at %d, and its watch at %d", key, g.issued[key], g.seen[key]))
		}
	}
	return missing, g.pushed
}

// ownClusterID is the ID that the simulator's own connections expect.
func ownClusterID() string { return clusterID }

// readPlainStreams watches the workload's keys of one space on one node after another, until ctx ends.
func (c *Cluster) readPlainStreams(ctx context.Context) {
	from, nodes, all := c.net.Start(streamsHost), c.allocIDs(), c.keys()
	r := random.New(c.opt.Seed, random.Hash(streamsHost), 0)
	for notify.Pause(ctx, changeEvery) {
		space := load.Key(all[r.Below(len(all))]).Space()
		keys := slices.DeleteFunc(slices.Clone(all), func(key string) bool { return load.Key(key).Space() != space })
		conn, err := network.Transport{Net: c.net, From: from}.Dial(rpcAddr(nodes[r.Below(len(nodes))]), ownClusterID)
		if err == nil {
			c.readPlainStream(ctx, conn, space, keys)
		}
	}
}

func (c *Cluster) readPlainStream(ctx context.Context, conn frames.Conn, space string, keys []string) {
	ctx, cancel := context.WithTimeout(ctx, streamLife)
	defer cancel()
	q := &seqpb.WatchKeysRequest{Space: space}
	// least has the lowest value that each key may report next.
	least := make([]uint64, len(keys))
	for i, text := range keys {
		if key, _ := parseKey(text); space == client.DefaultSpace {
			q.Uids = append(q.Uids, key.UID())
		} else {
			q.Names = append(q.Names, load.Key(text).Text())
		}
		least[i] = c.monitor.lastIssued(text)
	}
	lossesEnded := c.dataLossesEnded.Load()
	stream, err := conn.WatchKeys(ctx, q)
	if err != nil {
		return
	}
	defer stream.Close()
	for {
		m, err := stream.Recv()
		if err != nil || c.dataLossesBegun.Load() != lossesEnded {
			return
		}
		for j, i := range m.Index {
			if m.Current[j] < least[i] {
				c.monitor.violation("stale watch: %s is reported at %d, want at least %d", keys[i], m.Current[j], least[i])
			}
			least[i] = m.Current[j] + 1
			c.monitor.report(keys[i], m.Current[j])
		}
	}
}

func (m *monitor) lastIssued(key string) uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	if spans := m.issued[key]; len(spans) > 0 {
		return spans[len(spans)-1].last
	}
	return 0
}

func (m *monitor) report(key string, value uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.reported[key] = max(m.reported[key], value)
}

func (m *monitor) reportedFor(key string) uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.reported[key]
}

// checkAboveReported checks that new numbers lie above what watches had reported before they were asked for.
func (f *trackedAlloc) checkAboveReported(rep *seqpb.AllocReply, idle map[uint32]bool) {
	for i, first := range rep.First {
		if !idle[uint32(i)] && first <= f.reported[i] {
			f.m.violation("reported before its commit: %s issued %d of %s, which a watch had reported at %d", f.by, first, keyText(f.req, i), f.reported[i])
		}
	}
}
