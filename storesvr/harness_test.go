package storesvr

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest"

	"github.com/seqsvr/seqsvr/internal/clock"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/leaderconn"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/admin"
	"github.com/seqsvr/seqsvr/storesvr/moves"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/durable"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/raftnet"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

const (
	testTTL     = 2 * time.Second
	testCluster = "test"
	testSet     = "s1"
)

// A group is a Raft group that uses the in-memory transport and simulated time.
type group struct {
	t    *testing.T
	n    int
	tune func(*Config)
	// optional wrapper for each node's transport
	wrap func(*raft.InmemTransport) raft.Transport
	// likeTCP makes requests time out, and heartbeats bypass the other requests, as in production.
	likeTCP bool
	// roundTrip delays entries and heartbeats.
	roundTrip time.Duration
	mu        sync.Mutex
	nodes     map[string]*Node
	trs       map[string]*raft.InmemTransport
	wires     map[string]*wire
	disks     map[string]durable.Storage
	// nodes that are partitioned from all others
	cut    map[string]bool
	allocs []*alloc
}

// simulate starts a Raft group in simulated time and runs the test function against it.
func simulate(t *testing.T, nodes int, tune func(*Config), play func(t *testing.T, g *group)) {
	t.Helper()
	simulateOver(t, nodes, tune, nil, play)
}

// simulateOver is like simulate, but lets the caller wrap each node's transport.
func simulateOver(t *testing.T, nodes int, tune func(*Config), wrap func(*raft.InmemTransport) raft.Transport, play func(t *testing.T, g *group)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		g := emptyGroup(t, nodes, tune)
		g.wrap = wrap
		// Give Raft's leftover goroutines time to exit.
		defer time.Sleep(30 * time.Second)
		defer g.stop()
		g.startAll()
		play(t, g)
	})
}

func emptyGroup(t *testing.T, n int, tune func(*Config)) *group {
	g := &group{t: t, n: n, tune: tune, nodes: map[string]*Node{}, trs: map[string]*raft.InmemTransport{}, wires: map[string]*wire{}, disks: map[string]durable.Storage{}, cut: map[string]bool{}}
	for i := range n {
		g.disks[nodeID(i)] = durable.MemoryStorage()
	}
	return g
}

func (g *group) startAll() {
	for i := range g.n {
		g.start(nodeID(i))
	}
}

func nodeID(i int) string       { return fmt.Sprintf("n%d", i+1) }
func raftAddr(id string) string { return id + ":7101" }
func rpcAddr(id string) string  { return id + ":7100" }

func testPeers(n int) []state.StoreNode {
	var peers []state.StoreNode
	for i := range n {
		id := nodeID(i)
		peers = append(peers, state.StoreNode{ID: id, RaftAddr: raftAddr(id), RPCAddr: rpcAddr(id)})
	}
	return peers
}

func testConfig(id string, n int) Config {
	return Config{
		ID: id, Cluster: testCluster, Set: testSet, RPCAddr: rpcAddr(id), RaftAddr: raftAddr(id),
		Peers: testPeers(n), Bootstrap: true, Sections: 16, LeaseTTL: testTTL, Clock: clock.Go(),
	}
}

func testLogger(t testing.TB) *zap.Logger {
	if testing.Verbose() {
		return testenv.Logger(t, zaptest.Level(zap.InfoLevel))
	}
	return zap.NewNop()
}

func (g *group) start(id string) *Node {
	g.t.Helper()
	cfg := testConfig(id, g.n)
	cfg.Logger = testLogger(g.t)
	cfg.DialAdmin = func(addr string) (admin.Conn, error) { return g.admin(addr) }
	if g.tune != nil {
		g.tune(&cfg)
	}
	_, tr := raft.NewInmemTransport(raft.ServerAddress(raftAddr(id)))
	if g.likeTCP {
		_, tr = raft.NewInmemTransportWithTimeout(tr.LocalAddr(), raftnet.IOTimeout)
	}
	g.mu.Lock()
	g.trs[id] = tr
	g.mu.Unlock()
	g.connect()
	var wrapped raft.Transport = tr
	if g.wrap != nil {
		wrapped = g.wrap(tr)
	}
	w := &wire{Transport: wrapped, g: g, id: id, met: map[string]raftnet.Host{}}
	g.mu.Lock()
	g.wires[id] = w
	g.mu.Unlock()
	n, err := Start(cfg, g.disks[id], w)
	if err != nil {
		g.t.Fatalf("start %s: %v", id, err)
	}
	g.mu.Lock()
	g.nodes[id] = n
	g.mu.Unlock()
	return n
}

