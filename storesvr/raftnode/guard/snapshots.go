package guard

import (
	"fmt"
	"io"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// Snapshots wraps Raft's snapshot store to reject stale snapshots.
//
// Raft installs any snapshot that arrives, even a delayed one that is older than its state. Its
// applied index and membership would then go backward, and it would look for entries that it has
// compacted.
//
// A follower can still always catch up. Its last applied entry is committed, so the leader has that
// entry too. If the entry is in the leader's log, replication continues from there. Otherwise the
// leader's snapshot is at least as new, and is accepted. A snapshot at exactly the applied index is
// accepted because the leader resends it until it succeeds.
type Snapshots struct {
	raft.SnapshotStore
	// Applied returns Raft's applied index.
	Applied func() uint64
	// Arriving is the most recent snapshot request from a leader, as recorded by Newcomer.
	Arriving *atomic.Pointer[raft.InstallSnapshotRequest]
}

// StaleSnapshotError reports a snapshot that is older than this node's state.
type StaleSnapshotError struct{ Snapshot, Has uint64 }

func (e *StaleSnapshotError) Error() string {
	return fmt.Sprintf("ignoring a stale snapshot at entry %d: this node is already at entry %d; no action is needed", e.Snapshot, e.Has)
}

// Create begins writing a snapshot. It rejects one from the leader that is older than the applied
// state. It may mistake a local snapshot for the leader's if their index and term are equal, in
// which case Raft retries later.
func (g *Snapshots) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, cindex uint64, tr raft.Transport) (raft.SnapshotSink, error) {
	list, err := g.List()
	if err != nil {
		return nil, err
	}
	if len(list) > 0 && index < list[0].Index {
		return nil, &StaleSnapshotError{Snapshot: index, Has: list[0].Index}
	}
	sent := g.Arriving.Load()
	if applied := g.Applied(); sent != nil && sent.LastLogIndex == index && sent.LastLogTerm == term && index < applied {
		return nil, &StaleSnapshotError{Snapshot: index, Has: applied}
	}
	return g.SnapshotStore.Create(v, index, term, c, cindex, tr)
}

// Open opens a snapshot. Pass the returned reader to SnapshotOf to get the snapshot's metadata.
func (g *Snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	m, r, err := g.SnapshotStore.Open(id)
	if err != nil {
		return nil, nil, err
	}
	return m, &knownSnapshot{ReadCloser: r, meta: m}, nil
}

type knownSnapshot struct {
	io.ReadCloser
	meta *raft.SnapshotMeta
}

// SnapshotOf unwraps a reader that Raft passes to Restore, and returns the snapshot's metadata. It
// returns nil if the reader did not come from Snapshots.Open.
func SnapshotOf(r io.ReadCloser) *raft.SnapshotMeta {
	for {
		switch w := r.(type) {
		case *knownSnapshot:
			return w.meta
		case raft.ReadCloserWrapper:
			r = w.WrappedReadCloser()
		default:
			return nil
		}
	}
}
