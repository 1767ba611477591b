package client

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/router"
)

// node is one AllocSvr: its connection, and the ops that wait for it.
//
// Coalescing: an op that finds no batch under way is sent at once; one that finds
// one rides with all others that queue until that is back. So a batch grows with
// the load, and a lone caller waits for no timer. A further batch goes beside it
// when it is full, or when the one under way is late: then something in it may be
// waiting for the durable tier. Two small ones would cost twice the system calls.
//
// Nobody has to wait for a batch: whoever enqueues sends it, and whoever reads the
// answer hands it to the callers and sends the next one; see trip.go.
//
// The server answers a batch's warm keys at once, and each cold key after its commit. A
// batch stops counting as under way with its first reply, so cold keys hold up no other call.
type node struct {
	pool *pool
	addr string
	// stalled counts batches that have had no answer for long.
	stalled atomic.Int32

	mu    sync.Mutex // guards what is below
	lanes map[laneKey]*lane
	conn  Conn
	// refs counts workers, subscriptions and single calls; while it is not 0
	// the connection stays open.
	refs int
	// retired: no longer in the pool; closes with its last reference.
	retired bool
	// trips are the batches under way, and timer sees to them. It is set to due, unless that is zero.
	trips []*trip
	timer *time.Timer
	due   time.Time
	// unhook has the end of the client give up no trips of this node any more.
	unhook func() bool
}

// laneKey: what can ride in one request.
type laneKey struct {
	method method
	space  terms.SpaceID
}

// lane is the queue of one kind of request.
type lane struct {
	method method
	space  terms.Space
	// queue is in order of arrival, bounded by options.queue. Abandoned ops
	// stay in it until a worker passes them or the queue is full.
	queue []*op
	// workers ≤ options.inFlight, each with at most one batch that has had no reply. None is a
	// goroutine as long as the connection needs none.
	workers int
	// last is how many ops the last batch had, and sent when it left.
	last int
	sent time.Time
}

// enqueue takes ops of one call, and returns those that found the queue full.
// It also returns them all if the node was retired meanwhile.
func (n *node) enqueue(ops []*op) (refused []*op, retired bool) {
	var room [4]*lane
	start := room[:0]
	n.mu.Lock()
	if n.retired {
		n.mu.Unlock()
		return ops, true
	}
	var l *lane
	for i, o := range ops {
		if l == nil || !l.takes(o) {
			l = n.lane(o)
		}
		if len(l.queue) >= n.pool.opts.queue {
			l.queue = slices.DeleteFunc(l.queue, func(o *op) bool { return o.state.Load() == opAbandoned })
			if len(l.queue) >= n.pool.opts.queue {
				refused = ops[i:]
				break
			}
		}
		o.state.Store(opQueued)
		l.queue = append(l.queue, o)
	}
	start = n.startableLocked(start, time.Now())
	n.mu.Unlock()
	n.driveAll(start)
	return refused, false
}

// takes tells whether the op is of the lane's kind.
func (l *lane) takes(o *op) bool {
	return l.method == o.method && l.space.ID == o.space.ID
}

func (n *node) lane(o *op) *lane {
	k := laneKey{o.method, o.space.ID}
	l := n.lanes[k]
	if l == nil {
		l = &lane{method: o.method, space: *o.space}
		n.lanes[k] = l
	}
	return l
}

// bounce takes back the queued ops that are to go elsewhere by now.
func (n *node) bounce(elsewhere func(*op) bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.bounceLocked(elsewhere)
}

func (n *node) bounceLocked(elsewhere func(*op) bool) {
	for _, l := range n.lanes {
		l.queue = slices.DeleteFunc(l.queue, func(o *op) bool {
			if !elsewhere(o) {
				return false
			}
			o.deliver(opQueued, reply{code: codeBounced})
			return true
		})
	}
}

// deadlines are the first and the last of a batch. The server works until the
// first, so that it issues no number to a caller that has gone; a number that
// does not have to wait is not affected.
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

// answerSlackMax is how much sooner than the caller the server gives up, so
// that its definite answer arrives in time.
const answerSlackMax = 50 * time.Millisecond

func timeoutMillis(left time.Duration) uint32 {
	left -= min(left/10, answerSlackMax)
	return uint32(min(max(left.Milliseconds(), 1), 1<<31))
}

// connect is the node's connection, made if there is none. The caller holds a reference.
func (n *node) connect() (Conn, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.conn == nil {
		conn, err := n.pool.opts.transport.Dial(n.addr)
		if err != nil {
			return nil, err
		}
		n.conn = conn
	}
	return n.conn, nil
}

// retire closes the node once nobody uses it; its queued ops go elsewhere.
func (n *node) retire() {
	n.mu.Lock()
	n.retired = true
	n.bounceLocked(func(*op) bool { return true })
	n.refs++ // for the release below, which closes if it is the last
	n.mu.Unlock()
	n.release()
}

// acquire takes a reference; false if the node is closed or closing.
func (n *node) acquire() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.retired {
		return false
	}
	n.refs++
	return true
}

// release gives a reference back.
func (n *node) release() {
	if conn := n.unref(); conn != nil {
		_ = conn.Close() // nothing is in flight, and nobody is left to tell
	}
}

// unref returns the connection if it is to be closed.
func (n *node) unref() Conn {
	n.mu.Lock()
	n.refs--
	var conn Conn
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

// pool has one node per address. A node that is in no table and that nobody
// uses is closed.
type pool struct {
	base   context.Context // ends when the client has drained
	opts   *options
	routes *routes
	// workers are counted while they have a batch under way, goroutines or not; all
	// end once the queues are empty and the calls under way are over.
	workers sync.WaitGroup

	mu    sync.Mutex
	nodes map[string]*node
}

func newPool(base context.Context, opts *options, r *routes) *pool {
	return &pool{base: base, opts: opts, routes: r, nodes: make(map[string]*node)}
}

// get is the node at an address; it connects when it is first used.
func (p *pool) get(addr string) *node {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := p.nodes[addr]
	if n == nil {
		n = &node{pool: p, addr: addr, lanes: make(map[laneKey]*lane)}
		n.unhook = context.AfterFunc(p.base, n.giveUpAll)
		p.nodes[addr] = n
	}
	return n
}

// stalls is 1 for an address from which calls get no answer just now, and else 0.
func (p *pool) stalls(addr string) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	if n := p.nodes[addr]; n != nil && n.stalled.Load() > 0 {
		return 1
	}
	return 0
}

// use runs f with the connection to an address, outside any queue.
func (p *pool) use(addr string, f func(Conn) error) error {
	n := p.get(addr)
	for !n.acquire() { // retired between get and acquire
		n = p.get(addr)
	}
	defer n.release()
	conn, err := n.connect()
	if err != nil {
		return &NotSent{Err: err}
	}
	return f(conn)
}

// follow makes the pool fit a table: nodes that are in it no longer are
// retired, and ops that wait for a node that has lost their section are sent on.
func (p *pool) follow(t *router.Table) {
	listed := make(map[string]bool)
	for _, s := range t.Sets {
		for i := range s.Nodes {
			listed[s.Nodes[i].Addr] = true
		}
	}
	p.mu.Lock()
	var gone, stay []*node
	for addr, n := range p.nodes {
		if listed[addr] {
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
			return err == nil && r.Owned() && r.Owner.Addr != n.addr && !o.hint.beats(&r)
		})
	}
}

// close retires all nodes; the workers must have ended.
func (p *pool) close() {
	p.mu.Lock()
	nodes := p.nodes
	p.nodes = make(map[string]*node)
	p.mu.Unlock()
	for _, n := range nodes {
		n.retire()
	}
}
