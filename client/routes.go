package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
)

const (
	// refreshEvery is the minimum interval between fetches of the route table.
	refreshEvery = 200 * time.Millisecond
	fetchTimeout = 500 * time.Millisecond
	// widenAfter is how long calls may ask for newer routes in vain before the client stops preferring the AllocSvrs
	// that it knows. One that has lost its stores hands out its last routes forever, while the Set may have
	// been recovered elsewhere. The time exceeds a failover, which therefore puts no load on the stores.
	widenAfter = 5 * time.Second
)

// routes keeps the client's route table up to date. It applies the updates that servers
// push or attach to replies, and fetches the whole table if it still appears stale.
type routes struct {
	opts     *options
	servers  []string // addresses given to Dial
	hub      *router.Hub
	pool     *pool
	ids      requestIDs
	seeds    seedCheck
	identity identity

	// sets maps names to *setState. lastSet is the entry that was added last. In a cluster of one Set, lastSet saves
	// every lookup in the map.
	sets    sync.Map
	lastSet atomic.Pointer[setState]
	// setLost wakes the waiting calls and watches when a Set goes down, or when the seeds vote for another cluster.
	setLost *notify.Signal

	// stale is set if refresh has requested the next fetch of the whole table. If only poll has requested that fetch,
	// stale is false, and the fetch may end early.
	stale atomic.Bool

	base       context.Context
	background *sync.WaitGroup

	mu sync.Mutex // guards the fields below
	// ending is set when the client is closing. No goroutine may be started after that.
	ending bool
	// doubted lists the Sets whose routes the next fetched table replaces, even with a lower version. While it
	// is not empty, the same holds for the Set map.
	doubted []string
	// wants holds one channel per Set for requesting a route refresh. The key "" requests
	// the whole table. Each channel has capacity 1, so repeated requests are coalesced.
	wants map[string]chan struct{}
	// subscriptions has an entry for each followed Set, and for "", the subscription at any server.
	subscriptions map[string]subscription
}

func newRoutes(opts *options, servers []string, t *router.Table) *routes {
	hub := router.NewHub(t)
	return &routes{
		opts: opts, servers: servers, hub: hub, identity: identity{hub: hub}, setLost: notify.NewSignal(),
		wants: make(map[string]chan struct{}), subscriptions: make(map[string]subscription),
	}
}

func (r *routes) cluster() string { return cmp.Or(r.opts.cluster, r.hub.Load().Cluster) }

func (r *routes) versions(set string) (mapVersion, setVersion uint64) {
	t := r.hub.Load()
	return t.Map.Version, t.VersionOf(set)
}

// learn applies a route update that came with a reply. If the server's route table is
// still newer than the client's, it requests the whole table.
func (r *routes) learn(pb *seqpb.RouteTable, set string, mapVersion, setVersion uint64) {
	if pb != nil && r.apply(pb) != nil {
		return
	}
	if m, s := r.versions(set); m < mapVersion || s < setVersion {
		r.refresh("")
	}
}

// apply merges a route update into the table. If the update cannot be used, apply returns an error,
// and requests a refresh if that can fix the problem.
func (r *routes) apply(pb *seqpb.RouteTable) error {
	d, err := router.ParseDelta(pb)
	if err != nil {
		return err
	}
	err = r.hub.Merge(d)
	var foreign *router.ForeignError
	var conflict *router.ConflictError
	switch {
	case err == nil:
	case errors.As(err, &conflict):
		// The update names every Set of the map, but has routes only for the sender's Set.
		sender := slices.IndexFunc(d.Sets, func(s router.SetDelta) bool { return s.Version > 0 })
		if sender < 0 {
			r.doubt("")
		} else {
			r.doubt(d.Sets[sender].Name)
		}
	case errors.As(err, &foreign) && foreign.Cluster == foreign.GotCluster, router.NeedsWhole(err):
		r.refresh("")
	}
	return err
}

