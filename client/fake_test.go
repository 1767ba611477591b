package client_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/fake"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const fakeSections = 16

// fakeCluster is a cluster with connections that go wrong as the test wants. It is the
// client's Transport too.
type fakeCluster struct {
	*fake.Cluster
	nodes map[string]*fakeNode // by address
}

// fakeNode is a node with its connections. Its fields are changed by change.
type fakeNode struct {
	*fake.Node
	c *fakeCluster
	// What is wrong with it:
	down    bool          // refuses connections
	stuck   chan struct{} // not nil: calls hang until it is closed or their context ends
	mute    bool          // executes, and loses the reply
	held    chan struct{} // not nil: executes, and holds the reply back until it is closed
	silent  bool          // its subscriptions to routes tell nothing more, and do not end
	latency time.Duration
	// fail, if it returns a code, fails a key.
	fail func(key string) seqpb.Code
	// cold keys wait for the durable tier, until the request's time is over.
	cold func(key string) bool
	// released: it answers a request as a whole, so all that rides with a cold key waits too.
	released bool
	// refuse, if it returns an error, refuses a whole request.
	refuse func(keys []string) error
	// deny has it say "not owner" to everything.
	deny bool
	// noGaps: it has no ledgers.
	noGaps bool
	// hint overrides the hint of "not owner".
	hint *string

	arrivals   int   // Allocs that were sent, executed or not
	batches    []int // keys of each Alloc or Current
	timeouts   []uint32
	fetches    []time.Time
	watches    int
	gapsAsked  int
	keyWatches int
	keysOpen   int
	open       int // connections
	// streams has what ends each that is open.
	streams map[*context.CancelCauseFunc]struct{}
}

// newFake has the given nodes, which share the sections.
func newFake(addrs ...string) *fakeCluster {
	c := &fakeCluster{fake.New("demo", fakeSections), map[string]*fakeNode{}}
	c.ID = "id-1"
	c.Fails = func(n *fake.Node, key string, f *seqpb.Failure) *seqpb.Failure { return c.nodes[n.Addr].fails(key, f) }
	c.change(func() {
		for _, a := range addrs {
			c.add(a)
		}
		for i := range c.Sections {
			c.assign(terms.Section(i), addrs[i%len(addrs)])
		}
		c.Push()
	})
	return c
}

func (c *fakeCluster) add(addr string) *fakeNode {
	n := &fakeNode{Node: c.Add("node-"+addr, addr), c: c, streams: map[*context.CancelCauseFunc]struct{}{}}
	c.nodes[addr] = n
	return n
}

// change runs f under the lock, for the test to break things.
func (c *fakeCluster) change(f func()) {
	c.Change(func() {
		f()
		for _, n := range c.nodes {
			for end := range n.streams {
				if n.down {
					(*end)(io.ErrUnexpectedEOF)
				}
			}
		}
	})
}

// block has the calls to a node hang until what it answers is closed.
func (c *fakeCluster) block(addr string) chan struct{} {
	stuck := make(chan struct{})
	c.change(func() { c.nodes[addr].stuck = stuck })
	return stuck
}

// succeeds tells the test of a call's error.
func succeeds(_ any, err error) func(*testing.T) {
	return func(t *testing.T) {
		if err != nil {
			t.Error(err)
		}
	}
}

// assign gives a section to a node, "" for nobody. Watchers hear of it with Push.
func (c *fakeCluster) assign(s terms.Section, addr string) {
	if addr == "" {
		c.Assign(s, nil)
		return
	}
	c.Assign(s, c.nodes[addr].Node)
}

// moveAll gives every section to a node.
func (c *fakeCluster) moveAll(addr string) {
	for i := range c.Sections {
		c.assign(terms.Section(i), addr)
	}
}

// remove takes a node out of the table; it may still answer.
func (c *fakeCluster) remove(addr string) {
	c.Version++
	c.nodes[addr].Session = 0
}

// inSection is a uid that lies in a section.
func inSection(s terms.Section) uint64 { return uint64(s) * terms.BlockSize }

