package guard

import (
	"fmt"
	"io"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// Snapshots stands between Raft and its snapshots.
//
// Raft installs whatever snapshot arrives, also one that is older than what it has:
// a request that was delayed, or that the network has doubled. It would go back in
// what it counts as applied and as its members, and look for entries that it has
// compacted. The guard refuses those; Raft then answers the leader with an error
// and nothing has changed.
//
// Nobody starves of that. A leader sends a snapshot when its log has no entry any
// more that this node has too. But what is applied here is committed: a leader has
// it, as an entry or in a snapshot that is not older, and this node has it as an
// entry too, or as the end of its own snapshot. A leader begins at its own end and
// goes back one by one, never beyond that entry. One that is just as old is not
// refused: the leader may have missed the answer, and sends it until it gets one.
type Snapshots struct {
	raft.SnapshotStore
	// Applied is what Raft has applied.
	Applied func() uint64
	// Arriving is the last one that a leader has sent: see Newcomer.
	Arriving *atomic.Pointer[raft.InstallSnapshotRequest]
}

// StaleSnapshotError refuses a snapshot that is older than what this node has.
type StaleSnapshotError struct{ Snapshot, Has uint64 }

func (e *StaleSnapshotError) Error() string {
	return fmt.Sprintf("the snapshot is at entry %d, and this node has %d: it was overtaken, and nothing needs to be done", e.Snapshot, e.Has)
}

// Create is called for a snapshot of this node's as well as for a leader's. The former may well
// be behind by now. If it is of the same entry as the leader's last one it may be refused, and is taken again later.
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

// Open answers a reader that says of what entry it is: see SnapshotOf.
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

// SnapshotOf finds what Raft has wrapped; nil if the snapshot is not from the guard.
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
