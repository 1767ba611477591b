package copies

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/bucket"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
)

// Copy is a verified backup of a Set.
type Copy struct {
	// Name identifies the copy in messages and for --exclude.
	Name string
	backup.Summary
	// Applied is the Raft index of its data.
	Applied uint64
	Bytes   int64
	// Missed is the sum of the margins of the restores that the copy does not include. The caller
	// sets it, and Merge adds it to the copy's counters.
	Missed terms.Seq

	place Place
	file  string
}

// ReadNamed verifies a backup that the operator has named by its path or URL.
func ReadNamed(ctx context.Context, name string) (*Copy, error) {
	var place Place = Dir(filepath.Dir(name))
	if bucket.IsURL(name) {
		u, err := bucket.Parse(name)
		if err != nil {
			return nil, err
		}
		folder, _ := u.Split()
		if place, err = openBucket(folder); err != nil {
			return nil, err
		}
	}
	c, err := Read(ctx, place, name)
	if err != nil && !errors.As(err, new(*fs.PathError)) {
		err = fmt.Errorf("%s: %w", name, err)
	}
	return c, err
}

// Read verifies a backup. After an error, the copy still has its Heading if that is intact.
func Read(ctx context.Context, place Place, file string) (*Copy, error) {
	c := &Copy{Name: file, place: place, file: file}
	r, err := c.Open(ctx)
	if err != nil {
		return c, err
	}
	defer r.Close()
	// The summary lacks the Raft index, so decode the start a second time.
	start := &recorder{}
	if c.Summary, err = backup.Read(io.TeeReader(r, start), start.stop); err != nil {
		return c, err
	}
	_, snapshot, _ := bytes.Cut(start.kept, []byte("\n"))
	source, err := snapshots.NewSource(bytes.NewReader(snapshot))
	if err != nil {
		return c, err
	}
	c.Applied, _ = source.Head()
	c.Bytes = start.written
	return c, nil
}

// recorder counts the bytes of a backup, and keeps them until the first counter is decoded.
type recorder struct {
	kept    []byte
	written int64
	stopped bool
}

func (r *recorder) Write(b []byte) (int, error) {
	if !r.stopped {
		r.kept = append(r.kept, b...)
	}
	r.written += int64(len(b))
	return len(b), nil
}

func (r *recorder) stop(backup.Counter) error {
	r.stopped = true
	return nil
}

// Open returns the backup's bytes.
func (c *Copy) Open(ctx context.Context) (io.ReadCloser, error) { return c.place.Open(ctx, c.file) }

// AsOf returns the time up to which the copy covers all issued numbers. A recovery raises all
// counters, so that is the time of the last recovery if it is later than the data.
func (c *Copy) AsOf() time.Time {
	if times := c.Meta.Recovery.Restores; len(times) > 0 && time.UnixMilli(slices.Max(times)).After(c.Made) {
		return time.UnixMilli(slices.Max(times)).UTC()
	}
	return c.Made
}

// Dated reports whether AsOf can be trusted. The counters of a closed Set may be older than its data.
func (c *Copy) Dated() bool { return c.Meta.Closed == "" && !c.AsOf().IsZero() }

// Progress places the copy in the history of its Set.
func (c *Copy) Progress() status.Progress {
	g := &c.Meta.Genesis
	return status.Progress{BootstrapID: cmp.Or(g.Founding, g.ClusterID), Floor: uint64(c.Untouched), Applied: c.Applied}
}

// continues reports whether c was taken from the same Raft log as the backup with the given header, no
// earlier, and with no restore between them. That backup then has nothing to add.
func (c *Copy) continues(h *backup.Heading) bool {
	own := c.Progress()
	return h.Applied > 0 && h.Covers.BootstrapID == own.BootstrapID && h.Covers.Floor == c.Untouched &&
		h.Applied <= own.Applied && !h.Made.After(c.Made)
}
