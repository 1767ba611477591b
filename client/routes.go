package client

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
)

const (
	// refreshEvery is how often the whole table is fetched at most.
	refreshEvery = 200 * time.Millisecond
	// fetchTimeout is for one server to answer with its table.
	fetchTimeout = 500 * time.Millisecond
)

// routes keeps the table fresh: by subscription, by what replies carry, and by
// a fetch when both leave a doubt.
type routes struct {
	opts    *options
	servers []string // bootstrap addresses
	hub     *router.Hub
	pool    *pool
	exact   *exactNodes

	// replace: the next fetched table replaces the held one even if it is older.
	replace atomic.Bool

	base       context.Context
	background *sync.WaitGroup

	mu sync.Mutex // guards what is below
	// ending: the client closes, and no goroutine may be begun any more.
	ending bool
	// wants has room for one wish for newer routes of each Set, "" for all: more of them
	// ask for the same.
	wants map[string]chan struct{}
	// watched is the address of the subscription under way, and stopWatch ends it.
	watched   string
	stopWatch context.CancelFunc
}

func newRoutes(opts *options, servers []string, t *router.Table) *routes {
	return &routes{opts: opts, servers: servers, hub: router.NewHub(t), exact: newExactNodes(), wants: make(map[string]chan struct{})}
}

// cluster is the name of the cluster, once known.
func (r *routes) cluster() string {
	if r.opts.cluster != "" {
		return r.opts.cluster
	}
	return r.hub.Load().Cluster
}

// versions of the held table's map and Set.
func (r *routes) versions(set string) (mapVersion, setVersion uint64) {
	t := r.hub.Load()
	if s := t.Set(set); s != nil {
		setVersion = s.Version
	}
	return t.Map.Version, setVersion
}

// learn takes what a reply says of routes: a delta, or just newer versions.
func (r *routes) learn(pb *seqpb.RouteTable, set string, mapVersion, setVersion uint64) {
	if pb != nil && r.take(pb) != nil {
		return // take has asked for a refresh where that helps
	}
	if m, s := r.versions(set); m < mapVersion || s < setVersion {
		r.refresh("")
	}
}

// take merges a message. An error means that the message was of no use; a
// refresh is on its way if that can mend it.
func (r *routes) take(pb *seqpb.RouteTable) error {
	d, err := router.ParseDelta(pb)
	if err != nil {
		return err
	}
	err = r.hub.Merge(d)
	var foreign *router.ForeignError
	var conflict *router.ConflictError
	switch {
	case err == nil:
	case errors.As(err, &conflict): // The held table is wrong.
		r.refreshReplacing()
	case errors.As(err, &foreign) && foreign.Cluster == foreign.GotCluster, router.NeedsWhole(err):
		r.refresh("")
	}
	return err
}

// refreshReplacing asks for a table that counts even if its versions are lower.
func (r *routes) refreshReplacing() {
	r.replace.Store(true)
	r.refresh("")
}

// refreshFor asks for newer routes of keys in a Set, "" if it is not known which.
// It does not wait.
func (r *routes) refreshFor(set string) {
	r.refresh("")
	if set != "" && len(r.hub.Load().Sets) > 1 {
		r.refresh(set)
	}
}

// refresh asks for newer routes: of one Set, of that Set itself, "" for the whole table.
// It does not wait. Each Set has a goroutine of its own for that, so that a dead one delays
// nobody but its own callers.
func (r *routes) refresh(set string) {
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

// end has no more goroutines begun.
func (r *routes) end() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ending = true
}

// runRefresh carries out the wishes for one Set: one at a time, and not too often.
func (r *routes) runRefresh(ctx context.Context, set string, want <-chan struct{}) {
	for {
		select {
		case <-want:
		case <-ctx.Done():
			return
		}
		next := time.Now().Add(refreshEvery)
		if err := r.fetch(ctx, set); err != nil && ctx.Err() == nil {
			r.opts.logger.Info("no server gave its routes", "set", set, "error", err)
		}
		notify.Pause(ctx, time.Until(next))
	}
}

// fetch gets the routes of a Set, "" for all, from the first server that has them.
func (r *routes) fetch(ctx context.Context, set string) error {
	var all error
	var foreign []*foreignError
	for _, addr := range r.candidates(set) {
		err := r.fetchFrom(ctx, addr, set)
		if err == nil {
			return nil
		}
		all = both(all, fmt.Errorf("%s: %w", addr, err))
		if ctx.Err() != nil {
			return all
		}
		if f, ok := errors.AsType[*foreignError](err); ok {
			foreign = append(foreign, f)
		}
	}
	if t := r.successor(foreign); t != nil && set == "" {
		r.switchTo(t)
		return nil
	}
	return all
}

