package storesvr

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/admin"
	"github.com/seqsvr/seqsvr/storesvr/moves"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// multiSet is a simulated cluster of several Sets. Set s1 holds the map from key ranges to Sets.
type multiSet struct {
	t  *testing.T
	mu sync.Mutex
	of map[string]*group
	// Sets that are partitioned from the other Sets
	down      map[string]bool
	partState func(*seqpb.PartStateReply) error
	// oldDirectory makes the first Set report a cluster version below state.MinVersion to the others.
	oldDirectory atomic.Bool
	// foreign is an address at which a store of another cluster answers the polls of the directory.
	foreign atomic.Value
	// needsOwners enables the check that a migration's target Set has an AllocSvr. Most tests leave
	// it off.
	needsOwners bool
	atStep      func(step string)
	tune        func(*Config)
}

func setNodeAddr(set, id string) string { return set + "-" + rpcAddr(id) }

func (w *multiSet) stores(set string) (out []string) {
	for i := range w.of[set].n {
		out = append(out, setNodeAddr(set, nodeID(i)))
	}
	return out
}

// simulateSets starts Sets with the given numbers of nodes in simulated time, and runs the test
// function against them.
func simulateSets(t *testing.T, nodes map[string]int, tune func(*Config), play func(t *testing.T, w *multiSet)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := &multiSet{t: t, of: map[string]*group{}, down: map[string]bool{}, tune: tune}
		for set, n := range nodes {
			w.of[set] = emptyGroup(t, n, func(c *Config) { w.configure(set, c) })
		}
		defer time.Sleep(30 * time.Second)
		for _, set := range slices.Sorted(maps.Keys(w.of)) {
			g := w.of[set]
			g.startAll()
			defer g.stop()
			g.leader()
			if set == "s1" {
				continue
			}
			ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
			rep, err := w.of["s1"].leader().admin.SetCreate(ctx, &seqpb.SetCreateRequest{Name: set, Stores: w.stores(set)})
			cancel()
			if err != nil || rep.Refusal != nil {
				t.Fatalf("create %s: %v %v", set, rep, err)
			}
		}
		play(t, w)
	})
}

func (w *multiSet) configure(set string, c *Config) {
	c.Set, c.RPCAddr = set, setNodeAddr(set, c.ID)
	for i := range c.Peers {
		c.Peers[i].RPCAddr = setNodeAddr(set, c.Peers[i].ID)
	}
	if set != "s1" {
		c.Directory = w.stores("s1")
	}
	c.PartKeys = 16
	c.DialAdmin = func(addr string) (admin.Conn, error) {
		n, err := w.node(addr)
		if err != nil {
			return nil, err
		}
		return directAdmin{n.admin}, nil
	}
	c.DialSets = func(addr string) (moves.Conn, error) { return setConn{w, set, addr}, nil }
	c.atStep = func(step string) {
		w.mu.Lock()
		f := w.atStep
		w.mu.Unlock()
		if f != nil {
			f(step)
		}
	}
	if w.tune != nil {
		w.tune(c)
	}
}

func (w *multiSet) node(addr string) (*Node, error) {
	set, rest, _ := strings.Cut(addr, "-")
	w.mu.Lock()
	g, down := w.of[set], w.down[set]
	w.mu.Unlock()
	if g != nil && !down {
		g.mu.Lock()
		defer g.mu.Unlock()
		for id, n := range g.nodes {
			if rpcAddr(id) == rest {
				return n, nil
			}
		}
	}
	return nil, fmt.Errorf("nobody listens at %s", addr)
}

// setConn is a moves.Conn that looks up the node at its address on every call.
type setConn struct {
	w          *multiSet
	from, addr string
}

// callSet calls a store of another Set, and fails if either Set is partitioned.
func callSet[R any](r setConn, call func(*moves.Service) (*R, error)) (*R, error) {
	r.w.mu.Lock()
	down := r.w.down[r.from]
	r.w.mu.Unlock()
	if down {
		return nil, errors.New("no way out")
	}
	n, err := r.w.node(r.addr)
	if err != nil {
		return nil, err
	}
	return call(n.moves)
}

