package allocsvr

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/arena/region"
	"github.com/seqsvr/seqsvr/allocsvr/issue"
	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/allocsvr/storelink"
	"github.com/seqsvr/seqsvr/allocsvr/storetest"
	"github.com/seqsvr/seqsvr/internal/clock"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const (
	requestIDBytes = issue.IDBytes
	handOverWait   = 250 * time.Millisecond
	// With pageEach sections, each block of a test's uids needs a page of its own, so few fill an arena.
	pageEach = 3000
)

// rig is a test store and its AllocSvrs, running in a synctest bubble. Nodes still running at the
// end of a test are killed.
type rig struct {
	t     *testing.T
	store *storetest.Store
	peers *storetest.Peers
	nodes map[string]*node
}

// node is a machine with at most one AllocSvr process.
type node struct {
	*Server
	name    string
	net     *storetest.Net
	memory  *region.Heap
	cfg     Config
	closing []context.CancelFunc
}

func inRig(t *testing.T, cfg storetest.Config, f func(r *rig)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		r := &rig{t: t, store: storetest.New(cfg), peers: &storetest.Peers{}, nodes: map[string]*node{}}
		defer r.store.Close()
		defer func() {
			for _, n := range r.nodes {
				n.Kill()
				for _, end := range n.closing {
					end()
				}
			}
			if err := r.store.Check(); err != nil {
				t.Errorf("state after the test: %v", err)
			}
		}()
		f(r)
	})
}

// boot starts a node's process. A node that ran before keeps its arena.
func (r *rig) boot(name string, change ...func(*Config)) *node {
	r.t.Helper()
	n := r.nodes[name]
	if n == nil {
		n = &node{name: name, net: &storetest.Net{}, memory: region.NewHeap(name, 0)}
		n.net.SetDelay(time.Millisecond)
		r.nodes[name] = n
	}
	n.cfg = Config{
		Node: name, Cluster: "test", Addr: name + ":1", Stores: []string{"store-1", "store-2"}, Dial: r.store.Dial(n.net),
		DialPeer: r.peers.Dial, Region: n.memory, BootID: "boot", Steps: sections.Fixed(100), Clock: clock.Go(),
		Jitter: func(d time.Duration) time.Duration { return d },
		// Most tests use uids to check the recording and the eviction of idle keys.
		Spaces: map[string]SpaceConfig{"uid": {Resident: new(false)}},
	}
	for _, c := range change {
		c(&n.cfg)
	}
	s, err := Start(n.cfg)
	if err != nil {
		r.t.Fatal(err)
	}
	n.Server = s
	r.peers.Listen(n.cfg.Addr, s)
	time.Sleep(20 * time.Millisecond)
	return n
}

// settle sleeps long enough for in-flight operations and prefetches to finish.
func settle() { time.Sleep(2 * storelink.PrefetchDelay) }

func uid(u uint64) terms.Key { return terms.Key{Space: 1, Hi: u} }

func (n *node) take(t *testing.T, k terms.Key, count uint32) issue.Result {
	t.Helper()
	r, err := n.Local().AllocOne(context.Background(), k, count, nil)
	if err != nil {
		t.Fatalf("%s: %d of %v: %v", n.name, count, k, err)
	}
	return r
}

func (n *node) wantNext(t *testing.T, k terms.Key, want terms.Seq) {
	t.Helper()
	if r := n.take(t, k, 1); r.First != want || r.GapTo != 0 {
		t.Fatalf("%s: key %v: got %+v, want first %d and no gap", n.name, k, r, want)
	}
}

func (n *node) wantFailure(t *testing.T, k terms.Key, code seqpb.Code) *status.Failure {
	t.Helper()
	r, err := n.Local().AllocOne(context.Background(), k, 1, nil)
	f := failureOf(err)
	if f.Code != code {
		t.Fatalf("%s: key %v: got %+v, %v; want %v", n.name, k, r, err, code)
	}
	return f
}

func failureOf(err error) *status.Failure {
	if f, ok := errors.AsType[*status.Failure](err); ok {
		return f
	}
	return &status.Failure{}
}

// currentOne reads one key, and waits for a starting node as AllocOne does.
func (s *Server) currentOne(ctx context.Context, key terms.Key) (terms.Seq, error) {
	sv, err := s.awaitServing(func() context.Context { return ctx }, s.cfg.MaxWait)
	if err != nil {
		return 0, err
	}
	reads := []issue.Read{{Key: key}}
	sv.issuer.ReadCold(ctx, reads, sv.issuer.ReadReady(reads), s.cfg.MaxWait)
	return reads[0].Value, reads[0].Err
}

func (n *node) wantCurrent(t *testing.T, k terms.Key, want terms.Seq) {
	t.Helper()
	if got, err := n.currentOne(context.Background(), k); err != nil || got != want {
		t.Fatalf("%s: current of %v is %d, %v; want %d", n.name, k, got, err, want)
	}
}

func (s *Server) AdvanceEach(ctx context.Context, asks []issue.Advance, wait time.Duration) {
	sv, err := s.Local().servingFor(len(asks))
	for i := range asks {
		if err == nil && !sv.Spaces().Have(asks[i].Key) {
			err = invalid("there is no space %d", asks[i].Key.Space)
		}
		if err == nil && asks[i].To > terms.MaxSeq {
			err = invalid("a counter cannot be at %d: the last number is %d", asks[i].To, terms.MaxSeq)
		}
	}
	if err != nil {
		for i := range asks {
			asks[i].Err = err
		}
		return
	}
	sv.issuer.Advance(ctx, asks, min(wait, s.cfg.MaxWait))
}
