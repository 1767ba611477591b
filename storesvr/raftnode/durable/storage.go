package durable

import (
	"context"
	"errors"
	"io"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/disk/files"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/zaplog"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Storage is everything that outlives a Group.
type Storage struct {
	Log       raft.LogStore
	Stable    raft.StableStore
	Snapshots raft.SnapshotStore
	Keys      Backend
	Identity  IdentityStore
	Close     func() error
	// Free bytes of the disk; nil: not known.
	Free func() (uint64, error)
	// Missing returns a file that was deleted under the running node, or ""; nil: there are no files.
	Missing func() string
	// Failed tells of a disk failure that came up outside of any call; nil: there are none.
	Failed *notify.Failure
}

// Backend keeps the per-key state and, beside it, the meta state. All methods
// but Get, Gaps and Cut are for the one goroutine that applies. It panics with
// its error when it cannot read or write.
type Backend interface {
	state.Keys
	// Load answers what outlived the last process: the index of the last entry in it, 0 for none.
	Load() (applied uint64, meta *state.Meta, err error)
	// Commit says that the state is now that after the entry at index.
	Commit(index uint64, meta *state.Meta)
	// Snapshot marks this moment.
	Snapshot(index uint64, meta *state.Meta) (SnapshotView, error)
	// Stage reads a snapshot that is to replace everything, which swap then does. Until
	// then, and when the snapshot or check refuses, everything stands.
	Stage(r io.Reader, check func(applied uint64, meta *state.Meta) error) (sum snapshots.Summary, swap func() error, err error)
	// Cut is a page of records that the filter wants, in key order, as they are now.
	Cut(f disk.Filter, after terms.Key, limit int) Cut
	// Flush makes everything up to index outlive the process without the log.
	Flush(ctx context.Context, index uint64, meta *state.Meta) error
}

// Cut is a page of one moment. It is read once, or closed.
type Cut interface {
	Read() (page []disk.KeyRecord, next terms.Key, done bool)
	Close()
}

// SnapshotView is one moment of a Backend.
type SnapshotView interface {
	snapshots.Source
	Close()
}

// IdentityStore keeps what a node has learned of itself.
type IdentityStore interface {
	Identity() disk.Identity
	// SaveIdentity changes it, but for the cluster that it is of: see disk.Identity.Learn.
	SaveIdentity(learn func(*disk.Identity)) error
}

// SnapshotsRetained: one to send while the next is written.
const SnapshotsRetained = 2

// OpenDisk opens a node's directory. It refuses that of another cluster, Set or
// node, a damaged one, and one of which a part is missing; it never resets one.
func OpenDisk(dir string, want disk.Identity, log *zap.Logger, o disk.Options) (Storage, error) {
	f := notify.NewFailure()
	o.Failed = f.Set
	if id, known, err := disk.LoadIdentity(dir); err == nil && known && id.Format != disk.FormatVersion {
		log.Warn("converting the data directory; earlier releases cannot open it afterwards",
			zap.String("dir", dir), zap.Int("from_format", id.Format), zap.Int("to_format", disk.FormatVersion))
	}
	d, err := disk.OpenDir(dir, want, o)
	if err != nil {
		return Storage{}, err
	}
	snaps, err := snapshots.Open(dir, SnapshotsRetained, zaplog.New(log.Named("snapshots")))
	if err != nil {
		return Storage{}, errors.Join(err, d.Close())
	}
	return Storage{
		Log:       d.Log,
		Stable:    d.Log,
		Snapshots: snaps,
		Keys:      diskBackend{d.State},
		Identity:  d,
		Close:     d.Close,
		Free:      func() (uint64, error) { return files.Free(dir) },
		Missing:   d.Missing,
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
