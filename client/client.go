package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/backoff"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
)

// Client is a connection to a cluster. It is safe for concurrent use. Share one Client per process,
// so that concurrent calls are batched together.
type Client struct {
	opts   *options
	routes *routes
	pool   *pool
	// watches serves all KeyWatches.
	watches *watchHub

	// mu guards the closed flag. Once the flag is set, new calls are rejected. The WaitGroup counts
	// the calls in flight.
	mu     sync.RWMutex
	closed bool
	calls  sync.WaitGroup

	// Canceling the base context ends the background goroutines and any remaining RPCs.
	base       context.Context
	stop       context.CancelFunc
	background sync.WaitGroup

	singles sync.Pool
	bulks   sync.Pool
}

// Dial returns a client for the cluster that the servers belong to. Each server is the host:port of
// an AllocSvr. One reachable server is enough, because the client discovers the others from it.
//
// Unless the route cache has a table, Dial waits for the first route table until ctx ends. If ctx
// has no deadline, the timeout set by WithBudget applies.
func Dial(ctx context.Context, servers []string, opts ...Option) (*Client, error) {
	o, wiring := defaults(), frames.WiringOf(ctx)
	o.wire(wiring)
	for _, opt := range opts {
		opt(&o)
	}
	c := &Client{opts: &o}
	o.frames.dialer = o.relayDialer(servers) // With a custom transport, only its allowance is used.
	if o.transport == nil {
		o.transport, o.identify = o.frames, o.frames.identify
	}
	if err := o.validate(); err != nil {
		return nil, err
	}
	if len(servers) == 0 {
		return nil, invalid(Key{}, "no server addresses: give at least one host:port of an AllocSvr")
	}
	for _, s := range servers {
		if _, _, err := net.SplitHostPort(s); err != nil {
			return nil, invalid(Key{}, "server address %q: want host:port", s)
		}
	}
	fromCache := loadCache(&o)
	c.base, c.stop = context.WithCancel(context.Background())
	c.routes = newRoutes(&o, slices.Clone(servers), fromCache)
	c.pool = newPool(c.base, &o, c.routes)
	c.routes.pool, c.routes.identity.given = c.pool, o.clusterID
	// A node knows its cluster, whatever has become of the addresses in its configuration.
	if o.identify != nil && !wiring.InNode {
		c.routes.seeds = seedCheck{identify: o.identify, turn: o.rand.intN(len(servers)), misses: map[string]int{}}
	}
	c.watches = newWatchHub(c)
	c.routes.base, c.routes.background = c.base, &c.background
	if fromCache != nil && c.routes.cacheIsStale(ctx) {
		fromCache = nil
		c.routes.hub.Replace(&router.Table{})
	}
	switch {
	case o.clusterID != "" || wiring.InNode:
	case fromCache != nil:
		c.routes.identity.binding.Store(cached)
	default:
		c.routes.identity.binding.Store(provisional)
	}
	if fromCache == nil {
		err := c.firstRoutes(ctx)
		if err != nil && o.offlineStart && err.Kind == KindUnavailable && !errors.Is(ctx.Err(), context.Canceled) {
			o.clusterLog.Warn("the client starts without its cluster, and keeps trying to connect", "error", err.Detail())
			c.routes.identity.offline.Store(err)
			c.background.Go(c.connect)
			return c, nil
		}
		if err != nil {
			c.stop()
			c.routes.end()
			c.background.Wait()
			c.pool.close()
			return nil, err
		}
	}
	c.followRoutes(fromCache)
	return c, nil
}

// connect gets the first route table of a client that has started without one.
func (c *Client) connect() {
	for notify.Pause(c.base, refreshEvery) {
		err := c.firstRoutes(c.base)
		if err == nil {
			c.followRoutes(nil)
			c.routes.identity.offline.Store(nil)
			return
		}
		c.routes.identity.offline.Store(err)
	}
}

