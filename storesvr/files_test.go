package storesvr

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// realGroup runs nodes on real directories and loopback TCP.
type realGroup struct {
	t     testing.TB
	peers []state.StoreNode
	dirs  map[string]string
	nodes map[string]*Node
	tune  func(*Config)
	logs  func(id string, on raft.LogStore) raft.LogStore // if set, wraps each node's log store at startup
}

func newRealGroup(t testing.TB, n int, tune func(*Config)) *realGroup {
	return newRealGroupOn(t, n, tune, nil)
}

func newRealGroupOn(t testing.TB, n int, tune func(*Config), logs func(string, raft.LogStore) raft.LogStore) *realGroup {
	g := &realGroup{t: t, dirs: map[string]string{}, nodes: map[string]*Node{}, tune: tune, logs: logs}
	for i := range n {
		id := nodeID(i)
		g.peers = append(g.peers, state.StoreNode{ID: id, RaftAddr: testenv.FreeAddr(t), RPCAddr: rpcAddr(id)})
		g.dirs[id] = t.TempDir()
	}
	for _, p := range g.peers {
		g.mustStart(p.ID)
	}
	t.Cleanup(func() {
		for _, n := range g.nodes {
			n.Kill()
		}
	})
	// Until every member votes, the loss of another one leaves no quorum.
	for id, node := range g.nodes {
		testenv.Eventually(t, 20*time.Second, id+" votes", func() bool { return !node.group.Joining() })
	}
	return g
}

func (g *realGroup) config(id string) Config {
	cfg := Config{
		ID: id, Cluster: testCluster, Set: testSet, Peers: g.peers, Bootstrap: true, Sections: 16,
		// A long timeout prevents unexpected elections on a busy machine.
		RaftTimeout: time.Second, Logger: testLogger(g.t),
		LeaseTTL: time.Hour, // the test client sends no heartbeats
	}
	if len(g.peers) == 1 {
		cfg.RaftTimeout = 100 * time.Millisecond // A single node cannot lose leadership, so a short timeout is safe.
	}
	for _, p := range g.peers {
		if p.ID == id {
			cfg.RaftAddr, cfg.RPCAddr = p.RaftAddr, p.RPCAddr
		}
	}
	if g.tune != nil {
		g.tune(&cfg)
	}
	return cfg
}

func (g *realGroup) start(id string) (*Node, error) {
	cfg := g.config(id)
	st, err := OpenDisk(g.dirs[id], cfg)
	if err != nil {
		return nil, err
	}
	if g.logs != nil {
		st.Log = g.logs(id, st.Log)
	}
	tr, err := NewTransport(cfg, cfg.RaftAddr)
	if err != nil {
		return nil, errors.Join(err, st.Close())
	}
	return Start(cfg, st, tr)
}

func (g *realGroup) mustStart(id string) *Node {
	g.t.Helper()
	n, err := g.start(id)
	if err != nil {
		g.t.Fatal(err)
	}
	g.nodes[id] = n
	return n
}

func (g *realGroup) stop(id string) {
	g.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	if err := g.nodes[id].Stop(ctx); err != nil {
		g.t.Fatalf("stop %s: %v", id, err)
	}
	delete(g.nodes, id)
}

func (g *realGroup) kill(id string) {
	g.nodes[id].Kill()
	delete(g.nodes, id)
}

func (g *realGroup) leader() *Node {
	g.t.Helper()
	var found *Node
	testenv.Eventually(g.t, 20*time.Second, "a leader", func() bool {
		for _, n := range g.nodes {
			if ok, _ := n.Leading(); ok {
				found = n
				return true
			}
		}
		return false
	})
	return found
}

func (g *realGroup) follower() *Node {
	l := g.leader()
	for _, n := range g.nodes {
		if n != l {
			return n
		}
	}
	g.t.Fatal("no follower")
	return nil
}

// writer proposes commands directly to the leader's Raft group, without an AllocSvr.
type writer struct {
	t       testing.TB
	n       *Node
	session state.SessionState
	seq     uint64
}

