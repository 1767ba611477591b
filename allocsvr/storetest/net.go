package storetest

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/storelink"
	"github.com/seqsvr/seqsvr/internal/wire/commitstream"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Net simulates the network between one node and the store. The zero value delivers messages
// immediately.
type Net struct {
	mu    sync.Mutex
	delay time.Duration
	cut   bool
	fates []Fate
	conns map[*conn]bool
	late  []*seqpb.ExecuteRequest
}

// Fate is the simulated network outcome of one batch.
type Fate uint8

const (
	// Deliver delivers the request and its reply normally.
	Deliver Fate = iota
	// LoseReply applies the batch but returns an error to the caller.
	LoseReply
	// LoseRequest returns an error to the caller without applying the batch.
	LoseRequest
	// Hold returns an error without applying the batch, and saves the request for Store.Redeliver.
	Hold
	// Copy delivers the request normally, and saves a duplicate for Store.Redeliver.
	Copy
)

var (
	errCut  = errors.New("storetest: no network")
	errLost = errors.New("storetest: message lost")
)

// SetDelay delays every message by d from now on.
func (n *Net) SetDelay(d time.Duration) { n.mu.Lock(); n.delay = d; n.mu.Unlock() }

// Cut(true) makes the network drop all messages silently, and Cut(false) restores it.
func (n *Net) Cut(cut bool) { n.mu.Lock(); n.cut = cut; n.mu.Unlock() }

// Fates queues one simulated network outcome, such as a lost reply, for each of the next batches.
func (n *Net) Fates(f ...Fate) { n.mu.Lock(); n.fates = append(n.fates, f...); n.mu.Unlock() }

// Break breaks every open connection.
func (n *Net) Break() {
	n.mu.Lock()
	conns := n.conns
	n.conns = nil
	n.mu.Unlock()
	for c := range conns {
		_ = c.Close()
	}
}

func (n *Net) now() (delay time.Duration, cut bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.delay, n.cut
}

func (n *Net) fate() Fate {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.fates) == 0 {
		return Deliver
	}
	f := n.fates[0]
	n.fates = n.fates[1:]
	return f
}

// Dial returns a storelink.DialStore that connects over the given network.
func (s *Store) Dial(n *Net) storelink.DialStore {
	return func(addr string) (storelink.StoreConn, error) {
		c := &conn{s: s, n: n, addr: addr, closed: make(chan struct{})}
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.conns == nil {
			n.conns = map[*conn]bool{}
		}
		n.conns[c] = true
		return c, nil
	}
}

type conn struct {
	s      *Store
	n      *Net
	addr   string
	once   sync.Once
	closed chan struct{}
}

func (c *conn) Close() error {
	c.once.Do(func() {
		close(c.closed)
		c.n.mu.Lock()
		delete(c.n.conns, c)
		c.n.mu.Unlock()
	})
	return nil
}

// travel blocks for one message's latency. If the network is cut, it blocks until the call or the
// connection ends.
func (c *conn) travel(ctx context.Context) error {
	delay, cut := c.n.now()
	var arrived <-chan time.Time
	if !cut {
		if delay <= 0 {
			return ctx.Err()
		}
		arrived = time.After(delay)
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-c.closed:
		return errCut
	case <-arrived:
		return nil
	}
}

func call[Q, R any](ctx context.Context, c *conn, req Q, f func(Q) R) (R, error) {
	var none R
	if err := c.travel(ctx); err != nil {
		return none, err
	}
	rep := f(req)
	if err := c.travel(ctx); err != nil {
		return none, err
	}
	return rep, nil
}

// CommitStream returns a stream whose batches reach the store in order.
func (c *conn) CommitStream() commitstream.Stream {
	s := &commitStream{c: c, arrived: make(chan struct{})}
	s.ctx, s.cancel = context.WithCancel(c.s.ctx)
	close(s.arrived)
	return s
}

