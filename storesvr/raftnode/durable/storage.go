package durable

import (
	"context"
	"errors"
	"io"
	"iter"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/logs"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Storage is the persistent state of a Raft node.
type Storage struct {
	Log    raft.LogStore
	Stable raft.StableStore
	// Stage sets a number of Stable with the next append or Set. If it is nil, each number
	// takes a write of its own.
	Stage     func(key []byte, value uint64) error
	Snapshots raft.SnapshotStore
	Keys      Backend
	Identity  IdentityStore
	Close     func() error
	// Free returns the available disk space in bytes. It is nil if that is unknown.
	Free func() (uint64, error)
	// Missing returns the path of a file that was deleted while the node was running, or "". It is
	// nil for storage without files.
	Missing func() string
	// EnableWAL makes Log and Stable write through raft.wal; see disk.Dir.EnableWAL. It is nil for
	// storage without files.
	EnableWAL func() error
	// Failed reports a disk failure in a background task. It is nil if no such failure can occur.
	Failed *notify.Failure
}

// Backend stores the per-key records and the Set's metadata. Get, Gaps and Cut may be called from
// any goroutine, and the other methods only from the one that applies log entries. A method that
// cannot return an error panics on an I/O failure.
type Backend interface {
	state.Keys
	// Load returns the persisted metadata and its log index, which is 0 if nothing was persisted.
	Load() (applied uint64, meta *state.Meta, err error)
	// Commit tells the backend that the current state reflects all log entries up to the given
	// index.
	Commit(index uint64, meta *state.Meta)
	// Snapshot returns a point-in-time view of the current state.
	Snapshot(index uint64, meta *state.Meta) (SnapshotView, error)
	// Stage reads and verifies a snapshot, and returns a function that replaces the whole state
	// with it. The state is unchanged until that function is called. Stage fails if the snapshot is
	// corrupt or the check callback rejects it.
	Stage(r io.Reader, check func(applied uint64, meta *state.Meta) error) (sum snapshots.Summary, swap func() error, err error)
	// Cut returns a point-in-time page of the records that the filter selects, in key order.
	Cut(f disk.Filter, after terms.Key, limit int) Cut

	// The remaining methods concern the file; see disk.Store. A Backend without one has nothing to read
	// ahead, and reports zeros.
	ReadAhead(iter.Seq[terms.Key])
	LiveBytes() int
	Checkpoint(ctx context.Context, index uint64, meta *state.Meta) error
	Dirty() int
	Flushes() (n uint64, took time.Duration)
}

// Cut is a point-in-time page of records. The caller must either read it once or close it.
type Cut interface {
	Read() (page []disk.KeyRecord, next terms.Key, done bool)
	Close()
}

// SnapshotView is a point-in-time view of a Backend.
type SnapshotView interface {
	snapshots.Source
	Close()
}

// IdentityStore persists a node's identity.
type IdentityStore interface {
	Identity() disk.Identity
	// SaveIdentity lets the callback modify the node's identity, and saves the result. A cluster ID
	// or bootstrap ID cannot be changed once it is set; see disk.Identity.Learn.
	SaveIdentity(learn func(*disk.Identity)) error
}

// SnapshotsRetained is the number of snapshots kept, so that one can be sent while the next is
// written.
const SnapshotsRetained = 2

// OpenDisk opens a node's data directory. It rejects a directory that is corrupt, lacks a file, or
// belongs to another cluster, Set or node, and never resets such a directory.
func OpenDisk(dir string, want disk.Identity, log *zap.Logger, o disk.Options) (Storage, error) {
	f := notify.NewFailure()
	o.Failed = f.Set
	if id, known, err := disk.LoadIdentity(dir); err == nil && known && id.Format < disk.FormatVersion {
		log.Warn("converting the data directory; earlier releases cannot open it afterwards",
			zap.String("dir", dir), zap.Int("from_format", id.Format), zap.Int("to_format", disk.FormatVersion))
	}
	d, err := disk.OpenDir(dir, want, o)
	if err != nil {
		return Storage{}, err
	}
	snaps, err := snapshots.Open(dir, SnapshotsRetained, logs.HCLog(log.Named("snapshots")))
	if err != nil {
		return Storage{}, errors.Join(err, d.Close())
	}
	return Storage{
		Log:       d.Log,
		Stable:    d.Log,
		Stage:     d.Log.StageUint64,
		Snapshots: snaps,
		Keys:      diskBackend{d.State},
		Identity:  d,
		Close:     d.Close,
		Free:      func() (uint64, error) { return format.Free(dir) },
		Missing:   d.Missing,
		EnableWAL: d.EnableWAL,
		Failed:    f,
	}, nil
}

type diskBackend struct{ *disk.Store }

func (b diskBackend) Snapshot(index uint64, meta *state.Meta) (SnapshotView, error) {
	return b.Store.Snapshot(index, meta)
}

func (b diskBackend) Cut(f disk.Filter, after terms.Key, limit int) Cut {
	return b.Store.Cut(f, after, limit)
}