func newWriter(t testing.TB, n *Node) *writer {
	t.Helper()
	w := &writer{t: t, n: n}
	rep := w.propose(state.Register{Node: "w", Addr: "w:1"})
	w.session = rep.Session
	var as []state.Assignment
	for i := range n.cfg.Sections {
		as = append(as, state.Assignment{Section: terms.Section(i), To: w.session.ID})
	}
	w.propose(state.Assign{Assignments: as})
	return w
}

func (w *writer) propose(c state.Command) state.Reply {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	rep, err := w.n.group.Propose(ctx, c)
	if err != nil {
		w.t.Fatal(err)
	}
	return rep
}

func (w *writer) reserve(from, to uint64, step uint64) {
	w.t.Helper()
	w.seq++
	b := state.Batch{Session: w.session.ID, Incarnation: 1, Seq: terms.BatchSeq(w.seq)}
	for k := from; k < to; k++ {
		b.Ops = append(b.Ops, state.Op{Kind: state.OpReserve, Key: uid(k), Epoch: 1, Cur: 0, Step: terms.Seq(step)})
	}
	rep := w.propose(b)
	for i, r := range rep.Results {
		if r.Refusal != state.OK {
			w.t.Fatalf("op %d: %v", i, r)
		}
	}
}

// sameState waits until node n has caught up with the leader, then compares their metadata and
// keys.
func sameState(t *testing.T, lead, n *Node, keys uint64) {
	t.Helper()
	// The leader can commit more entries at any time, so wait until both nodes are at the same Raft
	// index.
	var got, want state.Meta
	testenv.Eventually(t, 20*time.Second, "the node catches up", func() bool {
		var gotAt, wantAt uint64
		var gotErr, wantErr error
		want, wantAt, wantErr = stateOf(lead)
		got, gotAt, gotErr = stateOf(n)
		if err := errors.Join(gotErr, wantErr); err != nil {
			t.Fatal(err)
		}
		return gotAt == wantAt
	})
	if string(codec.EncodeMeta(nil, &got)) != string(codec.EncodeMeta(nil, &want)) {
		t.Fatalf("meta state differs:\n%+v\n%+v", got, want)
	}
	for k := range keys {
		var a, b state.Record
		_ = lead.group.Read(func(st *state.State) { a, _ = st.Keys.Get(uid(k)) })
		_ = n.group.Read(func(st *state.State) { b, _ = st.Keys.Get(uid(k)) })
		if a != b {
			t.Fatalf("key %d: %+v here, %+v on the leader", k, b, a)
		}
	}
}

func TestRestartPreservesState(t *testing.T) {
	testenv.Slow(t)
	for name, orderly := range map[string]bool{"stopped in order": true, "crashed without a flush": false} {
		t.Run(name, func(t *testing.T) {
			g := newRealGroup(t, 1, nil)
			n := g.leader()
			w := newWriter(t, n)
			for i := range uint64(20) {
				w.reserve(i*10, i*10+20, 100)
			}
			n.flushGrowth(t.Context()) // Otherwise the stop would commit this.
			before, applied, err := stateOf(n)
			if err != nil {
				t.Fatal(err)
			}
			records := map[uint64]state.Record{}
			for k := range uint64(220) {
				_ = n.group.Read(func(st *state.State) { records[k], _ = st.Keys.Get(uid(k)) })
			}
			if orderly {
				g.stop("n1")
				if rep, err := disk.Verify(g.dirs["n1"]); err != nil || rep.Applied != applied || rep.Keys != 210 {
					t.Fatalf("%+v %v", rep, err)
				}
			} else {
				g.kill("n1")
			}
			n = g.mustStart("n1")
			if orderly && n.group.Status().Applied != applied {
				t.Fatalf("the file is at %d, %d was applied", n.group.Status().Applied, applied)
			}
			g.leader()
			after, _, err := stateOf(n)
			if err != nil {
				t.Fatal(err)
			}
			if string(codec.EncodeMeta(nil, &before)) != string(codec.EncodeMeta(nil, &after)) {
				t.Fatalf("meta state:\n%+v\n%+v", before, after)
			}
			for k, want := range records {
				var got state.Record
				_ = n.group.Read(func(st *state.State) { got, _ = st.Keys.Get(uid(k)) })
				if got != want {
					t.Fatalf("key %d: %+v, was %+v", k, got, want)
				}
			}
			// After the restart, a duplicate of an old batch is still rejected.
			w.n, w.seq = n, 3
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			rep, err := n.group.Propose(ctx, state.Batch{Session: w.session.ID, Incarnation: 1, Seq: 3})
			if err != nil || rep.Refusal != state.RefusedOldBatch {
				t.Fatalf("%+v %v", rep, err)
			}
		})
	}
}

