package guard

import (
	"fmt"
	"io"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// Snapshots wraps Raft's snapshot store to reject stale snapshots.
//
// Raft installs any snapshot that arrives, even a delayed one that is older than the node's state.
// The applied index and the membership would then go backward, and Raft would try to read compacted
// entries.
//
// Rejecting such snapshots never keeps a follower from catching up. The follower's last applied
// entry is committed, so the leader has it too. If the entry is in the leader's log, replication
// continues from there. Otherwise the leader's snapshot is at least as new, and is accepted. A
// snapshot at exactly the applied index must be accepted, or the leader would resend it forever.
type Snapshots struct {
	raft.SnapshotStore
	// Applied returns Raft's applied index.
	Applied func() uint64
	// Arriving is the most recent InstallSnapshot request received from a leader.
	Arriving *atomic.Pointer[raft.InstallSnapshotRequest]
}

// StaleSnapshotError reports a snapshot that is older than this node's state.
type StaleSnapshotError struct{ Snapshot, Has uint64 }

func (e *StaleSnapshotError) Error() string {
	return fmt.Sprintf("ignoring a stale snapshot at entry %d: this node is already at entry %d; no action is needed", e.Snapshot, e.Has)
}

// Create begins writing a snapshot. It fails if a newer snapshot is already stored, or if the
// snapshot is the one that the leader last sent and is older than this node's state.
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
