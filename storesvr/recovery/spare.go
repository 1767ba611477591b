package recovery

import (
	"context"
	"io"
	"slices"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state/growth"
)

// Spares reports whether a merge leaves the keys of a Set as they are. It does if the operator has named no backup of
// those keys, and the Set is ahead of the nearby ones. live returns a verified backup of the Set, and is called only
// if necessary.
func (p *Plan) Spares(ctx context.Context, s TargetSet, live func() (*Copy, error)) (bool, error) {
	concerning := filter(p.Load, func(c *Copy) bool { return s.Ranges.Overlaps(c.Ranges()) })
	named := slices.ContainsFunc(concerning, func(c *Copy) bool { return c.Origin != Nearby })
	if named || len(concerning) == 0 || p.Base.ID() != p.request.ClusterID {
		return false, nil
	}
	now, err := live()
	if err != nil {
		return false, err
	}
	for _, c := range concerning {
		if lost, err := showsLoss(ctx, c, now, p.Visible, p.request.Margin); lost || err != nil {
			return false, err
		}
	}
	return true, nil
}

// showsLoss reports whether a backup has numbers that a live Set could issue again. others are further copies that
// may tell of the history between the two.
func showsLoss(ctx context.Context, c, live *Copy, others []*Copy, margin terms.Seq) (bool, error) {
	merged, err := Merge(ctx, io.Discard, []*Copy{live, c})
	if err != nil {
		return false, err
	}
	share := merged.Shares[1]
	if restoredSince := live.Untouched > c.Untouched; !restoredSince {
		// A healthy Set releases reservations, so a small margin must not make one count as a loss.
		return share.Leads || share.Excess > max(margin, growth.BaseMargin), nil
	}
	// That restore has replaced the backup's pending margins. It must have covered the reservations too, which may
	// have been used, unless a file has said how far.
	for _, space := range live.Meta.Spaces() {
		tookFile := func(later *Copy) bool { return later.Untouched > c.Untouched && later.isExempt(space.Name) }
		if slices.Contains(share.ReservedAbove, space.ID) && !tookFile(live) && !slices.ContainsFunc(others, tookFile) {
			return true, nil
		}
	}
	return share.Uncovered, nil
}