func (g *group) connect() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for a, ta := range g.trs {
		for b, tb := range g.trs {
			if a == b {
				continue
			}
			if g.cut[a] || g.cut[b] {
				ta.Disconnect(raft.ServerAddress(raftAddr(b)))
			} else {
				ta.Connect(raft.ServerAddress(raftAddr(b)), tb)
			}
		}
	}
}

func (g *group) setCut(id string, cut bool) {
	g.mu.Lock()
	g.cut[id] = cut
	g.mu.Unlock()
	g.connect()
}

func (g *group) kill(id string) {
	g.setCut(id, true)
	g.mu.Lock()
	n := g.nodes[id]
	delete(g.nodes, id)
	delete(g.trs, id)
	delete(g.wires, id)
	g.mu.Unlock()
	n.Kill()
	g.setCut(id, false)
}

// stop closes all sessions and then stops the nodes gracefully, one at a time.
func (g *group) stop() {
	for _, a := range g.allocs {
		a.crash()
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for _, id := range slices.Sorted(maps.Keys(g.nodes)) {
		if err := g.nodes[id].Stop(ctx); err != nil {
			g.t.Errorf("stop %s: %v", id, err)
		}
	}
}

// leader waits for an active, unpartitioned leader and returns it.
func (g *group) leader() *Node {
	g.t.Helper()
	for range 2000 {
		g.mu.Lock()
		for id, n := range g.nodes {
			if ok, _ := n.Leading(); ok && !g.cut[id] {
				g.mu.Unlock()
				return n
			}
		}
		g.mu.Unlock()
		time.Sleep(10 * time.Millisecond)
	}
	g.t.Fatal("no leader")
	return nil
}

func (g *group) follower() *Node {
	l := g.leader()
	g.mu.Lock()
	defer g.mu.Unlock()
	for i := range g.n {
		if n := g.nodes[nodeID(i)]; n != nil && n != l {
			return n
		}
	}
	g.t.Fatal("no follower")
	return nil
}

func (g *group) admin(addr string) (admin.Conn, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for id, n := range g.nodes {
		if rpcAddr(id) == addr {
			return directAdmin{n.admin}, nil
		}
	}
	return nil, errors.New("nobody listens at " + addr)
}

type directAdmin struct{ *admin.Service }

// atLeader makes a call on node n and follows a redirect to the leader, as seqctl does.
func atLeader[R leaderconn.Reply](g *group, n *Node, call func(*admin.Service) (R, error)) (r R, err error) {
	err = leaderconn.New(g.admin).Once(context.Background(), []string{n.cfg.RPCAddr}, false, func(_ context.Context, c admin.Conn) (_ *seqpb.Refusal, err error) {
		r, err = call(c.(directAdmin).Service)
		return r.GetRefusal(), err
	})
	if leaderconn.RefusalOf(err) != nil {
		return r, nil
	}
	return r, err
}

func (directAdmin) Close() error { return nil }

func uid(n uint64) terms.Key { return terms.Key{Space: 1, Hi: n} }

func metaOf(t *testing.T, n *Node) state.Meta {
	t.Helper()
	m, _, err := stateOf(n)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func stateOf(n *Node) (m state.Meta, applied uint64, err error) {
	err = n.group.Read(func(st *state.State) { m, applied = st.Meta.Clone(), st.Applied })
	m.Events = state.Events{} // the event log changes asynchronously, so exclude it from comparisons
	return m, applied, err
}

type ownSet struct{ *moves.Service }

func (ownSet) Close() error { return nil }