func (setConn) Close() error { return nil }
func (r setConn) Directory(ctx context.Context, q *seqpb.DirectoryRequest) (*seqpb.DirectoryReply, error) {
	if r.w.foreign.Load() == r.addr {
		return &seqpb.DirectoryReply{Refusal: &seqpb.Refusal{Code: seqpb.RefusalCode_REFUSAL_WRONG_CLUSTER}}, nil
	}
	rep, err := callSet(r, func(m *moves.Service) (*seqpb.DirectoryReply, error) { return m.Directory(ctx, q) })
	if rep != nil && r.w.oldDirectory.Load() {
		rep.ClusterVersion = state.MinVersion - 1
	}
	return rep, err
}
func (r setConn) Command(ctx context.Context, q *seqpb.SetCommandRequest) (*seqpb.SetCommandReply, error) {
	return callSet(r, func(m *moves.Service) (*seqpb.SetCommandReply, error) { return m.Command(ctx, q) })
}
func (r setConn) Export(ctx context.Context, q *seqpb.ExportRequest) (*seqpb.ExportReply, error) {
	return callSet(r, func(m *moves.Service) (*seqpb.ExportReply, error) { return m.Export(ctx, q) })
}
func (r setConn) Announce(ctx context.Context, q *seqpb.AnnounceRequest) (*seqpb.AnnounceReply, error) {
	return callSet(r, func(m *moves.Service) (*seqpb.AnnounceReply, error) { return m.Announce(ctx, q) })
}

func (r setConn) Verdict(ctx context.Context, q *seqpb.VerdictRequest) (*seqpb.VerdictReply, error) {
	return callSet(r, func(m *moves.Service) (*seqpb.VerdictReply, error) { return m.Verdict(ctx, q) })
}
func (r setConn) PartState(ctx context.Context, q *seqpb.PartStateRequest) (*seqpb.PartStateReply, error) {
	rep, err := callSet(r, func(m *moves.Service) (*seqpb.PartStateReply, error) { return m.PartState(ctx, q) })
	r.w.mu.Lock()
	defer r.w.mu.Unlock()
	if rep != nil && !r.w.needsOwners {
		rep.Unserved = false
	}
	if rep != nil && r.w.partState != nil {
		if lost := r.w.partState(rep); lost != nil {
			return nil, lost
		}
	}
	return rep, err
}

func (w *multiSet) owner(set string) *alloc {
	w.t.Helper()
	return w.of[set].owner(set + "-a")
}

// ensureSession resumes the AllocSvr's session with the current leader if its stream has ended.
func (a *alloc) ensureSession(t *testing.T) {
	t.Helper()
	for range 100 {
		select {
		case <-a.done:
		default:
			return
		}
		h := hello(a.node)
		h.ResumeSession, h.ResumeIncarnation, h.ClusterId = a.welcome.Session, a.welcome.Incarnation, a.welcome.ClusterId
		a.open(h)
		time.Sleep(100 * time.Millisecond)
	}
	t.Fatalf("%s finds no leader", a.node)
}

func (w *multiSet) move(from, to string, r ...*seqpb.Range) uint64 {
	w.t.Helper()
	rep, err := w.of["s1"].leader().admin.SetMove(w.t.Context(), &seqpb.SetMoveRequest{From: from, To: to, Ranges: r})
	if err != nil || rep.Refusal != nil {
		w.t.Fatalf("move: %v %v", rep, err)
	}
	return rep.Move.Id
}

func (w *multiSet) status(id uint64) *seqpb.MoveStatus {
	w.t.Helper()
	for range 1000 {
		rep, err := w.of["s1"].leader().admin.SetMoves(w.t.Context(), &seqpb.SetMovesRequest{Id: id})
		if err == nil && rep.Refusal == nil {
			return rep.Moves[0]
		}
		time.Sleep(10 * time.Millisecond)
	}
	w.t.Fatal("nobody knows the move")
	return nil
}

