package storesvr

import (
	"bytes"
	"context"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/guard"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

func TestRestartedStoreCatchesUpQuickly(t *testing.T) {
	testenv.Slow(t)
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		a := g.owner("a1")
		for i, down := range []time.Duration{time.Second, 10 * time.Second, 5 * time.Minute} {
			id, k := g.follower().cfg.ID, uid(uint64(i))
			g.kill(id)
			time.Sleep(down)
			a.reserve(k, 100)
			n := g.start(id)
			testenv.Eventually(t, time.Second, "what was missed in "+down.String(), func() bool {
				known := false
				_ = n.group.Read(func(st *state.State) { _, known = st.Keys.Get(k) })
				return known
			})
		}
	})
}

// A partitioned leader has uncommitted entries. Installing a snapshot must delete them. Otherwise
// the store would replicate them if it became the leader again.
func TestInstalledSnapshotDiscardsUncommittedEntries(t *testing.T) {
	tune := func(c *Config) { c.SnapshotThreshold, c.SnapshotInterval, c.TrailingLogs = 20, time.Second, 20 }
	simulate(t, 3, tune, func(t *testing.T, g *group) {
		old := g.leader()
		time.Sleep(time.Second)
		g.setCut(old.cfg.ID, true)
		for i := range 5 {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
			_, _ = old.group.Propose(ctx, state.SetDraining{Node: nodeID(i), Draining: true})
			cancel()
		}
		lost, _ := old.st.Log.LastIndex()
		time.Sleep(2 * time.Second)
		w := newWriter(t, g.leader())
		for i := range uint64(200) {
			w.reserve(i, i+1, 100)
		}
		time.Sleep(5 * time.Second) // let the leader take a snapshot and compact its log
		if first, _ := w.n.st.Log.FirstIndex(); first <= lost {
			t.Fatalf("the leader's log still begins at %d", first)
		}
		g.setCut(old.cfg.ID, false)
		sameState(t, w.n, old, 200)
		list, err := old.st.Snapshots.List()
		if err != nil || len(list) == 0 {
			t.Fatalf("no snapshot: %v", err)
		}
		if first, _ := old.st.Log.FirstIndex(); first <= lost {
			t.Fatalf("entries up to %d were never committed, and the log still begins at %d, the snapshot being of %d", lost, first, list[0].Index)
		}
		const name = "seqsvr_store_snapshots_restored_total"
		if got, sent := gather(t, old)[name], gather(t, w.n)[name]; got != 1 || sent != 0 {
			t.Errorf("the one has restored %v snapshots and the leader %v, want 1 and 0", got, sent)
		}
	})
}

// A deposed leader's uncommitted entries may extend beyond the end of the new leader's log.
func TestDeposedLeaderWithLongerLogCatchesUpFromSnapshot(t *testing.T) {
	tune := func(c *Config) { c.SnapshotThreshold, c.SnapshotInterval, c.TrailingLogs = 20, time.Second, 5 }
	simulate(t, 3, tune, func(t *testing.T, g *group) {
		old := g.leader()
		time.Sleep(time.Second)
		g.setCut(old.cfg.ID, true)
		for i := range 500 {
			old.group.Raft().Apply(codec.EncodeCommand(nil, state.SetDraining{Node: nodeID(i), Draining: true}), 0)
		}
		time.Sleep(2 * time.Second)
		tail, _ := old.st.Log.LastIndex()
		w := newWriter(t, g.leader())
		for i := range uint64(100) {
			w.reserve(i, i+1, 100)
		}
		time.Sleep(5 * time.Second)
		list, err := w.n.st.Snapshots.List()
		if err != nil || len(list) == 0 || list[0].Index >= tail {
			t.Fatalf("the tail ends at %d, and the snapshots are %v (%v)", tail, list, err)
		}
		g.setCut(old.cfg.ID, false)
		sameState(t, w.n, old, 100)
	})
}

type installs struct {
	mu   sync.Mutex
	req  *raft.InstallSnapshotRequest
	data []byte
}

type installWire struct {
	*raft.InmemTransport
	last *installs
}

func (w installWire) InstallSnapshot(id raft.ServerID, to raft.ServerAddress, q *raft.InstallSnapshotRequest, r *raft.InstallSnapshotResponse, data io.Reader) error {
	all, err := io.ReadAll(data)
	if err != nil {
		return err
	}
	c := *q
	w.last.mu.Lock()
	w.last.req, w.last.data = &c, all
	w.last.mu.Unlock()
	return w.InmemTransport.InstallSnapshot(id, to, q, r, bytes.NewReader(all))
}

func TestFollowerRejectsDelayedDuplicateSnapshot(t *testing.T) {
	var last installs
	simulateOver(t, 3, func(c *Config) { c.SnapshotThreshold, c.SnapshotInterval, c.TrailingLogs = 20, time.Second, 5 }, func(tr *raft.InmemTransport) raft.Transport { return installWire{tr, &last} }, func(t *testing.T, g *group) {
		w := newWriter(t, g.leader())
		f := g.follower()
		// With a newer snapshot of its own, the follower would reject the copy without looking at
		// its applied index.
		synctest.Wait() // the store changes these settings too
		settings := f.group.Raft().ReloadableConfig()
		settings.SnapshotInterval = time.Hour
		if err := f.group.Raft().ReloadConfig(settings); err != nil {
			t.Fatal(err)
		}
		g.setCut(f.cfg.ID, true)
		for i := range uint64(100) {
			w.reserve(i, i+1, 100)
			// The leader keeps one request for the follower's return, which must not have all entries.
			time.Sleep(10 * time.Millisecond)
		}
		time.Sleep(5 * time.Second)
		g.setCut(f.cfg.ID, false)
		sameState(t, w.n, f, 100)
		last.mu.Lock()
		req, data := last.req, last.data
		last.mu.Unlock()
		if req == nil {
			t.Fatal("no snapshot was sent")
		}
		for i := range uint64(5) {
			w.reserve(100+i, 101+i, 100)
		}
		sameState(t, w.n, f, 105)
		time.Sleep(100 * time.Millisecond)
		type has struct{ first, last, applied, raft uint64 }
		now := func() (h has) {
			h.first, _ = f.st.Log.FirstIndex()
			h.last, _ = f.st.Log.LastIndex()
			h.applied, h.raft = f.group.Status().Applied, f.group.Raft().AppliedIndex()
			return h
		}
		before := now()
		// The test is valid only if the follower is already ahead of the leader's snapshot.
		if before.raft <= req.LastLogIndex {
			t.Fatalf("%+v, the leader's snapshot is of %d", before, req.LastLogIndex)
		}
		g.mu.Lock()
		tr := g.trs[w.n.cfg.ID]
		g.mu.Unlock()
		copied := *req
		err := tr.InstallSnapshot(raft.ServerID(f.cfg.ID), raft.ServerAddress(raftAddr(f.cfg.ID)), &copied, &raft.InstallSnapshotResponse{}, bytes.NewReader(data))
		if after := now(); after != before {
			t.Errorf("%+v became %+v", before, after)
		}
		// The error may name Raft's applied index or the state machine's, which can briefly lag
		// behind.
		says := func(has uint64) bool {
			return strings.Contains(err.Error(), (&guard.StaleSnapshotError{Snapshot: req.LastLogIndex, Has: has}).Error())
		}
		if err == nil || !says(before.raft) && !says(before.applied) {
			t.Errorf("the copy was answered with: %v", err)
		}
		w.reserve(105, 106, 100)
		sameState(t, w.n, f, 106)
	})
}
