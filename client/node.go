package client

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/router"
)

// node holds the connection to one AllocSvr and the operations queued for it.
//
// If no batch is in flight, an operation is sent at once, so a lone caller never waits. Otherwise
// operations queue up, and are sent as one batch when the reply arrives. Batches therefore grow
// with the load. To save system calls, the client sends a batch earlier only in the cases that
// lane.sendAt lists.
//
// A batch may get several replies: one at once for the keys in the server's memory, and later ones
// for keys that need a Raft commit. The client waits only for the first, so slow keys delay no
// other call.
type node struct {
	pool *pool
	addr string
	// afterMove is set if the client had changed clusters before it created this node; see identity.accept.
	afterMove bool

	mu    sync.Mutex // guards the fields below
	lanes []*lane
	conn  frames.Conn
	// refs counts the users of the connection: batches in flight, subscriptions and unbatched
	// calls. The connection stays open while the count is above 0.
	refs int
	// retired is set once the node has left the pool. The connection then closes when its
	// last user is done.
	retired bool
	// batches holds the batches in flight. The timer runs checkBatches at due, which is
	// zero while the timer is not set.
	batches []*sentBatch
	timer   *time.Timer
	due     time.Time
	// heard is when the last reply arrived. prompt is when the node last answered a batch within lateAfter.
	heard, prompt time.Time
	// unhook unregisters the callback that cancels this node's batches when the client closes.
	unhook func() bool
}

// enqueue queues the operations of one call, unless the node has left the pool. It returns those that
// lie beyond the WithQueue limit. They keep their places, because their calls hold the memory in any case.
func (n *node) enqueue(ops []*op) (excess []*op, retired bool) {
	var few [4]*lane
	start, now := few[:0], time.Now()
	n.mu.Lock()
	if n.retired {
		n.mu.Unlock()
		return nil, true
	}
	for _, o := range ops {
		l := n.lane(o)
		if l.holds(n.pool.opts.queue) {
			excess = append(excess, o)
		}
		o.busyWaits = o.waitsIfBusy()
		o.claimed.Store(false)
		l.queue = append(l.queue, o)
	}
	start = n.startableLocked(start, now)
	n.mu.Unlock()
	n.driveAll(start)
	return excess, false
}

func (n *node) lane(o *op) *lane {
	for _, l := range n.lanes {
		// An operation from before a restore may have an ID that is now another space's.
		if l.method == o.method && l.space.ID == o.space.ID && l.space.Name == o.space.Name && l.space.Kind == o.space.Kind {
			return l
		}
	}
	l := &lane{method: o.method, space: *o.space}
	n.lanes = append(n.lanes, l)
	return l
}

// bounce removes the queued ops that match the predicate, and returns them to their calls for
// rerouting.
func (n *node) bounce(elsewhere func(*op) bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.bounceLocked(elsewhere)
}

func (n *node) bounceLocked(elsewhere func(*op) bool) {
	for _, l := range n.lanes {
		kept := l.queue[:0]
		for rest := l.queue; len(rest) > 0; {
			run := rest[:runLength(rest)]
			rest = rest[len(run):]
			if !elsewhere(run[0]) { // a run stays together
				kept = append(kept, run...)
				continue
			}
			for _, o := range run {
				o.reply = reply{code: codeBounced}
				deliver(o)
			}
		}
		clear(l.queue[len(kept):])
		l.queue = kept
	}
}

// deadlines returns the earliest and the latest caller deadline in a batch. The server's timeout is
// based on the earliest, so that no number is issued to a caller that has given up.
func deadlines(batch []*op) (first, last time.Time) {
	for i, o := range batch {
		d := o.call.deadline
		if i == 0 || d.Before(first) {
			first = d
		}
		if d.After(last) {
			last = d
		}
	}
	return first, last
}

// answerSlackMax is the most that the client subtracts from a timeout before sending it to the
// server. The server's timeout error can then arrive before the caller gives up.
const answerSlackMax = 50 * time.Millisecond

func timeoutMillis(left time.Duration) uint32 {
	left -= min(left/10, answerSlackMax)
	return uint32(min(max(left.Milliseconds(), 1), 1<<31))
}