// Dial makes the cluster a client.Transport.
func (c *fakeCluster) Dial(addr string) (client.Conn, error) {
	n := c.nodes[addr]
	if n == nil {
		return nil, fmt.Errorf("no such host %q", addr)
	}
	c.change(func() { n.open++ })
	return &fakeConn{n: n}, nil
}

const stillCold = "there is no leader"

// fails is what the node says of a key.
func (n *fakeNode) fails(key string, f *seqpb.Failure) *seqpb.Failure {
	_, key, _ = strings.Cut(key, "/")
	if n.fail != nil {
		if code := n.fail(key); code != seqpb.Code_CODE_OK {
			return &seqpb.Failure{Code: code, Message: "as the test wants"}
		}
	}
	if n.cold != nil && n.cold(key) {
		return &seqpb.Failure{Code: seqpb.Code_CODE_NOT_READY, Message: stillCold}
	}
	if f == nil && n.deny {
		f = &seqpb.Failure{Code: seqpb.Code_CODE_NOT_OWNER, Message: "moved", OwnerAddr: n.Addr}
	}
	if f != nil && n.hint != nil {
		f.OwnerAddr = *n.hint
	}
	return f
}

type fakeConn struct {
	n      *fakeNode
	closed bool
}

func (f *fakeConn) Close() error {
	f.n.c.change(func() {
		if !f.closed {
			f.closed = true
			f.n.open--
		}
	})
	return nil
}

// arrive is what every call goes through before it is executed.
func (f *fakeConn) arrive(ctx context.Context) error {
	var n fakeNode
	closed := false
	f.n.c.change(func() { n, closed = *f.n, f.closed })
	if closed {
		return &client.NotSent{Err: errors.New("connection is closed")}
	}
	if n.down {
		return &client.NotSent{Err: errors.New("connection refused")}
	}
	if err := await(ctx, n.stuck); err != nil {
		return err
	}
	return pause(ctx, n.latency)
}

