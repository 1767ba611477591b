package recovery

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/state/growth"
)

// CheckReplaces returns the reason why a verified new backup must not replace the file at path, if there is one.
// After a loss or a rollback, that file may be the only copy of the counters. A damaged backup has nothing to keep,
// but a file of any other kind may be the operator's own.
func (c *Copy) CheckReplaces(ctx context.Context, path string) error {
	old, err := peekNamed(ctx, path)
	info, statErr := os.Stat(path)
	switch {
	case statErr == nil && info.Size() == 0, errors.Is(err, fs.ErrNotExist):
		return nil
	case errors.Is(err, backup.ErrNoHeader):
		return errors.New("it is not a backup")
	case errors.Is(err, backup.ErrNotOne):
		return ctx.Err()
	case err != nil:
		return fmt.Errorf("it cannot be compared with the new backup: %w", err)
	case old.ID() != c.ID() && !status.Replaced(c.Meta.Recovery.Ancestors, old.ID(), old.Made):
		return fmt.Errorf("it is from %s, which %s has not replaced", old.Whose(), c.Whose())
	case old.Set != c.Set:
		return fmt.Errorf("it is a backup of Set %s", old.Set)
	case old.verify(ctx, io.Discard, "") != nil:
		return ctx.Err()
	}
	// Log indexes repeat after a rollback, so only the counters show one that has been followed by much traffic.
	lost, err := showsLoss(ctx, old, c)
	if err == nil && (lost || old.ID() == c.ID() && old.Progress().NewerThan(c.Progress())) {
		return errors.New("it is ahead of the new backup, so the Set may have lost data")
	}
	return err
}

// showsLoss reports whether an old backup has numbers that the Set of a new one could issue again.
func showsLoss(ctx context.Context, old, live *Copy) (bool, error) {
	merged, err := Merge(ctx, io.Discard, live.Meta, []*Copy{live, old})
	if err != nil {
		return false, err
	}
	share := merged.Shares[1]
	if restoredSince := live.Untouched > old.Untouched; !restoredSince {
		// A healthy Set releases reservations, so one of a usual size is no loss.
		return share.Leads || share.Excess > growth.BaseMargin, nil
	}
	// That restore has replaced the backup's pending margins. It must have covered the reservations too, which may
	// have been used, unless a file has said how far.
	for _, space := range live.Meta.Spaces() {
		if slices.Contains(share.ReservedAbove, space.ID) && !live.isExempt(space.Name) {
			return true, nil
		}
	}
	return share.Uncovered, nil
}
