package format

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	durable "github.com/seqsvr/seqsvr/internal/files"
)

// RefusedError reports a directory whose identity or format does not match this node.
type RefusedError struct {
	Path string
	// What names the mismatched property, such as "cluster", "set", "node" or "format".
	What        string
	Found, Want string
	Remedy      string
}

func (e *RefusedError) Error() string {
	return fmt.Sprintf("%s: %s is %q, want %q: %s", e.Path, e.What, e.Found, e.Want, e.Remedy)
}

// MissingError reports that a file is missing from a data directory that has been used before.
type MissingError struct {
	Path   string
	Reason string
	Remedy string
}

func (e *MissingError) Error() string {
	return fmt.Sprintf("%s: %s: %s", e.Path, e.Reason, e.Remedy)
}

// InUseError reports that another process has locked the directory.
type InUseError struct{ Path string }

func (e *InUseError) Error() string {
	return fmt.Sprintf("%s is already in use by another process: stop that one, or give this one a directory of its own", e.Path)
}

// CorruptError reports that stored data differs from what was written. Such data is never used.
type CorruptError struct {
	Path string
	What string
	Err  error
}

func (e *CorruptError) Error() string {
	s := fmt.Sprintf("%s is corrupt: %s", e.Path, e.What)
	if e.Err != nil {
		s += ": " + e.Err.Error()
	}
	return s + ": " + RemedyWipe
}

func (e *CorruptError) Unwrap() error { return e.Err }

// IOError reports a failed disk operation.
type IOError struct {
	Path string
	Op   string
	Err  error
}

func (e *IOError) Error() string {
	if errors.Is(e.Err, fs.ErrPermission) {
		return fmt.Sprintf("%s: %s failed: %v: %s", e.Path, e.Op, e.Err, ownerAdvice(e.Path))
	}
	return fmt.Sprintf("%s: %s failed: %v: check the disk and its free space, then start the node again", e.Path, e.Op, e.Err)
}

// ownerAdvice names the owner of a path, or of its nearest parent that can be examined.
func ownerAdvice(path string) string {
	uid, ok := durable.Owner(path)
	for !ok && path != filepath.Dir(path) {
		path = filepath.Dir(path)
		uid, ok = durable.Owner(path)
	}
	return fmt.Sprintf("%s belongs to user %d, and this process runs as user %d: correct the owner or the mode, and delete nothing", path, uid, os.Geteuid())
}

func (e *IOError) Unwrap() error { return e.Err }

// SnapshotError reports why a snapshot stream was rejected. The previous state is unaffected.
type SnapshotError struct {
	What string
	Err  error
}

func (e *SnapshotError) Error() string {
	s := "snapshot refused: " + e.What
	if e.Err != nil {
		s += ": " + e.Err.Error()
	}
	return s
}

func (e *SnapshotError) Unwrap() error { return e.Err }

// RemedyWipe is the advice for a directory that cannot be used. A store cannot tell from damaged files
// whether it has peers, so the advice covers both cases.
const RemedyWipe = "if other stores of the Set have a quorum, move this directory away (never a part of it) and start the node again, " +
	"so that it copies their data; otherwise keep the directory, and recover the Set as in " +
	`"Recover lost data" in docs/operate/recovery.md`

// WrongFormat returns the error for a file whose format this binary does not support.
func WrongFormat(path string, found, want int) error {
	remedy := "run the version of storesvr that wrote it, or "
	if found > want {
		remedy += "a newer one"
	} else {
		remedy += RemedyWipe
	}
	return &RefusedError{Path: path, What: "format", Found: strconv.Itoa(found), Want: strconv.Itoa(want), Remedy: remedy}
}

// CommittedError reports an attempt to truncate committed entries from the Raft log. This node may
// hold their only copy.
type CommittedError struct {
	Path            string
	From, Committed uint64
}

func (e *CommittedError) Error() string {
	return fmt.Sprintf("%s: entries from %d on are to be dropped, but those up to %d were committed: "+
		"a majority of the StoreSvrs has lost its data; stop them all and keep this node's directory, it has the newer state", e.Path, e.From, e.Committed)
}
