package client

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/clock/monotonic"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
)

// unbatched sends the operations of an Advance or Gaps call. They are routed and retried like all other operations,
// but wait in no window and no lane. They share no request with other calls, because an Advance request names the job
// of its caller, such as an import, for the audit log.
type unbatched struct {
	batchMax int
	// variant returns the flags of an operation's request. Only operations with equal flags can share a request.
	variant func(*op) [4]bool
	// send makes one request. It reports the failure of a single key in op.reply, and the failure of the
	// whole request by returning an error.
	send func(ctx context.Context, conn frames.Conn, batch []*op) error

	senders sync.WaitGroup
	// latest has a channel for each group, which the group's latest sender closes when it ends. The next sender
	// waits for that channel, so that retries add no load to a busy node. Only the caller's goroutine may access
	// the map.
	latest map[requestGroup]chan struct{}
}

// requestGroup identifies the operations that can share a request.
type requestGroup struct {
	addr, set string
	space     terms.SpaceID
	variant   [4]bool
}

// runUnbatched runs a call whose operations have their keys, and gives finish the error of each, or nil.
func (c *Client) runUnbatched(ctx context.Context, trace *callTrace, m method, ops []op, u *unbatched, finish func(i int, err error)) {
	k := &call{unbatched: u, unfinished: len(ops), outstanding: make([]*op, len(ops))}
	k.init(c)
	u.latest = map[requestGroup]chan struct{}{}
	k.finish = func(o *op, err error) { finish(o.index, err) }
	ctx, cancel := c.withDefaultTimeout(ctx)
	defer u.senders.Wait() // The senders use the caller's memory.
	defer cancel()
	k.permit.begin(ctx, c.opts.defaultTimeout)
	for i := range ops {
		o := &ops[i]
		o.call, o.index, o.method = k, i, m
		k.ready = append(k.ready, o)
		if route, err := c.routes.hub.Load().Lookup(o.id); err == nil {
			k.add(c.routes, route.Set, trafficOf(m, false), 1)
		}
	}
	k.begin(ctx, trace)
	k.run()
}

// start sends operations to a node, in order, without blocking.
func (u *unbatched) start(k *call, n *node, ops []*op) {
	groups := map[requestGroup][]*op{}
	now := time.Now()
	k.c.routes.checkSeedsIfDue(now)
	for _, o := range ops {
		o.claimed.Store(true)
		o.reply, o.sentAt = reply{}, monotonic.UnixNano(now)
		g := requestGroup{n.addr, o.set, o.space.ID, u.variant(o)}
		groups[g] = append(groups[g], o)
	}
	for g, ops := range groups {
		earlier, done := u.latest[g], make(chan struct{})
		u.latest[g] = done
		u.senders.Go(func() {
			defer close(done)
			if earlier != nil {
				<-earlier
			}
			for batch := range slices.Chunk(ops, u.batchMax) {
				u.request(k, n.addr, k.c.routes.set(g.set), batch)
			}
		})
	}
}

func (u *unbatched) request(k *call, addr string, set *setState, batch []*op) {
	if k.ctx.Err() != nil {
		return
	}
	err := k.c.pool.use(addr, func(conn frames.Conn) error { return u.send(k.ctx, conn, batch) })
	if k.ctx.Err() != nil && err != nil {
		return // The context has ended, so the call fails these operations itself.
	}
	for _, o := range batch {
		if err != nil {
			o.reply = reply{code: status.CodeOf(err), cause: err}
		}
	}
	if slices.ContainsFunc(batch, func(o *op) bool { return status.IsOverloaded(o.reply.cause) }) {
		set.markOverloaded()
	}
	set.chargeReply(batch)
	deliver(batch...)
}
