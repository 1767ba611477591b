package raftnode

import (
	"bytes"
	"context"
	"errors"
	"io"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/durable"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func TestStoppingNodeCancelsSnapshot(t *testing.T) {
	f, failures := testFSM(&durable.MemoryIdentity{})
	if err := f.Restore(io.NopCloser(bytes.NewReader(bootstrappedSnapshot(t, 10)))); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	f.leaving = ctx.Done()
	snap, err := f.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer snap.Release()
	cancel()
	var sink recordingSink
	if err := snap.Persist(&sink); !errors.Is(err, ErrStopping) || sink.closed || !sink.canceled || len(*failures) != 0 {
		t.Errorf("%v, closed %v, canceled %v, the node was told %v", err, sink.closed, sink.canceled, *failures)
	}
}

func TestStateSizeIsKnownWithoutASnapshot(t *testing.T) {
	const names = 20_000
	dir := t.TempDir()
	if err := disk.Create(dir); err != nil {
		t.Fatal(err)
	}
	open := func() *disk.Store {
		store, err := disk.Open(dir, disk.Options{})
		if err != nil {
			t.Fatal(err)
		}
		return store
	}
	// reported returns what an entry makes a new state machine report for the spacing of snapshots.
	reported := func(store *disk.Store) (keys uint64) {
		f, _ := testFSM(&durable.MemoryIdentity{})
		f.keys, f.sized = storeBackend{store}, func(n uint64) { keys = n }
		f.ApplyBatch([]*raft.Log{{Type: raft.LogBarrier}})
		return keys
	}

	store := open()
	empty := reported(store)
	rng := testenv.Rand(1, 2)
	for range names {
		store.Put(terms.Key{Space: 2, Hi: rng.Uint64(), Lo: rng.Uint64()}, state.Record{Floor: 50, Bound: 50})
	}
	// The size lacks the last transaction of a flush, which for so few names is the only one.
	err := errors.Join(store.Flush(t.Context(), 1, &state.Meta{}), store.Flush(t.Context(), 2, &state.Meta{}))
	grown := reported(store)
	if err := errors.Join(err, store.Close()); err != nil {
		t.Fatal(err)
	}
	store = open()
	defer store.Close()
	restarted := reported(store)

	if empty > names/10 || min(grown, restarted) < names/2 || max(grown, restarted) > 2*names {
		t.Errorf("%d keys when empty, %d with %d names, and %d after a restart", empty, grown, names, restarted)
	}
}

type storeBackend struct{ *disk.Store }

func (b storeBackend) Snapshot(index uint64, meta *state.Meta) (durable.SnapshotView, error) {
	return b.Store.Snapshot(index, meta)
}

func (b storeBackend) Cut(f disk.Filter, after terms.Key, limit int) durable.Cut {
	return b.Store.Cut(f, after, limit)
}

func TestSnapshotCountsKeysThatTheFileSizeMisses(t *testing.T) {
	f, _ := testFSM(&durable.MemoryIdentity{})
	for n := range uint64(1000) {
		f.keys.Put(terms.Key{Space: 1, Hi: n}, state.Record{Floor: 1, Bound: 1})
	}
	snap, err := f.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer snap.Release()
	if err := snap.Persist(&recordingSink{}); err != nil || f.estimateKeys() != 1000 {
		t.Errorf("%d keys, %v; want 1000", f.estimateKeys(), err)
	}
}