// connect returns the node's connection, and dials if there is none. The caller must have
// incremented node.refs.
func (n *node) connect() (frames.Conn, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.conn == nil {
		conn, err := n.pool.opts.transport.Dial(n.addr, n.pool.routes.identity.id)
		if err != nil {
			return nil, err
		}
		n.conn = conn
	}
	return n.conn, nil
}

// retire ends the use of a node that has left the pool. It reroutes the queued operations, and closes the
// connection once it is unused.
func (n *node) retire() {
	n.mu.Lock()
	n.retired = true
	n.bounceLocked(func(*op) bool { return true })
	n.refs++
	n.mu.Unlock()
	n.release()
}

// acquire keeps the connection open until node.release is called. It returns false if the node has
// left the pool.
func (n *node) acquire() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.retired {
		return false
	}
	n.refs++
	return true
}

func (n *node) release() {
	if conn := n.unref(); conn != nil {
		_ = conn.Close()
	}
}

// unref drops a reference, and returns the connection if the caller must close it.
func (n *node) unref() frames.Conn {
	n.mu.Lock()
	n.refs--
	var conn frames.Conn
	if n.retired && n.refs == 0 {
		conn, n.conn = n.conn, nil
		n.unhook()
		if n.timer != nil {
			n.timer.Stop()
		}
	}
	n.mu.Unlock()
	return conn
}

// pool holds one node per address. A node is closed once it is unused and no longer in the route
// table.
type pool struct {
	base   context.Context // canceled by Close after all calls have ended
	opts   *options
	routes *routes
	// workers lets Client.Close wait until the queues are empty and all RPCs have
	// ended.
	workers sync.WaitGroup

	mu    sync.Mutex
	nodes map[string]*node
}

func newPool(base context.Context, opts *options, r *routes) *pool {
	return &pool{base: base, opts: opts, routes: r, nodes: make(map[string]*node)}
}

func (p *pool) get(addr string) *node {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := p.nodes[addr]
	if n == nil {
		n = &node{pool: p, addr: addr, afterMove: p.routes.identity.moved.Load()}
		n.unhook = context.AfterFunc(p.base, n.giveUpAll)
		p.nodes[addr] = n
	}
	return n
}

// notAnswering returns the addresses of the nodes that are slow or dead.
func (p *pool) notAnswering() (addrs []string) {
	p.mu.Lock()
	nodes := slices.Collect(maps.Values(p.nodes))
	p.mu.Unlock()
	for _, n := range nodes {
		if !n.isAnswering() {
			addrs = append(addrs, n.addr)
		}
	}
	return addrs
}

// use runs f on the connection to an address, bypassing the batch queues.
func (p *pool) use(addr string, f func(frames.Conn) error) error {
	n := p.get(addr)
	for !n.acquire() { // the node left the pool after the lookup, so look it up again
		n = p.get(addr)
	}
	defer n.release()
	conn, err := n.connect()
	if err != nil {
		return &status.NotSent{Err: err}
	}
	return f(conn)
}

// follow applies a new route table to the pool. It closes the connections to nodes that have left
// the cluster, and reroutes the queued operations whose key has changed owner.
func (p *pool) follow(t *router.Table) {
	p.mu.Lock()
	var gone, stay []*node
	for addr, n := range p.nodes {
		if lists(t, addr) {
			stay = append(stay, n)
		} else {
			delete(p.nodes, addr)
			gone = append(gone, n)
		}
	}
	p.mu.Unlock()
	for _, n := range gone {
		n.retire()
	}
	for _, n := range stay {
		n.bounce(func(o *op) bool {
			r, _, err := p.routes.lookupOp(t, o)
			return err == nil && r.Owned() && r.Owner.Addr != n.addr && !o.hint.supersedes(&r)
		})
	}
}

// close closes the connection to each node, once it is unused. Later operations get new connections.
func (p *pool) close() {
	p.mu.Lock()
	nodes := p.nodes
	p.nodes = make(map[string]*node)
	p.mu.Unlock()
	for _, n := range nodes {
		n.retire()
	}
}