// fetchFrom gets the table of a server; of a named Set, only that Set's owners and the map.
func (r *routes) fetchFrom(ctx context.Context, addr, set string) error {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	return r.pool.use(addr, func(c Conn) error {
		pb, err := c.GetRoutes(ctx, &seqpb.RoutesRequest{Cluster: r.cluster(), Set: set})
		if err != nil {
			return err
		}
		d, err := router.ParseDelta(pb)
		if err != nil {
			return err
		}
		t, err := router.FromDelta(d)
		if err != nil {
			return err
		}
		if name := r.cluster(); name != "" && t.Cluster != name {
			return fmt.Errorf("it serves cluster %q, not %q: check the address", t.Cluster, name)
		}
		if id := r.expectedID(); id != "" && t.ClusterID != id {
			return &foreignError{addr: addr, table: t, expected: id}
		}
		if held := r.hub.Load(); held.Known() && held.ClusterID != t.ClusterID { // The pinned ID has changed.
			r.switchTo(t)
			return nil
		}
		if set == "" && r.replace.Swap(false) {
			r.hub.Replace(t)
			return nil
		}
		return r.hub.Merge(d)
	})
}

// candidates are the addresses to ask for the routes of a Set, "" for all, in the order to
// ask them: AllocSvrs from any of them on, then the StoreSvrs of that Set, or the bootstrap
// addresses, and last those that give no answers.
func (r *routes) candidates(set string) (addrs []string) {
	more := r.servers
	for _, s := range r.hub.Load().Sets {
		if set == "" || set == s.Name {
			addrs = append(addrs, nodesOf(s)...)
		}
		if set == s.Name {
			more = s.Stores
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
	slices.SortStableFunc(addrs, func(a, b string) int { return r.pool.stalls(a) - r.pool.stalls(b) })
	return addrs
}

func nodesOf(s *router.SetRoutes) (out []string) {
	for i := range s.Nodes {
		out = append(out, s.Nodes[i].Addr)
	}
	return out
}

// A lost subscription is taken up with the next server after a wait that doubles between these.
const (
	rewatchFirst   = 20 * time.Millisecond
	rewatchLongest = time.Second
)

// runWatch keeps a subscription with one server at a time.
func (r *routes) runWatch(ctx context.Context) {
	wait := rewatchFirst
	var tried []string // without success, since the last that succeeded
	for {
		all := r.candidates("")
		i := slices.IndexFunc(all, func(addr string) bool { return !slices.Contains(tried, addr) })
		if i < 0 {
			i, tried = 0, nil
		}
		messages, err := r.watch(ctx, all[i])
		if ctx.Err() != nil {
			return
		}
		r.opts.logger.Info("route subscription ended", "node", all[i], "error", err)
		tried = append(tried, all[i])
		if messages > 0 {
			wait, tried = rewatchFirst, tried[len(tried)-1:]
		}
		if !notify.Pause(ctx, wait/2+time.Duration(r.opts.rand.float()*float64(wait/2))) {
			return
		}
		wait = min(2*wait, rewatchLongest)
	}
}

// watch is one subscription, until it ends.
func (r *routes) watch(ctx context.Context, addr string) (messages int, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r.setWatched(addr, cancel)
	defer r.setWatched("", nil)
	// The table must come soon; after it, silence only means that nothing changes.
	silent := time.AfterFunc(fetchTimeout, cancel)
	defer silent.Stop()
	err = r.pool.use(addr, func(c Conn) error {
		stream, err := c.WatchRoutes(ctx, &seqpb.RoutesRequest{Cluster: r.cluster()})
		if err != nil {
			return err
		}
		defer stream.Close()
		for {
			pb, err := stream.Recv()
			if err != nil {
				return err
			}
			if err := r.take(pb); err != nil {
				return err // a new subscription begins with the whole table
			}
			silent.Stop()
			messages++
		}
	})
	return messages, err
}

func (r *routes) setWatched(addr string, stop context.CancelFunc) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.watched, r.stopWatch = addr, stop
}

// runFollow fits the pool and the subscription to each table after last.
func (r *routes) runFollow(ctx context.Context, last *router.Table) {
	for {
		t, err := r.hub.Wait(ctx, last)
		if err != nil {
			return
		}
		r.pool.follow(t)
		r.mu.Lock()
		if r.stopWatch != nil && lists(last, r.watched) && !lists(t, r.watched) {
			r.stopWatch() // the node has left, and might not say so
		}
		r.mu.Unlock()
		last = t
	}
}

func lists(t *router.Table, addr string) bool {
	return slices.ContainsFunc(t.Sets, func(s *router.SetRoutes) bool { return slices.Contains(nodesOf(s), addr) })
}

// saveEvery is how often the cache file is written at most.
const saveEvery = time.Second

// loadCache is the saved table, or nil.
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
	case opts.cluster != "" && t.Cluster != opts.cluster, opts.pinnedID() != "" && t.ClusterID != opts.pinnedID():
		opts.logger.Warn("route cache not used: it belongs to another cluster",
			"path", opts.cache, "cluster", t.Cluster, "id", t.ClusterID)
		return nil
	}
	return t
}

// runCache saves each newer table, but the first at once and others not too often.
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