// followRoutes starts the goroutines that keep the first route table up to date. fromCache is the table from the cache file, or nil.
func (c *Client) followRoutes(fromCache *router.Table) {
	first := c.routes.hub.Load()
	c.background.Go(func() { c.routes.runFollow(c.base, first) })
	c.background.Go(func() { c.routes.runWatch(c.base, "") })
	c.background.Go(func() {
		// Provisional routes are not saved, because the next process would trust their spaces.
		if c.routes.awaitOpenCluster() && c.opts.cache != "" {
			c.routes.runCache(c.base, fromCache)
		}
	})
}

// firstRoutesExtra is the time that Dial adds to its limits after a round in which no server answered.
var firstRoutesExtra = backoff.Policy{First: fetchTimeout, Longest: 8 * fetchTimeout}

// firstRoutes asks the servers in rounds until one returns a route table. The first round passes quickly over dead
// servers. If none answers, the network may be slow, so later rounds wait longer.
func (c *Client) firstRoutes(ctx context.Context) *Error {
	ctx, cancel := c.withDefaultTimeout(ctx)
	defer cancel()
	deadline, _ := ctx.Deadline()
	allowance := c.opts.frames.dialer.Limits()
	defer allowance.Grant(0) // From then on, the measured round trip extends the limits.
	var last error
	for silentRounds := 0; ; {
		err := c.routes.fetch(ctx, c.routes.candidates(""), "", false)
		if err == nil {
			return nil
		} else if status.CodeOf(err) == seqpb.Code_CODE_UNAUTHORIZED {
			return &Error{Kind: KindUnauthorized, Err: err}
		} else if last == nil || ctx.Err() == nil {
			last = err
		}
		if _, answered := errors.AsType[*status.Failure](err); !answered {
			// Every server must still get its turn before the deadline.
			share := (time.Until(deadline) - refreshEvery) / time.Duration(len(c.routes.servers))
			allowance.Grant(min(firstRoutesExtra.Ceiling(silentRounds), share-fetchTimeout))
			silentRounds++
		}
		if !notify.Pause(ctx, refreshEvery) {
			return &Error{Kind: KindUnavailable, Err: fmt.Errorf("no server returned a route table: %w", joinErrors(ctx.Err(), last))}
		}
	}
}

// Alloc allocates the next number of a key.
func (c *Client) Alloc(ctx context.Context, key Key, opts ...CallOption) (Result, error) {
	return c.AllocN(ctx, key, 1, opts...)
}

// AllocN allocates the next n consecutive numbers of a key.
func (c *Client) AllocN(ctx context.Context, key Key, n int64, opts ...CallOption) (_ Result, err error) {
	trace := c.trace(ctx, methodAlloc, 1, func() Key { return key })
	defer trace.end(&err)
	req := Request{Key: key, N: n}
	if len(opts) > 0 {
		var o callOptions
		for _, opt := range opts {
			opt(&o)
		}
		if o.badRequestID != nil {
			return Result{}, invalid(key, "%v", o.badRequestID)
		}
		if o.hasRequestID && o.requestID == ([16]byte{}) {
			return Result{}, invalid(key, "the request id is zero: use the UUID of the message")
		}
		req.RequestID = o.requestID
	}
	return c.one(ctx, trace, methodAlloc, req)
}

// AllocMany allocates numbers for many keys, batching the keys that have the same owner. The
// results are in request order, and a key that appears more than once gets its numbers in that
// order. If some keys fail, the error is a *PartialError, their results have Err set, and the other
// results are valid. If any request is invalid, nothing is sent and no results are returned. So it is
// if all requests have one request ID and a key appears twice, because both would get the same numbers.
func (c *Client) AllocMany(ctx context.Context, reqs []Request) (_ []Result, err error) {
	trace := c.trace(ctx, methodAlloc, len(reqs), func() Key { return reqs[0].Key })
	defer trace.end(&err)
	if err := c.checkSharedID(ctx, reqs); err != nil {
		return nil, err
	}
	out := make([]Result, len(reqs))
	err = c.many(ctx, trace, methodAlloc, reqs, nil, func(o *op, err error) {
		if err != nil {
			out[o.index] = Result{Key: o.key, Err: err}
		} else {
			o.result(&out[o.index])
		}
	})
	if err != nil {
		return nil, err
	}
	return out, partial(len(reqs), func(i int) error { return out[i].Err })
}

