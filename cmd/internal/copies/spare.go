package copies

import (
	"context"
	"io"
	"slices"

	"github.com/seqsvr/seqsvr/internal/growth"
)

// Spares reports whether a restore leaves the keys that an open Set has as they are. It does if the Set is ahead
// of the backups, and the operator has not asked to advance it. While another Set is closed, naming backups
// asks only for that one. live returns a verified backup of the open Set, and is called only if necessary.
func (p *Plan) Spares(ctx context.Context, s TargetSet, live func() (*Copy, error)) (bool, error) {
	concerning := filter(p.Load, func(c *Copy) bool { return s.Ranges.Overlaps(c.Ranges()) })
	switch {
	case s.Closed:
		return false, nil
	case p.request.opensASet():
		// The Set has lost nothing, so the counters of another cluster say nothing about it.
		if concerning = filter(concerning, p.Owns); len(concerning) == 0 {
			return true, nil
		}
	case p.Base.ID() != p.request.ClusterID, len(concerning) == 0, slices.ContainsFunc(concerning, func(c *Copy) bool { return c.Origin != Nearby }):
		return false, nil
	}
	now, err := live()
	if err != nil {
		return false, err
	}
	for _, c := range concerning {
		if lost, err := p.showsLoss(ctx, c, now); lost || err != nil {
			return false, err
		}
	}
	return true, nil
}

// showsLoss reports whether a backup proves that an open Set has lost data. Advancing a Set cannot be undone, so
// numbers that the backup has only reserved or skipped are not enough.
func (p *Plan) showsLoss(ctx context.Context, c, live *Copy) (bool, error) {
	merged, err := Merge(ctx, io.Discard, []*Copy{live, c})
	if err != nil {
		return false, err
	}
	share := merged.Shares[1]
	if restoredSince := live.Untouched > c.Untouched; restoredSince {
		// That restore has replaced the backup's reservations and pending margins, with its own margin or with
		// the numbers of a file.
		return share.Uncovered, nil
	}
	// A healthy Set releases reservations, so a small --margin must not make one count as a loss.
	return share.Leads || share.Excess > max(p.request.Margin, growth.BaseMargin), nil
}