// doubt requests a table that replaces the Set map and the routes of one Set, which is "" if it is unknown.
// The other Sets keep their routes, and so their connections and watches.
func (r *routes) doubt(set string) {
	r.mu.Lock()
	if !slices.Contains(r.doubted, set) {
		r.doubted = append(r.doubted, set)
	}
	r.mu.Unlock()
	r.refresh("")
}

// refreshFor requests newer routes for the keys of a Set; set is "" if the Set is unknown. It does
// not block.
func (r *routes) refreshFor(set string) {
	r.refresh("")
	if set != "" && len(r.hub.Load().Sets) > 1 {
		r.refresh(set)
		r.follow(set)
	}
}

// refresh requests newer routes without blocking: those of one Set, from that Set's nodes, or the
// whole table if the name is "". Each Set is refreshed by its own goroutine, so an unreachable Set
// does not delay the others.
func (r *routes) refresh(set string) {
	if set == "" {
		r.stale.Store(true)
	}
	r.wakeRefresh(set)
}

// poll requests the whole table because a reply is late. A late reply does not prove that the routes have changed, so
// poll does not mark them as stale.
func (r *routes) poll() { r.wakeRefresh("") }

func (r *routes) wakeRefresh(set string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ending {
		return
	}
	want := r.wants[set]
	if want == nil {
		want = make(chan struct{}, 1)
		r.wants[set] = want
		r.background.Go(func() { r.runRefresh(r.base, set, want) })
	}
	notify.Ring(want)
}

// spawn runs f in the background, unless the client is closing.
func (r *routes) spawn(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.ending {
		r.background.Go(f)
	}
}

func (r *routes) end() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ending = true
}

func (r *routes) runRefresh(ctx context.Context, set string, want <-chan struct{}) {
	// From the time since to the time ended, calls have kept asking, and the Set's routes have stayed at this version.
	var since, ended time.Time
	var version uint64
	for {
		select {
		case <-want:
		case <-ctx.Done():
			return
		}
		next := time.Now().Add(refreshEvery)
		isPoll := set == "" && !r.stale.Swap(false)
		if _, current := r.versions(set); current != version || time.Since(ended) > widenAfter {
			since, version = time.Now(), current
		}
		addrs := r.candidates(set)
		if !isPoll && len(addrs) > 0 && time.Since(since) > widenAfter {
			k := r.opts.rand.intN(len(addrs))
			addrs = slices.Concat(addrs[k:], addrs[:k])
		}
		if err := r.fetch(ctx, addrs, set, isPoll); err != nil && ctx.Err() == nil {
			r.opts.logger.Info("no server returned a route table", "set", set, "error", err)
		}
		if !isPoll {
			ended = time.Now()
		}
		notify.Pause(ctx, time.Until(next))
	}
}

// fetch tries the servers in turn until one returns the routes of a Set, or of all Sets if the name is empty. If
// isPoll is set, fetch stops as soon as all nodes are answering again. Otherwise a poll would add load to one slow
// server after another.
func (r *routes) fetch(ctx context.Context, addrs []string, set string, isPoll bool) error {
	var all error
	for _, addr := range addrs {
		if isPoll && len(r.pool.notAnswering()) == 0 {
			return nil
		}
		err := r.fetchFrom(ctx, addr, set)
		if err == nil {
			return nil
		}
		all = joinErrors(all, fmt.Errorf("%s: %w", addr, err))
		if ctx.Err() != nil {
			return all
		}
	}
	if set == "" && r.hub.Load().Known() { // No node of the cluster answers, so another may have replaced it.
		r.suspectSeeds(time.Now())
	}
	return all
}

