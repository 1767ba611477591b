package disk

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	durable "github.com/seqsvr/seqsvr/internal/files"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
)

// permitFile says that an operator has declared the cluster new. It is a file in the data directory, and
// not a setting, so that it is lost together with the data. It is deleted once the node has a bootstrap ID.
const permitFile = "new-cluster"

// permitText explains the file to whoever finds it. The file's last line is the time at which the permit was given.
const permitText = "This file lets the node bootstrap a new cluster, whose counters start at 1. The node then deletes it.\n"

// permitLifetime bounds the harm of a permit that no start has used, such as one that is hidden under a mount
// point or is part of a machine image. It would restart the counters whenever the real data is missing.
const permitLifetime = 24 * time.Hour

// ErrPermitExpired is the error of MayBootstrap for a permit that is too old.
var ErrPermitExpired = errors.New("it is valid for only a day")

// ErrHasData is the error of PermitBootstrap for a directory that has data.
var ErrHasData = errors.New("the directory has data")

// HasData reports whether a directory has data of a Set, in any condition. A node that has only waited
// for its peers has none. HasData changes nothing.
func HasData(dir string) (bool, error) {
	id, known, err := LoadIdentity(dir)
	if err != nil || id.ClusterID != "" || id.BootstrapID != "" || id.Followed {
		return true, err
	}
	traces := []string{committedDir} // An interrupted Replace may have moved the identity there.
	if !known {
		traces = append(traces, format.StateFile, format.RaftFile, format.WALFile)
	}
	for _, name := range traces {
		if found, err := exists(filepath.Join(dir, name)); found || err != nil {
			return true, err
		}
	}
	return false, nil
}

// PermitBootstrap lets the store of an empty directory bootstrap one new cluster. It can be repeated.
func PermitBootstrap(dir string) (err error) {
	if err := durable.MkdirAll(dir, 0o700); err != nil {
		return &format.IOError{Path: dir, Op: "create", Err: err}
	}
	lock, err := format.LockDir(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.Release()) }()
	if used, err := HasData(dir); used {
		return errors.Join(ErrHasData, err)
	}
	return format.WriteAtomic(filepath.Join(dir, permitFile), []byte(permitText+time.Now().UTC().Format(time.RFC3339)+"\n"))
}

// MayBootstrap reports whether the directory has an unused permit from PermitBootstrap that is still valid.
// A permit is dated by its text as well as its file, because a copy of the file may get a new date.
func MayBootstrap(dir string) (bool, error) {
	path := filepath.Join(dir, permitFile)
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	var text []byte
	if err == nil {
		text, err = os.ReadFile(path)
	}
	if err != nil {
		return false, &format.IOError{Path: path, Op: "read", Err: err}
	}
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	given, err := time.Parse(time.RFC3339, lines[len(lines)-1])
	// A date in the future shows a wrong clock, so the permit's age is unknown.
	if err != nil || max(time.Since(given).Abs(), time.Since(info.ModTime()).Abs()) > permitLifetime {
		return false, ErrPermitExpired
	}
	return true, nil
}

// usePermit deletes the permit once the node belongs to a Set, whichever node has bootstrapped that.
func usePermit(dir string, id Identity) error {
	if id.BootstrapID == "" {
		return nil
	}
	path := filepath.Join(dir, permitFile)
	if found, err := exists(path); !found {
		return err
	}
	if err := os.Remove(path); err != nil {
		return &format.IOError{Path: path, Op: "remove", Err: err}
	}
	return format.SyncDir(dir)
}

func exists(path string) (bool, error) {
	_, err := os.Lstat(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, &format.IOError{Path: path, Op: "stat", Err: err}
	}
	return err == nil, nil
}
