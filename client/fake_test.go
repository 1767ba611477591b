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
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/fake"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const fakeSections = 16

// fakeCluster is a fake cluster with fault injection. It also implements frames.Transport.
type fakeCluster struct {
	*fake.Cluster
	nodes map[string]*fakeNode
	// provisional marks the whole tables that GetRoutes returns, as the nodes of a closed Set do.
	provisional bool
}

// fakeNode is a fake node and its connections. Modify its fields only inside fakeCluster.change.
type fakeNode struct {
	*fake.Node
	c           *fakeCluster
	down        bool          // the node refuses connections
	stuck       chan struct{} // if not nil, calls block until it is closed or their context ends
	dropReplies bool          // the node executes calls but drops the replies
	held        chan struct{} // if not nil, Alloc executes but its reply waits until this is closed
	silent      bool          // subscriptions stay open but send nothing after the first message
	congested   bool          // the node reports congestion with each allocation
	tookMs      uint32        // the time that the node reports for each allocation
	prefer      string        // the node that it recommends for exact spaces
	latency     time.Duration
	// If the fail function returns a code other than OK for a key, the node reports that code.
	fail func(key string) seqpb.Code
	// The cold function reports whether the node must load a key from the stores before it can
	// serve it. Calls for such a key block.
	cold func(key string) bool
	// wholeBatches makes the node send one reply per batch, as the protocol allows, so that one slow
	// key delays the rest.
	wholeBatches bool
	// If the refuse function returns an error, the node rejects the whole request.
	refuse func(keys []string) error
	// deny makes the node answer NOT_OWNER for every key.
	deny bool
	// noGaps makes Gaps calls fail with NOT_OWNER.
	noGaps bool
	// leaderless makes them fail with NOT_READY.
	leaderless bool
	// The hint field, if set, overrides the owner address in NOT_OWNER replies.
	hint *string

	arrivals     int   // Alloc requests received, whether executed or not
	batches      []int // number of keys in each Alloc or Current request
	timeouts     []uint32
	readTimeouts []uint32
	requestIDs   []string
	fetches      []time.Time
	watches      int
	gapsAsked    int
	keyWatches   int
	keysOpen     int
	open         int
	// streams holds the cancel function of each open stream.
	streams map[*context.CancelCauseFunc]struct{}
}