// fetchFrom fetches the route table from one server. If a Set is named, the routes within other
// Sets are omitted.
func (r *routes) fetchFrom(ctx context.Context, addr, set string) error {
	ctx, cancel := context.WithTimeout(ctx, r.opts.frames.dialer.Limits().Extend(fetchTimeout))
	defer cancel()
	return r.pool.use(addr, func(c frames.Conn) error {
		reply, err := r.getRoutes(ctx, c, &seqpb.RoutesRequest{Cluster: r.cluster(), Set: set})
		if err != nil {
			return err
		}
		if set != "" {
			return r.identity.takeRoutes(reply, nil)
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		if err = r.identity.takeRoutes(reply, r.doubted); err == nil {
			r.doubted = nil
		}
		return err
	})
}

// routesReply is the reply to a request for routes, both as an update and as a table.
type routesReply struct {
	delta       router.Delta
	table       *router.Table
	provisional bool
}

func (r *routes) getRoutes(ctx context.Context, c frames.Conn, q *seqpb.RoutesRequest) (reply routesReply, err error) {
	pb, err := c.GetRoutes(ctx, q)
	if err != nil {
		return reply, err
	}
	// Only the whole table says whether its cluster is open, so the routes of one Set must not bind the client.
	reply.provisional = pb.Provisional || q.Set != ""
	if reply.delta, err = router.ParseDelta(pb); err != nil {
		return reply, err
	}
	if reply.table, err = router.FromDelta(reply.delta); err != nil {
		return reply, err
	}
	if q.Cluster != "" && reply.table.Cluster != q.Cluster {
		return reply, fmt.Errorf("it serves cluster %q, not %q: check the address", reply.table.Cluster, q.Cluster)
	}
	return reply, nil
}

// candidates lists the servers to ask for routes, in order of preference. AllocSvrs come
// first, starting at a random one. They are followed by the named Set's stores, or by the addresses
// given to Dial and then all Sets' stores if no Set is named. Unresponsive nodes go last.
func (r *routes) candidates(set string) (addrs []string) {
	more := r.servers
	for _, s := range r.hub.Load().Sets {
		if set == "" || set == s.Name {
			addrs = append(addrs, nodesOf(s)...)
		}
		switch set {
		case s.Name:
			more = s.Stores
		case "": // They know where a Set has been recovered, if all its nodes and the seeds are gone.
			more = slices.Concat(more, s.Stores)
		}
	}
	if len(addrs) > 0 {
		k := r.opts.rand.intN(len(addrs))
		addrs = slices.Concat(addrs[k:], addrs[:k])
	}
	for _, addr := range more {
		if !slices.Contains(addrs, addr) {
			addrs = append(addrs, addr)
		}
	}
	for _, addr := range r.pool.notAnswering() {
		if i := slices.Index(addrs, addr); i >= 0 {
			addrs = append(slices.Delete(addrs, i, i+1), addr)
		}
	}
	return addrs
}

func nodesOf(s *router.SetRoutes) (out []string) {
	for i := range s.Nodes {
		out = append(out, s.Nodes[i].Addr)
	}
	return out
}

// saveEvery is the minimum interval between writes of the cache file.
const saveEvery = time.Second

func loadCache(opts *options) *router.Table {
	if opts.cache == "" {
		return nil
	}
	t, err := router.Load(opts.cache)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil
	case err != nil:
		opts.logger.Warn("route cache not used", "error", err)
		return nil
	case opts.cluster != "" && t.Cluster != opts.cluster, opts.clusterID != "" && t.ClusterID != opts.clusterID:
		opts.logger.Warn("route cache not used: it belongs to another cluster",
			"path", opts.cache, "cluster", t.Cluster, "id", t.ClusterID)
		return nil
	}
	return t
}

// runCache writes each new table to the cache file: the first immediately, and later ones at most
// once per saveEvery.
func (r *routes) runCache(ctx context.Context, loaded *router.Table) {
	last := loaded
	for ended := false; ; {
		if t := r.hub.Load(); t != last {
			last = t
			if err := router.Save(r.opts.cache, t); err != nil {
				r.opts.logger.Warn("routes not saved", "error", err)
			}
			notify.Pause(ctx, saveEvery)
		}
		if ended {
			return
		}
		_, err := r.hub.Wait(ctx, last)
		ended = err != nil
	}
}