// await waits for c to be closed; nil is.
func await(ctx context.Context, c chan struct{}) error {
	if c == nil {
		return nil
	}
	select {
	case <-c:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func pause(ctx context.Context, d time.Duration) error {
	if d == 0 {
		return nil
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func texts(uids []uint64, names []string) []string {
	keys := slices.Clone(names)
	for _, u := range uids {
		keys = append(keys, fmt.Sprint(u))
	}
	return keys
}

// taken notes a batch, or refuses it.
func (f *fakeConn) taken(keys []string) (err error) {
	f.n.c.change(func() {
		f.n.batches = append(f.n.batches, len(keys))
		if f.n.refuse != nil {
			err = f.n.refuse(keys)
		}
	})
	return err
}

// lost is why an answer does not come.
func (f *fakeConn) lost() (err error) {
	f.n.c.change(func() {
		if f.n.mute {
			err = errors.New("connection reset by peer")
		}
	})
	return err
}

func (f *fakeConn) StartAlloc(deadline time.Time, req *seqpb.AllocRequest, told func(*seqpb.AllocReply, error)) client.Started {
	return startCall(deadline, told, func(ctx context.Context) (*seqpb.AllocReply, error) {
		f.n.c.change(func() { f.n.arrivals++ })
		if err := f.arrive(ctx); err != nil {
			return nil, err
		}
		var held chan struct{}
		f.n.c.change(func() {
			held = f.n.held
			f.n.timeouts = append(f.n.timeouts, req.TimeoutMs)
		})
		if err := f.taken(texts(req.Uids, req.Names)); err != nil {
			return nil, err
		}
		rep, err := f.n.Alloc(ctx, req)
		if err != nil {
			return nil, err
		}
		if err := f.lost(); err != nil {
			return nil, err
		}
		if slices.ContainsFunc(rep.Failures, func(x *seqpb.Failure) bool { return x.Message == stillCold }) {
			if req.Incremental && !f.n.released {
				return f.answerLater(ctx, req, rep, told)
			}
			if err := pause(ctx, time.Duration(req.TimeoutMs)*time.Millisecond); err != nil {
				return nil, err
			}
		}
		return rep, await(ctx, held)
	})
}

// answerLater tells the answers of rep, and tries the cold keys again each millisecond until the request's time is over.
func (f *fakeConn) answerLater(ctx context.Context, req *seqpb.AllocRequest, rep *seqpb.AllocReply, told func(*seqpb.AllocReply, error)) (*seqpb.AllocReply, error) {
	index, uids := make([]uint32, len(req.Uids)), req.Uids
	for i := range index {
		index[i] = uint32(i)
	}
	for end := time.Now().Add(time.Duration(req.TimeoutMs) * time.Millisecond); len(rep.Failures) > 0 && time.Now().Before(end); {
		part := &seqpb.AllocReply{More: true}
		var coldIndex []uint32
		var cold []uint64
		for i, first := range rep.First {
			if first == 0 {
				coldIndex, cold = append(coldIndex, index[i]), append(cold, uids[i])
			} else {
				part.Index, part.First = append(part.Index, index[i]), append(part.First, first)
			}
		}
		told(part, nil)
		index, uids = coldIndex, cold
		err := pause(ctx, time.Millisecond)
		if err == nil {
			rep, err = f.n.Alloc(ctx, &seqpb.AllocRequest{Space: req.Space, Uids: uids})
		}
		if err != nil {
			return nil, err
		}
	}
	rep.Index = index
	return rep, nil
}

func (f *fakeConn) StartCurrent(deadline time.Time, req *seqpb.CurrentRequest, told func(*seqpb.CurrentReply, error)) client.Started {
	return startCall(deadline, told, func(ctx context.Context) (*seqpb.CurrentReply, error) {
		err := f.arrive(ctx)
		if err == nil {
			err = f.taken(texts(req.Uids, req.Names))
		}
		if err == nil {
			err = f.lost()
		}
		if err != nil {
			return nil, err
		}
		return f.n.Current(ctx, req)
	})
}

func startCall[R any](deadline time.Time, told func(*R, error), call func(context.Context) (*R, error)) client.Started {
	ctx, cancel := context.WithDeadline(context.Background(), deadline)
	go func() {
		defer cancel()
		rep, err := call(ctx)
		if errors.Is(err, context.Canceled) {
			err = context.DeadlineExceeded
		}
		if err != nil {
			rep = nil
		}
		told(rep, err)
	}()
	return started(cancel)
}

type started func()

func (s started) Cancel() { s() }

func (f *fakeConn) Gaps(ctx context.Context, req *seqpb.GapsRequest) (*seqpb.GapsReply, error) {
	if err := f.arrive(ctx); err != nil {
		return nil, err
	}
	none := false
	f.n.c.change(func() {
		f.n.gapsAsked++
		none = f.n.noGaps
	})
	if none {
		return nil, status.Refusef(seqpb.Code_CODE_NOT_OWNER, "not of this set")
	}
	return f.n.Gaps(ctx, req)
}

func (f *fakeConn) GetRoutes(ctx context.Context, req *seqpb.RoutesRequest) (*seqpb.RouteTable, error) {
	if err := f.arrive(ctx); err != nil {
		return nil, err
	}
	f.n.c.change(func() { f.n.fetches = append(f.n.fetches, time.Now()) })
	return f.n.GetRoutes(ctx, req)
}

func (f *fakeConn) WatchRoutes(ctx context.Context, req *seqpb.RoutesRequest) (client.RouteStream, error) {
	if err := f.arrive(ctx); err != nil {
		return nil, err
	}
	f.n.c.change(func() { f.n.watches++ })
	return openStream(ctx, f.n, func(s *fakeStream[seqpb.RouteTable]) error { return f.n.WatchRoutes(req, s) }), nil
}

func (f *fakeConn) WatchKeys(ctx context.Context, req *seqpb.WatchKeysRequest) (client.KeyStream, error) {
	if err := f.arrive(ctx); err != nil {
		return nil, err
	}
	var err error
	f.n.c.change(func() {
		f.n.keyWatches++
		if f.n.refuse != nil {
			err = f.n.refuse(texts(req.Uids, req.Names))
		}
		if err == nil {
			f.n.keysOpen++
		}
	})
	if err != nil {
		return nil, err
	}
	s := openStream(ctx, f.n, func(s *fakeStream[seqpb.KeyValues]) error { return f.n.WatchKeys(req, s) })
	s.closed = func() { f.n.keysOpen-- }
	return s, nil
}

// fakeStream is both ends of a subscription.
type fakeStream[M any] struct {
	n      *fakeNode
	ctx    context.Context
	end    context.CancelCauseFunc
	in     chan *M
	begun  bool          // a message was sent
	over   chan struct{} // closed when err is why there is no more
	err    error
	closed func()
}

func openStream[M any](ctx context.Context, n *fakeNode, serve func(*fakeStream[M]) error) *fakeStream[M] {
	s := &fakeStream[M]{n: n, in: make(chan *M), over: make(chan struct{}), closed: func() {}}
	s.ctx, s.end = context.WithCancelCause(ctx)
	n.c.change(func() { n.streams[&s.end] = struct{}{} })
	go func() {
		defer close(s.over)
		if s.err = serve(s); s.ctx.Err() != nil {
			s.err = context.Cause(s.ctx)
		} else if s.err == nil {
			s.err = io.EOF
		}
	}()
	return s
}

func (s *fakeStream[M]) Context() context.Context { return s.ctx }

func (s *fakeStream[M]) Send(m *M) error {
	var stuck chan struct{}
	silent := false
	s.n.c.change(func() { stuck, silent = s.n.stuck, s.n.silent })
	if silent && s.begun {
		<-s.ctx.Done()
	}
	if err := await(s.ctx, stuck); err != nil {
		return err
	}
	s.begun = true
	select {
	case s.in <- m:
		return nil
	case <-s.ctx.Done():
		return s.ctx.Err()
	}
}

func (s *fakeStream[M]) Recv() (*M, error) {
	select {
	case m := <-s.in:
		return m, nil
	case <-s.over:
		return nil, s.err
	}
}

func (s *fakeStream[M]) Close() error {
	s.end(context.Canceled)
	<-s.over
	s.n.c.change(func() {
		delete(s.n.streams, &s.end)
		s.closed()
	})
	return nil
}

// dial makes a client of the cluster that is closed with the test; closing it
// proves that nothing is left open.
func dial(t *testing.T, c *fakeCluster, opts ...client.Option) *client.Client {
	t.Helper()
	servers := slices.Sorted(maps.Keys(c.nodes))
	cl, err := client.Dial(t.Context(), servers, append([]client.Option{client.WithTransport(c), client.WithSeed(1)}, opts...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := cl.Close(); err != nil {
			t.Error(err)
		}
		c.change(func() {
			for _, n := range c.nodes {
				if n.open != 0 {
					t.Errorf("%d connections to %s are left open", n.open, n.Addr)
				}
			}
		})
	})
	return cl
}

// dial2 is dial with one bootstrap server, so that routes are asked of and
// watched at the others only once they are known.
func dial2(t *testing.T, c *fakeCluster, server string, opts ...client.Option) *client.Client {
	t.Helper()
	cl, err := client.Dial(t.Context(), []string{server}, append([]client.Option{client.WithTransport(c), client.WithSeed(1)}, opts...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cl.Close() })
	return cl
}

func (n *fakeNode) rpcs() (made int) {
	n.c.change(func() { made = len(n.batches) })
	return made
}

// liar answers every Alloc with the same reply.
type liar struct {
	*fakeCluster
	rep *seqpb.AllocReply
}

type liarConn struct {
	client.Conn
	rep *seqpb.AllocReply
}

func (l liar) Dial(addr string) (client.Conn, error) {
	c, err := l.fakeCluster.Dial(addr)
	return liarConn{c, l.rep}, err
}

func (l liarConn) StartAlloc(_ time.Time, _ *seqpb.AllocRequest, told func(*seqpb.AllocReply, error)) client.Started {
	go told(l.rep, nil)
	return started(func() {})
}

var errDeadline = context.DeadlineExceeded

// watches are the streams of keys that a node has been asked for.
func (c *fakeCluster) watches(addr string) (n int) {
	c.change(func() { n = c.nodes[addr].keyWatches })
	return n
}