func TestWipedFollowerRejoinsFromSnapshot(t *testing.T) {
	testenv.Slow(t)
	g := newRealGroup(t, 3, func(c *Config) {
		c.SnapshotThreshold, c.TrailingLogs, c.SnapshotInterval = 20, 5, 50*time.Millisecond
	})
	lead := g.leader()
	w := newWriter(t, lead)
	victim := g.follower().cfg.ID
	sameState(t, lead, g.nodes[victim], 0)
	g.kill(victim)
	for i := range uint64(60) {
		w.reserve(i*10, i*10+20, 100)
	}
	testenv.Eventually(t, 20*time.Second, "a snapshot that replaces the log", func() bool {
		first, err := lead.st.Log.FirstIndex()
		return err == nil && first > 30
	})
	if err := os.RemoveAll(g.dirs[victim]); err != nil {
		t.Fatal(err)
	}
	n := g.mustStart(victim)
	if n.st.Identity.Identity().Joined {
		t.Fatal("an empty directory is taken for one that has caught up")
	}
	sameState(t, lead, n, 620)
	list, err := n.st.Snapshots.List()
	if err != nil || len(list) == 0 {
		t.Fatalf("it did not come from a snapshot: %v %v", list, err)
	}
	testenv.Eventually(t, 20*time.Second, "it takes part again", func() bool { return n.st.Identity.Identity().Joined })
	// The rejoined store must vote again, so the group keeps committing after losing the other
	// follower.
	for id := range g.nodes {
		if id != victim && id != lead.cfg.ID {
			g.kill(id)
			break
		}
	}
	w.reserve(5000, 5010, 100)
	sameState(t, lead, n, 10)
	g.stop(victim)
	if rep, err := disk.Verify(g.dirs[victim]); err != nil || rep.Keys != 620 {
		t.Fatalf("%+v %v", rep, err)
	}
	n = g.mustStart(victim)
	sameState(t, g.leader(), n, 620)
}

func TestStartFailsWhenSnapshotsAreMissing(t *testing.T) {
	testenv.Slow(t)
	g := newRealGroup(t, 1, func(c *Config) { c.SnapshotThreshold, c.TrailingLogs, c.SnapshotInterval = 1, 1, 20*time.Millisecond })
	n := g.leader()
	newWriter(t, n).reserve(0, 10, 10)
	testenv.Eventually(t, 20*time.Second, "the log is shortened", func() bool { f, err := n.st.Log.FirstIndex(); return err == nil && f > 1 })
	g.stop("n1")
	if err := os.RemoveAll(filepath.Join(g.dirs["n1"], "snapshots")); err != nil {
		t.Fatal(err)
	}
	if _, err := g.start("n1"); !errors.As(err, new(*format.MissingError)) {
		t.Fatalf("without snapshots: %v", err)
	}
}

func TestStartRestoresSnapshotNewerThanStateFile(t *testing.T) {
	testenv.Slow(t)
	g := newRealGroup(t, 1, nil)
	n := g.leader()
	w := newWriter(t, n)
	w.reserve(0, 50, 100)
	if err := n.group.Raft().Snapshot().Error(); err != nil {
		t.Fatal(err)
	}
	g.stop("n1")
	// Pair an empty state file with a newer snapshot, as if the store had crashed before restoring
	// the snapshot.
	dir := g.dirs["n1"]
	if err := os.Remove(filepath.Join(dir, format.StateFile)); err != nil {
		t.Fatal(err)
	}
	if err := disk.Create(dir); err != nil {
		t.Fatal(err)
	}
	n = g.mustStart("n1")
	g.leader()
	for k := range uint64(50) {
		var r state.Record
		_ = n.group.Read(func(st *state.State) { r, _ = st.Keys.Get(uid(k)) })
		if r.Bound != 100 {
			t.Fatalf("key %d: %+v", k, r)
		}
	}
}