type commitStream struct {
	c      *conn
	ctx    context.Context
	cancel context.CancelFunc
	// arrived is closed once the latest batch has reached the store or was lost.
	arrived chan struct{}
}

func (s *commitStream) StartExecute(req *seqpb.ExecuteRequest, done func(*seqpb.ExecuteReply, error)) {
	n := s.c.n
	fate := n.fate()
	if fate == Hold || fate == Copy {
		n.mu.Lock()
		n.late = append(n.late, req)
		n.mu.Unlock()
	}
	if fate == Hold || fate == LoseRequest {
		done(nil, errLost)
		return
	}
	previous, arrived := s.arrived, make(chan struct{})
	s.arrived = arrived
	go func() {
		arrive := sync.OnceFunc(func() { close(arrived) })
		defer arrive()
		rep, err := call(s.ctx, s.c, req, func(req *seqpb.ExecuteRequest) *seqpb.ExecuteReply {
			<-previous
			defer arrive()
			return s.c.s.execute(req)
		})
		if err == nil && fate == LoseReply {
			rep, err = nil, errLost
		}
		done(rep, err)
	}()
}

func (s *commitStream) Close() error {
	s.cancel()
	return nil
}

// Redeliver delivers the requests that the network has delayed or duplicated, and returns their
// replies.
func (s *Store) Redeliver(n *Net) []*seqpb.ExecuteReply {
	n.mu.Lock()
	late := n.late
	n.late = nil
	n.mu.Unlock()
	var reps []*seqpb.ExecuteReply
	for _, req := range late {
		reps = append(reps, s.execute(req))
	}
	return reps
}

func (c *conn) Read(ctx context.Context, req *seqpb.ReadRequest) (*seqpb.ReadReply, error) {
	if req.Feed != nil {
		return call(ctx, c, req.Feed, func(q *seqpb.FeedRequest) *seqpb.ReadReply { return c.s.readFeed(ctx, q) })
	}
	return call(ctx, c, req, c.s.read)
}

func (c *conn) ReadGaps(ctx context.Context, req *seqpb.ReadGapsRequest) (*seqpb.ReadGapsReply, error) {
	return call(ctx, c, req, c.s.readGaps)
}

// Founding implements the RPC that returns a store's bootstrap ID.
func (c *conn) Founding(ctx context.Context, req *seqpb.FoundingRequest) (*seqpb.FoundingReply, error) {
	return call(ctx, c, req, func(*seqpb.FoundingRequest) *seqpb.FoundingReply { return c.s.bootstrapReply(c.addr) })
}

// Session opens a stream, which the store serves in a new goroutine.
func (c *conn) Session(ctx context.Context) (storelink.SessionStream, error) {
	ctx, cancel := context.WithCancel(ctx)
	st := &clientStream{c: c, ctx: ctx, up: newPipe[*seqpb.SessionUp](), down: newPipe[*seqpb.SessionDown]()}
	c.s.wg.Go(func() {
		defer cancel()
		select {
		case <-c.closed:
		case <-ctx.Done():
		case <-c.s.ctx.Done():
		}
		st.up.close()
		st.down.close()
	})
	c.s.wg.Go(func() { c.s.serve(c, st) })
	return st, nil
}

type clientStream struct {
	c    *conn
	ctx  context.Context
	up   *pipe[*seqpb.SessionUp]
	down *pipe[*seqpb.SessionDown]
}

func (st *clientStream) Send(m *seqpb.SessionUp) error {
	delay, cut := st.c.n.now()
	if cut {
		return nil
	}
	return st.up.put(m, delay)
}

func (st *clientStream) Recv() (*seqpb.SessionDown, error) { return st.down.get(st.ctx) }

func (st *clientStream) CloseSend() error {
	st.up.close()
	return nil
}

func (st *clientStream) push(m *seqpb.SessionDown) {
	delay, cut := st.c.n.now()
	if cut {
		return
	}
	_ = st.down.put(m, delay)
}