func (w *multiSet) await(id uint64, within time.Duration, want string) *seqpb.MoveStatus {
	w.t.Helper()
	testenv.Eventually(w.t, within, fmt.Sprintf("move %d %s: %v", id, want, w.status(id)), func() bool { return w.status(id).State == want })
	return w.status(id)
}

// owning returns the Sets that consider themselves the owner of a key.
func (w *multiSet) owning(k terms.Key) (out []string) {
	for _, set := range slices.Sorted(maps.Keys(w.of)) {
		n := w.of[set].leader()
		_ = n.group.Read(func(st *state.State) {
			if st.Owns(k) {
				out = append(out, set)
			}
		})
	}
	return out
}

func (w *multiSet) ownedBy(k terms.Key, set string) {
	w.t.Helper()
	if got := w.owning(k); len(got) != 1 || got[0] != set {
		w.t.Fatalf("key %v is owned by %v, want %s", k, got, set)
	}
}

// requireSplit checks that the first test keys have migrated to Set s2 and the rest are still in
// s1.
func (w *multiSet) requireSplit(moved, all uint64) {
	w.t.Helper()
	for i := range all {
		w.ownedBy(uid(i*10), map[bool]string{true: "s2", false: "s1"}[i < moved])
	}
}

func uids(lo, last uint64) *seqpb.Range { return &seqpb.Range{Space: 1, Lo: lo, Last: last} }

// fill makes the owner issue the numbers 1 to 57 for each of the uids 0, 10, 20 and so on.
func (a *alloc) fill(keys int) {
	for i := range keys {
		k := uid(uint64(i) * 10)
		a.reserve(k, 100)
		a.issues(k, 57)
	}
}

// requireNoGap checks that each test key resumes counting from the given value without skipping
// numbers.
func (a *alloc) requireNoGap(keys int, last terms.Seq) {
	a.t.Helper()
	for i := range keys {
		if r := a.reserve(uid(uint64(i)*10), 100); r.Refusal != state.OK || r.Floor != last || r.GapTo != 0 {
			a.t.Fatalf("%s, key %d after %d: %+v", a.node, i*10, last, r)
		}
	}
}

func TestMigratingKeysToAnotherSetAndBackSkipsNoNumbers(t *testing.T) {
	simulateSets(t, map[string]int{"s1": 3, "s2": 3}, nil, func(t *testing.T, w *multiSet) {
		a, b := w.owner("s1"), w.owner("s2")
		const keys = 100
		a.fill(keys)
		w.ownedBy(uid(0), "s1")
		m := w.await(w.move("s1", "s2", uids(0, 799)), time.Minute, "done")
		if m.Keys != 80 || m.Parts < 5 || m.Reason != "" || m.KeysTotal != 80 || m.Checksum == "" {
			t.Errorf("%+v", m)
		}
		w.requireSplit(80, keys)
		b.requireNoGap(80, 57)
		if r := a.reserve(uid(0), 100); r.Refusal != state.RefusedRange {
			t.Errorf("the source still reserves: %+v", r)
		}
		for _, set := range []string{"s1", "s2"} {
			rep, err := w.of[set].leader().leader.Read(t.Context(), &seqpb.ReadRequest{ClusterId: a.welcome.ClusterId, Keys: []*seqpb.KeyRef{{Space: 1, Hi: 10}, {Space: 1, Hi: 900}}})
			if err != nil || len(rep.Elsewhere) != 1 || rep.Elsewhere[0] != map[string]uint32{"s1": 0, "s2": 1}[set] {
				t.Errorf("%s reads %v, %v", set, rep, err)
			}
		}
		for k := range b.holds {
			b.holds[k] = 63
		}
		// Migrate everything that s2 owns, as an operator does to empty a Set.
		w.await(w.move("s2", "s1"), time.Minute, "done")
		a.requireNoGap(80, 63)
		if rep, err := w.of["s1"].leader().admin.SetRetire(t.Context(), &seqpb.SetRetireRequest{Name: "s2"}); err != nil || rep.Refusal != nil {
			t.Errorf("an empty set cannot be retired: %v %v", rep, err)
		}
	})
}