// failingStore is a log store whose writes fail while err is set. It must be installed before the
// node starts, because a running Raft instance can read its log store at any time.
type failingStore struct {
	raft.LogStore
	err *atomic.Pointer[error]
}

func (f failingStore) StoreLogs(l []*raft.Log) error {
	if err := f.err.Load(); err != nil {
		return *err
	}
	return f.LogStore.StoreLogs(l)
}

func TestLeaderStepsDownAndReportsDiskFailure(t *testing.T) {
	testenv.Slow(t)
	disks := map[string]*atomic.Pointer[error]{}
	for i := range 3 {
		disks[nodeID(i)] = &atomic.Pointer[error]{}
	}
	g := newRealGroupOn(t, 3, nil, func(id string, on raft.LogStore) raft.LogStore { return failingStore{on, disks[id]} })
	lead := g.leader()
	newWriter(t, lead).reserve(0, 10, 10)
	broken := errors.New("input/output error")
	disks[lead.cfg.ID].Store(&broken)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	_, err := lead.group.Propose(ctx, state.SetDraining{Node: "x"})
	if err == nil {
		t.Fatal("acknowledged without a disk")
	}
	select {
	case err := <-lead.Failed():
		if !errors.Is(err, broken) {
			t.Fatalf("failed with %v", err)
		}
	case <-time.After(10 * time.Second):
		t.Fatal("it does not say that it failed")
	}
	if err := lead.Ready(); err == nil {
		t.Fatal("it is still ready")
	}
	failed := lead.cfg.ID
	lead.Kill()
	delete(g.nodes, failed)
	next := g.leader()
	disks[failed].Store(nil)
	g.mustStart(failed)
	sameState(t, next, g.nodes[failed], 10)
}

func TestNodeStopsOnUndecodableLogEntry(t *testing.T) {
	testenv.Slow(t)
	g := newRealGroup(t, 1, nil)
	n := g.leader()
	if err := n.group.Raft().Apply([]byte("not a command"), time.Second).Error(); err != nil {
		t.Fatal(err)
	}
	select {
	case err := <-n.Failed():
		if !strings.Contains(err.Error(), "log entry") {
			t.Fatal(err)
		}
	case <-time.After(10 * time.Second):
		t.Fatal("the entry was skipped")
	}
	if _, err := n.admin.Status(t.Context(), nil); err == nil {
		t.Fatal("a failed node answers")
	}
	g.kill("n1")
	n = g.mustStart("n1")
	select {
	case <-n.Failed():
	case <-time.After(10 * time.Second):
		t.Fatal("the entry was skipped after the restart")
	}
}

func TestStartFailsWhenConfigContradictsStoredState(t *testing.T) {
	testenv.Slow(t)
	change := func(*Config) {}
	g := newRealGroup(t, 1, func(c *Config) { change(c) })
	newWriter(t, g.leader()).reserve(1, 1, 100)
	for _, c := range []struct {
		key    string
		change func(*Config)
	}{
		{"sections", func(c *Config) { c.Sections = 32 }},
		{"spaces", func(c *Config) { c.Spaces = terms.DefaultSpaces()[:1] }},
		{"", func(c *Config) { c.LeaseTTL = time.Minute }},
	} {
		if err := g.nodes["n1"].Stop(t.Context()); err != nil {
			t.Fatal(err)
		}
		change = c.change
		n, err := g.start("n1")
		if c.key != "" {
			if err == nil || !strings.Contains(err.Error(), c.key) {
				t.Fatalf("started with other %s: %v", c.key, err)
			}
			change = func(*Config) {}
			n = g.mustStart("n1") // the failed start must have released its files and port
		} else if err != nil {
			t.Fatal(err)
		}
		g.nodes["n1"] = n
	}
	if m := metaOf(t, g.nodes["n1"]); m.Lease != time.Hour {
		t.Errorf("leases last %v by a node's file", m.Lease)
	}
}
