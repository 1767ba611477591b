package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	durable "github.com/seqsvr/seqsvr/internal/files"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Source is a running store that can be backed up. raftnode.Group implements it.
type Source interface {
	Backup(context.Context) (made time.Time, r io.ReadCloser, err error)
	// Coverage tells how far the counters have grown; see raftnode.Group.Coverage.
	Coverage(begin bool) (c state.Coverage, open bool)
	Status() raftnode.Status
}

// Replica is a Source that can lag behind its leader.
type Replica interface {
	Source
	// AwaitCurrent returns nil once the source has everything that the leader had at the call.
	AwaitCurrent(context.Context) error
}

// Write writes a backup of a running store.
func Write(ctx context.Context, w io.Writer, set string, from Source) (Heading, error) {
	covers, _ := from.Coverage(true)
	made, r, err := from.Backup(ctx)
	h := Heading{Made: made.UTC(), Set: set, Covers: covers, Applied: from.Status().Applied}
	if err != nil {
		return h, err
	}
	defer r.Close()
	if _, err := w.Write(h.Line()); err != nil {
		return h, err
	}
	return h, copyState(w, r)
}

// WriteFromDir writes a backup from the data directory of a stopped store. It keeps a temporary
// copy of the state in the scratch directory.
func WriteFromDir(w io.Writer, dir, scratch string) (err error) {
	id, ok, err := disk.LoadIdentity(dir)
	if err != nil {
		return err
	}
	if !ok {
		return fmt.Errorf("%s is not the directory of a store: it has no %s", dir, format.IdentityFile)
	}
	tmp, err := os.MkdirTemp(scratch, ".backup-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(tmp)) }()
	// The backup's header comes first, but its timestamp is known only after the snapshot has been
	// built. So build the snapshot in a temporary file.
	body, err := os.Create(filepath.Join(tmp, "snapshot"))
	if err != nil {
		return err
	}
	defer body.Close()
	made, err := raftnode.Salvage(dir, tmp, body)
	if err != nil {
		return err
	}
	if _, err := body.Seek(0, io.SeekStart); err != nil {
		return err
	}
	if _, err := w.Write(Heading{Made: made.UTC(), Set: id.Set}.Line()); err != nil {
		return err
	}
	return copyState(w, body)
}

// File atomically creates a private file with the content that f writes. If it returns nil, the
// file survives a power failure.
func File(path string, f func(io.Writer) error) error { return durable.Write(path, durable.Private, f) }