func newFake(addrs ...string) *fakeCluster {
	c := &fakeCluster{Cluster: fake.New("demo", fakeSections), nodes: map[string]*fakeNode{}}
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

// The change method runs f under the cluster's lock, and then ends the streams of nodes that are
// down.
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

// block makes calls to a node hang until the returned channel is closed.
func (c *fakeCluster) block(addr string) chan struct{} {
	stuck := make(chan struct{})
	c.change(func() { c.nodes[addr].stuck = stuck })
	return stuck
}

// succeeds returns a function that fails the test if err is not nil.
func succeeds(_ any, err error) func(*testing.T) {
	return func(t *testing.T) {
		if err != nil {
			t.Error(err)
		}
	}
}

// assign gives a section to a node, or unassigns it if addr is "". Subscribed clients are not
// notified until the test calls Push.
func (c *fakeCluster) assign(s terms.Section, addr string) {
	if addr == "" {
		c.Assign(s, nil)
		return
	}
	c.Assign(s, c.nodes[addr].Node)
}

func (c *fakeCluster) moveAll(addr string) {
	for i := range c.Sections {
		c.assign(terms.Section(i), addr)
	}
}

// remove drops a node from the route table. The node still answers calls.
func (c *fakeCluster) remove(addr string) {
	c.Version++
	c.nodes[addr].Session = 0
}

func inSection(s terms.Section) uint64 { return uint64(s) * terms.BlockSize }

func (c *fakeCluster) Dial(addr string, cluster func() string) (frames.Conn, error) {
	n := c.nodes[addr]
	if n == nil {
		return nil, fmt.Errorf("no such host %q", addr)
	}
	c.change(func() { n.open++ })
	return &fakeConn{n: n}, nil
}

const stillCold = "there is no leader"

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

func (f *fakeConn) arrive(ctx context.Context) error {
	var n fakeNode
	closed := false
	f.n.c.change(func() { n, closed = *f.n, f.closed })
	if closed {
		return &status.NotSent{Err: errors.New("connection is closed")}
	}
	if n.down {
		return &status.NotSent{Err: errors.New("connection refused")}
	}
	if err := await(ctx, n.stuck); err != nil {
		return err
	}
	return pause(ctx, n.latency)
}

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

func (f *fakeConn) taken(keys []string) (err error) {
	f.n.c.change(func() {
		f.n.batches = append(f.n.batches, len(keys))
		if f.n.refuse != nil {
			err = f.n.refuse(keys)
		}
	})
	return err
}

func (f *fakeConn) lost() (err error) {
	f.n.c.change(func() {
		if f.n.dropReplies {
			err = errors.New("connection reset by peer")
		}
	})
	return err
}

func (f *fakeConn) StartAlloc(deadline time.Time, req *seqpb.AllocRequest, told func(*seqpb.AllocReply, error)) frames.Started {
	return startCall(deadline, told, func(ctx context.Context) (*seqpb.AllocReply, error) {
		f.n.c.change(func() { f.n.arrivals++ })
		if err := f.arrive(ctx); err != nil {
			return nil, err
		}
		var held chan struct{}
		f.n.c.change(func() {
			held = f.n.held
			f.n.timeouts = append(f.n.timeouts, req.TimeoutMs)
			for _, id := range req.RequestIds {
				f.n.requestIDs = append(f.n.requestIDs, string(id))
			}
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
		f.n.c.change(func() { rep.Congested, rep.Prefer, rep.TookMs = f.n.congested, f.n.prefer, f.n.tookMs })
		if slices.ContainsFunc(rep.Failures, func(x *seqpb.Failure) bool { return x.Message == stillCold }) {
			if req.Incremental && !f.n.wholeBatches {
				return f.answerLater(ctx, req, rep, told)
			}
			if err := pause(ctx, time.Duration(req.TimeoutMs)*time.Millisecond); err != nil {
				return nil, err
			}
		}
		return rep, await(ctx, held)
	})
}

// answerLater replies at once for the keys that succeeded. It retries the blocked keys every
// millisecond until the request times out.
func (f *fakeConn) answerLater(ctx context.Context, req *seqpb.AllocRequest, rep *seqpb.AllocReply, told func(*seqpb.AllocReply, error)) (*seqpb.AllocReply, error) {
	index, uids := make([]uint32, len(req.Uids)), req.Uids
	for i := range index {
		index[i] = uint32(i)
	}
	for end := time.Now().Add(time.Duration(req.TimeoutMs) * time.Millisecond); len(rep.Failures) > 0 && time.Now().Before(end); {
		part := &seqpb.AllocReply{More: true, Congested: rep.Congested}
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

func (f *fakeConn) StartCurrent(deadline time.Time, req *seqpb.CurrentRequest, told func(*seqpb.CurrentReply, error)) frames.Started {
	return startCall(deadline, told, func(ctx context.Context) (*seqpb.CurrentReply, error) {
		f.n.c.change(func() { f.n.readTimeouts = append(f.n.readTimeouts, req.TimeoutMs) })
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

func startCall[R any](deadline time.Time, told func(*R, error), call func(context.Context) (*R, error)) frames.Started {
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
	none, leaderless := false, false
	var refusal error
	f.n.c.change(func() {
		f.n.gapsAsked++
		none, leaderless = f.n.noGaps, f.n.leaderless
		if f.n.refuse != nil {
			refusal = f.n.refuse(nil)
		}
	})
	// A node that is only slow answers a probe, which has no deadline.
	if _, hasDeadline := ctx.Deadline(); refusal != nil && (hasDeadline || status.IsOverloaded(refusal)) {
		return nil, refusal
	}
	if leaderless {
		return nil, status.Refusef(seqpb.Code_CODE_NOT_READY, stillCold)
	}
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
	table, err := f.n.GetRoutes(ctx, req)
	if err == nil {
		f.n.c.change(func() { table.Provisional = f.n.c.provisional && req.Set == "" })
	}
	return table, err
}

// dial returns a client of the cluster. At the end of the test it closes the client, and checks
// that no connection is left open.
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

// dialOne is like dial, but gives the client only one server's address, so that it must discover
// the others.
func dialOne(t *testing.T, c *fakeCluster, server string, opts ...client.Option) *client.Client {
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

type fixedReplyTransport struct {
	*fakeCluster
	rep *seqpb.AllocReply
}

type fixedReplyConn struct {
	frames.Conn
	rep *seqpb.AllocReply
}

func (l fixedReplyTransport) Dial(addr string, cluster func() string) (frames.Conn, error) {
	c, err := l.fakeCluster.Dial(addr, cluster)
	return fixedReplyConn{c, l.rep}, err
}

func (l fixedReplyConn) StartAlloc(_ time.Time, _ *seqpb.AllocRequest, told func(*seqpb.AllocReply, error)) frames.Started {
	go told(l.rep, nil)
	return started(func() {})
}

var errDeadline = context.DeadlineExceeded
