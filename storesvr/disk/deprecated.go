package disk

import (
	"io"

	"go.etcd.io/bbolt"

	"github.com/seqsvr/seqsvr/storesvr/disk/files"
	"github.com/seqsvr/seqsvr/storesvr/disk/raftlog"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
)

// Deprecated: Use package files.
type (
	CorruptError  = files.CorruptError
	IOError       = files.IOError
	InUseError    = files.InUseError
	Lock          = files.Lock
	MissingError  = files.MissingError
	RefusedError  = files.RefusedError
	SnapshotError = files.SnapshotError
)

// Deprecated: Use package files.
const (
	IdentityFile = files.IdentityFile
	LockFile     = files.LockFile
	RaftFile     = files.RaftFile
	StateFile    = files.StateFile
)

// Deprecated: Use raftlog.Log.
type RaftLog = raftlog.Log

// Deprecated: Use package snapshots.
type (
	SnapshotSource  = snapshots.Source
	SnapshotSummary = snapshots.Summary
)

// Deprecated: Use files.BoltOptions.
func BoltOptions() *bbolt.Options { return files.BoltOptions() }

// Deprecated: Use files.CheckBolt.
func CheckBolt(path string) error { return files.CheckBolt(path) }

// Deprecated: Use files.OpenBolt.
func OpenBolt(path string, o *bbolt.Options) (*bbolt.DB, error) { return files.OpenBolt(path, o) }

// Deprecated: Use files.Free.
func Free(dir string) (uint64, error) { return files.Free(dir) }

// Deprecated: Use files.Guard.
func Guard(path, doing string, f func() error) error { return files.Guard(path, doing, f) }

// Deprecated: Use files.LockDir.
func LockDir(dir string) (*Lock, error) { return files.LockDir(dir) }

// Deprecated: Use raftlog.Open.
func OpenRaftLog(dir string, create bool) (*RaftLog, error) { return raftlog.Open(dir, create) }

// Deprecated: Use snapshots.Write.
func WriteSnapshot(w io.Writer, src SnapshotSource) (SnapshotSummary, error) {
	return snapshots.Write(w, src)
}
