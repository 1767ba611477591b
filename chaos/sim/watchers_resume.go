package sim

// The SDK resumes a stream at once, so it rarely carries a position across a restore or a migration. These
// watchers stay away for seconds, and then present theirs. Whether or not the node can use it, the key must
// reach the value that it had by then.

import (
	"context"
	"time"

	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/chaos/sim/random"
	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/changefeed"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

const (
	returningWatchers = 4
	awayMax           = 3 * time.Second
	// silenceMax is how long a watcher waits for a message.
	silenceMax = 1500 * time.Millisecond
)

// A bookmark is the highest value that has arrived, and a position that holds for it, or nil.
type bookmark struct {
	value    uint64
	position *seqpb.WatchPosition
}

// returningWatcher has one key of the exact space, which only it changes.
type returningWatcher struct {
	*gateway
	transport network.Transport
	key       client.Key
	id        terms.Key
	bookmark
	// reached has the bookmarks at the ends of earlier streams.
	reached []bookmark
	// hasValue is set if the positions of the present stream hold for the key.
	hasValue bool
}

func (g *gateway) leaveAndReturn(ctx context.Context, cl *client.Client, name string) {
	w := &returningWatcher{gateway: g, key: client.Name(exactSpace.Name, name)}
	w.transport = network.Transport{Net: g.c.net, From: g.c.net.Start(streamsHost + "-" + name)}
	w.id, _ = exactSpace.Parse(name) // The name is valid.
	r := random.New(g.c.opt.Seed, random.Hash(name), 0)
	for notify.Pause(ctx, changeEvery) {
		current, err := cl.Current(ctx, w.key)
		routes := cl.Routes()
		route, routeErr := routes.Lookup(w.id)
		if err != nil || routeErr != nil || len(routes.Set(route.Set).Nodes) == 0 {
			continue
		}
		g.c.monitor.report(w.key.String(), uint64(current))
		nodes := routes.Set(route.Set).Nodes
		// An old position is as valid as the latest, and has more faults behind it.
		if len(w.reached) > 0 {
			w.bookmark = w.reached[r.Below(len(w.reached))]
		}
		if !w.visit(ctx, route.Set, nodes[r.Below(len(nodes))].Addr, uint64(current)) {
			continue
		}
		w.reached = append(w.reached, w.bookmark)
		if r.Chance(0.3) {
			g.change(ctx, cl, w.key, current, false)
		}
		notify.Pause(ctx, r.Between(changeEvery, awayMax))
	}
}

// visit reports whether the key reached a value that it had before the call.
//
// A node reads all its keys when it starts to follow the feed, which would hide a position that it trusts
// wrongly. Another stream therefore comes first, and stays open.
func (w *returningWatcher) visit(ctx context.Context, set, addr string, want uint64) (reached bool) {
	w.read(ctx, addr, nil, func(m *seqpb.KeyValues) bool {
		if m.Position == nil {
			return true
		}
		if w.c.opt.trustPositions && w.position != nil {
			w.position = &seqpb.WatchPosition{History: m.Position.History, Index: w.position.Index}
		}
		reached = w.resume(ctx, set, addr, want)
		return false
	})
	return reached
}

func (w *returningWatcher) resume(ctx context.Context, set, addr string, want uint64) (reached bool) {
	applied, ok := w.c.appliedAt(set)
	if !ok {
		return false
	}
	resumes := w.position != nil
	// A node may learn of a migration later than its feed passes it. It then has until its streams would end.
	patience := 2*w.c.opt.TTL + 2*time.Second
	var passedAt time.Time
	w.read(ctx, addr, w.position, func(m *seqpb.KeyValues) bool {
		w.take(m)
		switch {
		case m.Position.GetIndex() < applied || w.position == nil:
			passedAt = time.Time{}
		case w.value >= want:
			reached = true
			if resumes {
				w.resumed.Add(1)
			}
			return false
		case passedAt.IsZero():
			passedAt = time.Now()
		case time.Since(passedAt) > patience:
			w.c.monitor.violation("position wrongly trusted: %v was at %d, and %s left its watch at %d",
				w.key, want, addr, w.value)
			return false
		}
		return true
	})
	return reached
}

func (w *returningWatcher) take(m *seqpb.KeyValues) {
	for _, value := range m.Current {
		w.value, w.hasValue = max(w.value, value), true
	}
	err := changefeed.Each(m, func(id terms.Key, value terms.Seq) {
		if id == w.id {
			w.value = max(w.value, uint64(value))
		}
	})
	if err != nil {
		w.c.monitor.violation("watch: %v", err)
	}
	w.c.monitor.report(w.key.String(), w.value)
	if m.Position != nil && w.hasValue {
		w.position = m.Position
	}
}

// read passes the messages of a stream to more, until that returns false or the key fails.
func (w *returningWatcher) read(
	ctx context.Context, addr string, from *seqpb.WatchPosition, more func(*seqpb.KeyValues) bool,
) {
	ctx, cancel := context.WithTimeout(ctx, 4*w.c.opt.TTL+2*awayMax)
	defer cancel()
	silent := time.AfterFunc(silenceMax, cancel)
	defer silent.Stop()
	conn, err := w.transport.Dial(addr, ownClusterID)
	if err != nil {
		return
	}
	w.hasValue = from != nil
	stream, err := conn.WatchKeys(ctx, &seqpb.WatchKeysRequest{
		Space: exactSpace.Name, Names: []string{w.key.Text()}, Editable: true,
		Resumable: true, Resume: from, Resumed: from != nil, ResumeDone: true,
	})
	if err != nil {
		return
	}
	defer stream.Close()
	for {
		m, err := stream.Recv()
		silent.Stop()
		if err != nil || len(m.Failures) > 0 || m.Leaving || !more(m) {
			return
		}
		silent.Reset(silenceMax)
	}
}

// appliedAt returns the Raft index of a Set's leader, if it has one.
func (c *Cluster) appliedAt(name string) (index uint64, ok bool) {
	if set := c.setNamed(name); set != nil {
		ok = c.inspect(set, func(st *state.State) { index = st.Applied })
	}
	return index, ok
}