// checkSharedID refuses a key that appears twice in a call with one request ID. A node that forwards requests combines
// those of separate calls, so there the second is a retry of the first.
func (c *Client) checkSharedID(ctx context.Context, reqs []Request) error {
	if len(reqs) < 2 || reqs[0].RequestID == [16]byte{} {
		return nil
	}
	_, forwarded := admission.OriginOf(ctx)
	if forwarded || slices.ContainsFunc(reqs, func(r Request) bool { return r.RequestID != reqs[0].RequestID }) {
		return nil
	}
	t, seen := c.routes.hub.Load(), make(map[terms.Key]bool, len(reqs))
	for _, r := range reqs {
		id, _, err := r.Key.resolve(t)
		if err == nil && seen[id] { // An invalid key is refused later.
			return invalid(r.Key, "the key appears twice with one request ID: list it once with a larger count, or give each request its own ID")
		}
		seen[id] = true
	}
	return nil
}

// Current returns the last number issued for a key to any caller, or 0 if there is none. It
// allocates nothing, and is linearizable.
func (c *Client) Current(ctx context.Context, key Key) (_ int64, err error) {
	trace := c.trace(ctx, methodCurrent, 1, func() Key { return key })
	defer trace.end(&err)
	r, err := c.one(ctx, trace, methodCurrent, Request{Key: key, N: 1})
	return r.First, asReadError(err)
}

// CurrentMany is like Current for many keys. It reports errors as AllocMany does.
func (c *Client) CurrentMany(ctx context.Context, keys []Key) (_ []Reading, err error) {
	trace := c.trace(ctx, methodCurrent, len(keys), func() Key { return keys[0] })
	defer trace.end(&err)
	reqs := make([]Request, len(keys))
	for i, k := range keys {
		reqs[i] = Request{Key: k, N: 1}
	}
	out := make([]Reading, len(keys))
	err = c.many(ctx, trace, methodCurrent, reqs, nil, func(o *op, err error) {
		out[o.index] = Reading{Key: o.key, Err: err}
		if err == nil {
			out[o.index].Current, out[o.index].presence = int64(o.reply.value), o.reply.presence
		}
	})
	if err != nil {
		return nil, asReadError(err)
	}
	return out, partial(len(keys), func(i int) error { return out[i].Err })
}

func (c *Client) one(ctx context.Context, trace *callTrace, m method, req Request) (Result, error) {
	if err := c.enter(); err != nil {
		return Result{}, err
	}
	defer c.leave()
	s, _ := c.singles.Get().(*singleCall)
	if s == nil {
		s = &singleCall{}
		s.call.init(c)
		s.finish = func(o *op, err error) { s.final, s.err = o, err }
	}
	if err := s.op.init(c.routes.hub.Load(), &s.call, m, 0, &req); err != nil {
		c.singles.Put(s)
		return Result{}, err
	}
	if refused := c.admit(ctx, &s.permit, m, []Request{req}); refused != nil {
		c.singles.Put(s)
		refused.Key = req.Key
		return Result{}, refused
	}
	s.begin(ctx, trace)
	s.slots = [2]*op{&s.op}
	s.ready, s.outstanding, s.unfinished = s.slots[0:1:1], s.slots[1:2:2], 1
	s.run()
	var res Result
	err := s.err
	if err == nil {
		s.final.result(&res)
	}
	if !s.dirty {
		s.ctx, s.trace, s.final, s.err, s.seen = nil, nil, nil, nil, nil
		s.strandedAt = time.Time{}
		c.singles.Put(s)
	}
	return res, err
}

// many runs a call with several keys. marks has an entry for each request of a Diff, and is otherwise nil.
func (c *Client) many(ctx context.Context, trace *callTrace, m method, reqs []Request, marks []Mark, finish func(*op, error)) error {
	if err := c.enter(); err != nil {
		return err
	}
	defer c.leave()
	var p permit
	if refused := c.admit(ctx, &p, m, reqs); refused != nil {
		refuseAll(reqs, refused, finish)
		return nil
	}
	b := c.bulk(len(reqs))
	k := &b.call
	k.permit = p
	k.unfinished = len(reqs)
	k.finish = finish
	t := c.routes.hub.Load()
	for i := range reqs {
		if err := b.ops[i].init(t, k, m, i, &reqs[i]); err != nil {
			k.leaveWindows()
			return err
		}
		if m == methodDiff {
			b.ops[i].last = marks[i].Last
		}
		k.ready[i] = &b.ops[i]
	}
	if m == methodAlloc && len(reqs) > 1 {
		b.formSeries()
	}
	k.begin(ctx, trace)
	k.run()
	c.recycle(b)
	return nil
}

