// Package upgrade converts the data directories of earlier releases to the current format.
//
// A conversion has three steps, and can be killed anywhere:
//
//  1. Stage writes the new files to a subdirectory. The old files are only read.
//  2. The caller saves the identity file with the new format. This is the commit point.
//  3. Finish moves the staged files over the old ones.
//
// Before the commit point the old binary can still use the directory, and the next
// conversion starts over. After it, the next start repeats Finish.
//
// Log entries keep their index and term, and none is applied. Each replica therefore
// converts on its own, and Raft still decides which entries are committed.
package upgrade

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	durable "github.com/seqsvr/seqsvr/internal/files"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
)

const stagingDir = "upgrade"

// parts lists the files and subdirectories that a format conversion may replace.
var parts = []string{format.RaftFile, format.StateFile, snapshots.SnapshotsDir}

// BuildState writes a state file from a snapshot stream, or an empty one if the stream is nil.
type BuildState func(dir string, snapshot io.Reader) error

// converters has one function per old format. Each reads the directory src, and writes to dst only
// the files whose format has changed.
var converters = map[int]func(src, dst string, build BuildState) error{
	1: convertFormat1,
	3: convertFormat3,
}

// Supports reports whether format is an earlier format that can be converted.
func Supports(format int) bool { return converters[format] != nil }

// Stage writes and syncs the converted files. On an error it leaves dir unchanged.
func Stage(dir string, number int, build BuildState) error {
	if err := Abandon(dir); err != nil {
		return err
	}
	staging := filepath.Join(dir, stagingDir)
	if err := durable.MkdirAll(staging, 0o700); err != nil {
		return &format.IOError{Path: staging, Op: "create", Err: err}
	}
	if err := converters[number](dir, staging, build); err != nil {
		return errors.Join(err, Abandon(dir))
	}
	return errors.Join(format.SyncDir(staging), format.SyncDir(dir))
}

// Abandon removes the files of a conversion that was not committed.
func Abandon(dir string) error { return remove(filepath.Join(dir, stagingDir)) }

// Pending reports whether dir holds the files of an unfinished conversion.
func Pending(dir string) bool { return exists(filepath.Join(dir, stagingDir)) }

// Finish completes a committed conversion, if there is one.
func Finish(dir string) error {
	if !Pending(dir) {
		return nil
	}
	staging := filepath.Join(dir, stagingDir)
	for _, name := range parts {
		from, to := filepath.Join(staging, name), filepath.Join(dir, name)
		if !exists(from) {
			continue
		}
		if name == snapshots.SnapshotsDir { // os.Rename cannot replace an existing directory
			if err := remove(to); err != nil {
				return err
			}
		}
		if err := os.Rename(from, to); err != nil {
			return &format.IOError{Path: from, Op: "move", Err: err}
		}
	}
	if err := format.SyncDir(dir); err != nil {
		return err
	}
	return errors.Join(remove(staging), format.SyncDir(dir))
}

// View copies dir into an empty directory and converts the copy to the current format. It leaves
// dir unchanged. Files that need no conversion are linked symbolically instead of copied.
func View(dir, view string, format int, build BuildState) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	sources := []string{filepath.Join(dir, stagingDir), dir}
	if Supports(format) {
		if err := converters[format](dir, view, build); err != nil {
			return err
		}
		sources = []string{dir} // ignore leftover files from an uncommitted conversion
	}
	for _, src := range sources {
		for _, name := range parts {
			if from, to := filepath.Join(src, name), filepath.Join(view, name); exists(from) && !exists(to) {
				if err := os.Symlink(from, to); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// exists reports whether path exists. It also returns true if the check fails, so that the next
// operation on path reports the error.
func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

func remove(path string) error {
	if err := os.RemoveAll(path); err != nil {
		return &format.IOError{Path: path, Op: "remove", Err: err}
	}
	return nil
}

func corrupt(path, what string, err error) error {
	if err == nil {
		return nil
	}
	return &format.CorruptError{Path: path, What: what, Err: err}
}
