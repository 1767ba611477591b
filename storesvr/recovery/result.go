package recovery

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
)

// A recovered Set may be lost again before it has made a backup, and the next recovery must then continue above this
// one. A recovery therefore saves a backup of its result next to its sources, before the Set can serve. That file is
// named like the node's own backups, so the node's retention deletes it only once later backups continue it.

// Result describes the backup of a recovery's result.
type Result struct {
	// Dir is the data directory that Rebuild.Build has filled, for the store Node.
	Dir, Node string
	Made      time.Time
	PeakRate  uint64
	backup.Recovered
}

func (c *Copy) isResult() bool { return c.Recovered.Margin > 0 }

// Save writes the backup to every place that was named, or that holds a named file, and to the node's own places.
// It returns the files' names. If it fails, it removes those that it has written, because the Set is then not recovered.
func (s *Survey) Save(ctx context.Context, r Result) (saved []string, err error) {
	store, err := snapshots.Open(r.Dir, 1, hclog.NewNullLogger())
	if err != nil {
		return nil, err
	}
	list, err := store.List()
	if err != nil {
		return nil, err
	}
	built, body, err := store.Open(list[0].ID)
	if err != nil {
		return nil, err
	}
	meta, err := snapshots.ReadMeta(body)
	if err = errors.Join(err, body.Close()); err != nil {
		return nil, err
	}
	h := backup.Heading{Made: r.Made.UTC(), Set: meta.Genesis.Set, Covers: meta.Coverage(meta.Recovery.Growth, r.Made), Applied: built.Index, Recovered: r.Recovered}
	h.Covers.PeakRate = max(h.Covers.PeakRate, r.PeakRate)
	heading, name := h.Line(), s.unusedName(backup.Retention{Prefix: backup.FilePrefix(h.Set, r.Node)}, r.Made)

	for _, place := range s.homes {
		if _, body, err = store.Open(built.ID); err == nil {
			err = place.Put(ctx, name, io.MultiReader(bytes.NewReader(heading), body), int64(len(heading))+built.Size)
			err = errors.Join(err, body.Close())
		}
		if err != nil {
			for _, written := range s.homes[:len(saved)] {
				_ = written.Remove(context.WithoutCancel(ctx), name) // If it stays, the next recovery only skips more numbers.
			}
			return nil, &SaveError{place, err}
		}
		saved = append(saved, place.Join(name))
	}
	return saved, nil
}

// SaveError reports a place that has not taken the backup of a result.
type SaveError struct {
	place Place
	cause error
}

func (e *SaveError) Error() string {
	return fmt.Sprintf("write a backup of the result to %s: %v: nothing was changed: make that place writable and give it room, or copy "+
		"all its files, also hidden ones, to a writable directory, and name that instead; if it is the node's own, also pass %s",
		e.place, e.cause, Flag(e.place.String()))
}

// unusedName returns a name that replaces no backup. Names have only whole seconds.
func (s *Survey) unusedName(names backup.Retention, made time.Time) string {
	for slices.ContainsFunc(s.homes, func(p Place) bool { return s.seen[canonical(p.Join(names.Name(made)))] }) {
		made = made.Add(time.Second)
	}
	return names.Name(made)
}

// ForgetResult leaves out the result of a recovery that was interrupted before its Set could serve, and had given it
// this bootstrap ID. The next attempt then neither adds a second margin, nor takes its files of counters for used.
func (s *Survey) ForgetResult(bootstrapID string) {
	s.Copies = filter(s.Copies, func(c *Copy) bool {
		return c.Origin == Named || !c.isResult() || c.Covers.BootstrapID != bootstrapID
	})
}