// partial returns a *PartialError if any of a call's keys has failed.
func partial(total int, errOf func(int) error) error {
	var first error
	failed := 0
	for i := range total {
		if err := errOf(i); err != nil {
			first, failed = cmp.Or(first, err), failed+1
		}
	}
	if failed == 0 {
		return nil
	}
	return &PartialError{Failed: failed, Total: total, First: first}
}

// Route reports which node serves a key, using the client's route table. If the key has no owner,
// Route waits until it has one. If ctx ends first, the returned route has no owner. If ctx has no
// deadline, the timeout set by WithBudget applies.
func (c *Client) Route(ctx context.Context, key Key) (Route, error) {
	if err := c.enter(); err != nil {
		return Route{}, asReadError(err)
	}
	defer c.leave()
	ctx, cancel := c.withDefaultTimeout(ctx)
	defer cancel()
	for t := c.routes.hub.Load(); ; {
		id, _, err := c.routes.identity.resolve(t, &key)
		if err != nil {
			return Route{}, asReadError(err)
		}
		r, err := t.Lookup(id)
		if err == nil && r.Owned() {
			return publicRoute(r), nil
		}
		c.routes.refreshFor(r.Set)
		next, waitErr := c.routes.hub.Wait(ctx, t)
		switch {
		case waitErr == nil:
			t = next
		case err != nil:
			return Route{}, &Error{Kind: KindNotReady, Key: key, Err: err, reads: true}
		default:
			return publicRoute(r), nil
		}
	}
}

func publicRoute(r router.Route) Route {
	return Route{
		Set: r.Set, Section: uint32(r.Section), Epoch: uint64(r.Epoch),
		Owner: r.Owner.ID, Addr: r.Owner.Addr, Version: r.Version,
	}
}

// Table is one version of a cluster's route table. It must not be modified.
type Table = router.Table

// Routes returns the client's newest route table.
func (c *Client) Routes() *Table { return c.routes.hub.Load() }

// Watch calls f with the current route table and then with each newer one, until ctx ends or the
// client is closed. Changes are not queued while f runs: the next call gets the newest table.
//
// A client otherwise follows only the Sets that it uses. Watch makes it follow all of them.
func (c *Client) Watch(ctx context.Context, f func(*Table)) error {
	if err := c.enter(); err != nil {
		return asReadError(err)
	}
	c.leave() // Client.Close must not wait for this long-running call
	for t := c.routes.hub.Load(); ; {
		for _, s := range t.Sets {
			c.routes.follow(s.Name)
		}
		f(t)
		var err error
		t, err = c.routes.hub.Wait(ctx, t)
		if errors.Is(err, router.ErrHubClosed) {
			return &Error{Kind: KindUnavailable, Err: ErrClosed, reads: true}
		} else if err != nil {
			return err
		}
	}
}

// Close rejects new calls, waits for the calls in flight, and closes all connections. Each call
// ends by its context's deadline or the timeout set by WithBudget.
func (c *Client) Close() error {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.calls.Wait()
	c.stop()
	c.routes.end()
	c.pool.workers.Wait()
	c.background.Wait()
	c.pool.close()
	c.routes.hub.Close()
	return nil
}

// enter registers a call in flight, or fails if the client is closed or in the wrong cluster. After a success, the caller
// must call Client.leave.
func (c *Client) enter() error {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if c.closed {
		return &Error{Kind: KindUnavailable, Err: ErrClosed}
	}
	if err := c.Err(); err != nil {
		return err
	}
	c.calls.Add(1)
	return nil
}

func (c *Client) leave() { c.calls.Done() }

// withDefaultTimeout adds the client's default timeout to a context that has no deadline.
func (c *Client) withDefaultTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, c.opts.defaultTimeout)
}
