package client

import (
	"context"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/backoff"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
)

// A node pushes the Set map, but only its own Set's owners. A client therefore always subscribes at some
// server, and in a cluster of several Sets also at an AllocSvr of each Set that it follows.

// subscription is a stream of route updates from the server at addr. It is zero between streams.
type subscription struct {
	addr string
	stop context.CancelFunc
}

// follow makes the client subscribe to a Set's routes until it is closed.
func (r *routes) follow(set string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, followed := r.subscriptions[set]; !followed && set != "" && !r.ending {
		r.subscriptions[set] = subscription{}
		r.background.Go(func() { r.runWatch(r.base, set) })
	}
}

// awaitPushers returns the servers at which to subscribe, in order of preference. It returns none only if
// ctx has ended. A Set's stores are only asked for its AllocSvrs, because they accept few streams.
func (r *routes) awaitPushers(ctx context.Context, set string) []string {
	if set == "" {
		return r.candidates("")
	}
	for ctx.Err() == nil {
		t, changed := r.hub.Watch()
		var retry <-chan time.Time
		if s := t.Set(set); s != nil && len(t.Sets) > 1 {
			nodes := nodesOf(s)
			if addrs := slices.DeleteFunc(r.candidates(set), func(addr string) bool { return !slices.Contains(nodes, addr) }); len(addrs) > 0 {
				return addrs
			}
			r.refresh(set)
			retry = time.After(rewatch.Longest)
		}
		select {
		case <-changed:
		case <-retry:
		case <-ctx.Done():
		}
	}
	return nil
}

// When the subscription to route updates breaks, the client pauses according to rewatch, and subscribes at the next
// server. If all servers have failed, they are probably busy. firstRoutesWait then gives each server more time to
// send its first message.
var (
	rewatch         = backoff.Policy{First: 20 * time.Millisecond, Longest: time.Second}
	firstRoutesWait = backoff.Policy{First: fetchTimeout, Longest: 16 * fetchTimeout}
)

// runWatch subscribes to route updates from one server, and switches to another whenever the
// subscription ends. If a Set is named, the server is one of its AllocSvrs.
func (r *routes) runWatch(ctx context.Context, set string) {
	waits := 0
	var tried []string
	for {
		all := r.awaitPushers(ctx, set)
		if len(all) == 0 {
			return
		}
		i := slices.IndexFunc(all, func(addr string) bool { return !slices.Contains(tried, addr) })
		if i < 0 {
			i, tried = 0, nil
			if set != "" { // The Set may have only new AllocSvrs by now.
				r.refresh(set)
			}
		}
		messages, err := r.watch(ctx, set, all[i], firstRoutesWait.Ceiling(waits/len(all)))
		if ctx.Err() != nil {
			return
		}
		r.opts.logger.Info("route subscription ended", "node", all[i], "error", err)
		tried = append(tried, all[i])
		if messages > 0 {
			waits, tried = 0, tried[len(tried)-1:]
		}
		if !notify.Pause(ctx, rewatch.DelayWith(waits, r.opts.rand.float())) {
			return
		}
		waits++
	}
}

func (r *routes) watch(ctx context.Context, set, addr string, patience time.Duration) (messages int, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r.setSubscription(set, subscription{addr, cancel})
	defer r.setSubscription(set, subscription{})
	// Only the first message has a timeout, because the server sends later ones only when the
	// routes change.
	silent := time.AfterFunc(patience, cancel)
	defer silent.Stop()
	err = r.pool.use(addr, func(c frames.Conn) error {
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
			if err := r.apply(pb); err != nil {
				return err
			}
			silent.Stop()
			messages++
		}
	})
	return messages, err
}

func (r *routes) setSubscription(set string, s subscription) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.subscriptions[set] = s
}

// runFollow waits for new route tables. For each, it updates the connection pool, and ends each
// route subscription whose node has left the cluster.
func (r *routes) runFollow(ctx context.Context, last *router.Table) {
	for {
		t, err := r.hub.Wait(ctx, last)
		if err != nil {
			return
		}
		r.pool.follow(t)
		r.stopSubscriptions(func(addr string) bool { return hasLeft(last, t, addr) })
		last = t
	}
}

// stopSubscriptions ends the subscriptions at some servers. Each then starts again at another.
func (r *routes) stopSubscriptions(at func(addr string) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range r.subscriptions {
		if s.stop != nil && at(s.addr) {
			s.stop()
		}
	}
}

// hasLeft reports whether a connection to the address, made under the earlier table, is of no further use.
func hasLeft(earlier, later *router.Table, addr string) bool {
	return lists(earlier, addr) && !lists(later, addr)
}

func lists(t *router.Table, addr string) bool {
	hasAddr := func(n router.Node) bool { return n.Addr == addr }
	return slices.ContainsFunc(t.Sets, func(s *router.SetRoutes) bool { return slices.ContainsFunc(s.Nodes, hasAddr) })
}
