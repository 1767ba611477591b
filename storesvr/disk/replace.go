package disk

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	durable "github.com/seqsvr/seqsvr/internal/files"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
)

// A data directory cannot be replaced by renaming it, because it may be a mount point. Instead, the
// new files are built in the subdirectory stagingDir, which is renamed to committedDir to commit
// the replacement. After a crash, the next process to open the directory finishes the replacement.
const (
	stagingDir   = "recovery.tmp"
	committedDir = "recovery"
	newFilesDir  = "new"
	// AsidePrefix begins the names of the subdirectories that hold replaced files.
	AsidePrefix = "before-recovery-"
)

// Replace swaps a stopped store's files for those that the callback creates in an empty directory.
// After a crash, dir holds either all old files or all new ones. Replace returns the subdirectory
// to which it moved the old files. The callback must not call Dir.EnableWAL.
func Replace(dir string, build func(empty string) error) (aside string, err error) {
	lock, err := format.LockDir(dir)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, lock.Release()) }()
	if _, err := finishReplace(dir); err != nil {
		return "", err
	}
	staging := filepath.Join(dir, stagingDir)
	if err := durable.MkdirAll(filepath.Join(staging, newFilesDir), 0o700); err != nil {
		return "", err
	}
	if err := build(filepath.Join(staging, newFilesDir)); err != nil {
		return "", errors.Join(err, os.RemoveAll(staging))
	}
	if err := format.SyncDir(staging); err != nil {
		return "", err
	}
	if err := moveIfPresent(staging, filepath.Join(dir, committedDir)); err != nil {
		return "", err
	}
	return finishReplace(dir)
}

// Uncommitted returns the bootstrap ID of the files that an interrupted Replace has built but not committed, or "".
// No store has ever run on those.
func Uncommitted(dir string) (bootstrapID string) {
	id, _, _ := LoadIdentity(filepath.Join(dir, stagingDir, newFilesDir))
	return id.BootstrapID
}

// FinishReplace completes or discards an interrupted Replace. It fails if the store is running.
func FinishReplace(dir string) error {
	lock, err := format.LockDir(dir)
	if err != nil {
		return err
	}
	_, err = finishReplace(dir)
	return errors.Join(err, lock.Release())
}

func finishReplace(dir string) (aside string, err error) {
	if err := os.RemoveAll(filepath.Join(dir, stagingDir)); err != nil {
		return "", err
	}
	old := filepath.Join(dir, committedDir)
	if _, err := os.Lstat(old); errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	// The new log has no raft.wal until its store runs, which it cannot do before this function is done.
	if err := moveIfPresent(filepath.Join(dir, format.WALFile), filepath.Join(old, format.WALFile)); err != nil {
		return "", err
	}
	for _, name := range []string{format.StateFile, format.RaftFile, snapshots.SnapshotsDir, format.IdentityFile} {
		next := filepath.Join(old, newFilesDir, name)
		if _, err := os.Lstat(next); errors.Is(err, fs.ErrNotExist) {
			continue // An earlier attempt already moved this file.
		}
		if err := moveIfPresent(filepath.Join(dir, name), filepath.Join(old, name)); err != nil {
			return "", err
		}
		if err := moveIfPresent(next, filepath.Join(dir, name)); err != nil {
			return "", err
		}
	}
	if err := os.RemoveAll(filepath.Join(old, newFilesDir)); err != nil {
		return "", err
	}
	aside = filepath.Join(dir, AsidePrefix+time.Now().UTC().Format("20060102T150405.000Z"))
	return aside, moveIfPresent(old, aside)
}

// moveIfPresent renames a file if it exists, and syncs both directories.
func moveIfPresent(from, to string) error {
	if err := os.Rename(from, to); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return &format.IOError{Path: from, Op: "move", Err: err}
	}
	return errors.Join(format.SyncDir(filepath.Dir(to)), format.SyncDir(filepath.Dir(from)))
}
