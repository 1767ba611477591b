package raftnode

import (
	"bytes"
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/durable"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

type fullDisk struct{ durable.IdentityStore }

func (fullDisk) SaveIdentity(func(*disk.Identity)) error {
	return &format.IOError{Path: "identity.json", Op: "write", Err: errors.New("no space left on device")}
}

func testFSM(identity durable.IdentityStore) (f *fsm, failures *[]error) {
	failures = &[]error{}
	f = &fsm{keys: durable.NewMemoryKeys(), identity: identity, want: disk.Identity{Cluster: "c", Set: "s1"}, log: zap.NewNop(),
		fail: func(err error) { *failures = append(*failures, err) }, changed: func() {}}
	if err := f.load(); err != nil {
		panic(err) // The keys are in memory.
	}
	return f, failures
}

func bootstrappedSnapshot(t *testing.T, applied uint64) []byte {
	t.Helper()
	st := state.New(durable.NewMemoryKeys())
	st.Apply(1, state.Genesis{Cluster: "c", ClusterID: "id", Set: "s1", Sections: 4, Spaces: terms.DefaultSpaces()}.OwningAll())
	st.Keys.Put(terms.Key{Space: 1, Hi: 1}, state.Record{Floor: 7, Bound: 7})
	v, err := st.Keys.(*durable.MemoryKeys).Snapshot(applied, &st.Meta)
	if err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	if _, err := snapshots.Write(&b, v); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// The changes that a snapshot replaces are unknown, so a watcher must not continue across it.
func TestChangeFeedRestartsAfterASnapshot(t *testing.T) {
	f, _ := testFSM(&durable.MemoryIdentity{})
	genesis := state.Genesis{Cluster: "c", ClusterID: "id", Set: "s1", Sections: 4, Spaces: terms.DefaultSpaces()}.OwningAll()
	f.Apply(&raft.Log{Index: 2, Data: codec.EncodeCommand(nil, genesis)})
	if f.feed.Read(2).Restarted {
		t.Error("the feed lacks an applied entry")
	}
	if err := f.Restore(io.NopCloser(bytes.NewReader(bootstrappedSnapshot(t, 10)))); err != nil {
		t.Fatal(err)
	}
	if page := f.feed.Read(2); !page.Restarted || page.Position != 10 {
		t.Errorf("after the snapshot: %+v", page)
	}
}

// Saving the node's identity fails after the snapshot has already replaced its keys, so the node
// must stop applying entries.
func TestNodeStopsIfIdentityCannotBeSavedDuringSnapshotRestore(t *testing.T) {
	f, failures := testFSM(fullDisk{&durable.MemoryIdentity{}})
	var ie *format.IOError
	if err := f.Restore(io.NopCloser(bytes.NewReader(bootstrappedSnapshot(t, 10)))); !errors.As(err, &ie) {
		t.Fatalf("restore: %v", err)
	}
	if len(*failures) != 1 || !errors.As((*failures)[0], &ie) {
		t.Fatalf("the node was told %v", *failures)
	}
	if err, _ := f.Apply(&raft.Log{Index: 2, Data: codec.EncodeCommand(nil, state.SetDraining{Node: "n"})}).(error); !errors.Is(err, errFailed) {
		t.Fatalf("applying goes on: %v", err)
	}
}

// The node has lost its data but kept its identity file. It then hears from the leader of a
// different cluster.
func TestStateMachineRejectsDataWithDifferentClusterOrBootstrapID(t *testing.T) {
	genesis := func(id, bootstrapID string) state.Genesis {
		return state.Genesis{Cluster: "c", ClusterID: id, BootstrapID: bootstrapID, Set: "s1", Sections: 4, Spaces: terms.DefaultSpaces()}.OwningAll()
	}
	for name, foreign := range map[string]state.Genesis{"cluster": genesis("other", "life"), "founding": genesis("id", "other life")} {
		var re *format.RefusedError
		apply := func(f *fsm, g state.Genesis) any {
			return f.Apply(&raft.Log{Index: 3, Data: codec.EncodeCommand(nil, g)})
		}
		known := &durable.MemoryIdentity{}
		if f, _ := testFSM(known); apply(f, genesis("id", "life")).(state.Reply).Refusal != state.OK {
			t.Fatal("not bootstrapped")
		}
		f, failures := testFSM(known)
		if err, _ := apply(f, foreign).(error); !errors.As(err, &re) || re.What != name && re.What != name+" id" || len(*failures) != 1 {
			t.Errorf("another %s: %v, the node was told %v", name, err, *failures)
		}
		if f.st.Meta.Genesis.Sections != 0 || known.Identity().BootstrapID != "life" {
			t.Errorf("another %s was applied: %+v, %+v", name, f.st.Meta.Genesis, known.Identity())
		}
		f, _ = testFSM(known)
		f.st.Apply(1, foreign)
		v, err := f.keys.Snapshot(10, &f.st.Meta)
		if err != nil {
			t.Fatal(err)
		}
		var b bytes.Buffer
		if _, err := snapshots.Write(&b, v); err != nil {
			t.Fatal(err)
		}
		f, failures = testFSM(known)
		if err := f.Restore(io.NopCloser(&b)); !errors.As(err, &re) || len(*failures) != 1 || f.st.Meta.Genesis.Sections != 0 {
			t.Errorf("the snapshot of another %s: %v", name, err)
		}
		if f, _ := testFSM(known); apply(f, genesis("id", "life")).(state.Reply).Refusal != state.OK {
			t.Error("its own is not applied again")
		}
	}
}

func TestCorruptSnapshotIsRejectedWithoutStoppingNode(t *testing.T) {
	f, failures := testFSM(&durable.MemoryIdentity{})
	snap := bootstrappedSnapshot(t, 10)
	snap[len(snap)-1] ^= 1
	var se *format.SnapshotError
	if err := f.Restore(io.NopCloser(bytes.NewReader(snap))); !errors.As(err, &se) || len(*failures) != 0 {
		t.Fatalf("%v, the node was told %v", err, *failures)
	}
}

// A large restore takes minutes, during which the follower must still be able to report its status.
func TestSnapshotRestoreDoesNotBlockReaders(t *testing.T) {
	f, _ := testFSM(&durable.MemoryIdentity{})
	snap := bootstrappedSnapshot(t, 10)
	r, w := io.Pipe()
	done := make(chan error, 1)
	go func() { done <- f.Restore(r) }()
	if _, err := w.Write(snap[:len(snap)/2]); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	answered := make(chan uint64, 1)
	go func() { answered <- f.appliedIndex() }()
	select {
	case applied := <-answered:
		if applied != 0 {
			t.Errorf("half a snapshot counts as %d entries applied", applied)
		}
	case <-ctx.Done():
		t.Error("no answer while a snapshot is restored")
	}
	if _, err := w.Write(snap[len(snap)/2:]); err != nil {
		t.Fatal(err)
	}
	w.Close()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if f.st.Applied != 10 || f.st.Meta.Genesis.ClusterID != "id" {
		t.Fatalf("restored %d, %+v", f.st.Applied, f.st.Meta.Genesis)
	}
}

type recordingSink struct {
	bytes.Buffer
	closed, canceled bool
}

func (c *recordingSink) ID() string    { return "s" }
func (c *recordingSink) Close() error  { c.closed = true; return nil }
func (c *recordingSink) Cancel() error { c.canceled = true; return nil }

func TestSnapshotIsCanceledWhenNewerOneIsInstalled(t *testing.T) {
	f, _ := testFSM(&durable.MemoryIdentity{})
	if err := f.Restore(io.NopCloser(bytes.NewReader(bootstrappedSnapshot(t, 10)))); err != nil {
		t.Fatal(err)
	}
	for _, overtaken := range []bool{false, true} {
		snap, err := f.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		if overtaken {
			if err := f.Restore(io.NopCloser(bytes.NewReader(bootstrappedSnapshot(t, 20)))); err != nil {
				t.Fatal(err)
			}
		}
		var sink recordingSink
		err = snap.Persist(&sink)
		snap.Release()
		if (err != nil) != overtaken || sink.closed == overtaken || sink.canceled != overtaken {
			t.Errorf("overtaken %v: %v, closed %v, canceled %v", overtaken, err, sink.closed, sink.canceled)
		}
	}
}
