package copies

import (
	"context"
	"slices"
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
		if ahead, _, err := p.compare(ctx, c, now); ahead || err != nil {
			return false, err
		}
	}
	return true, nil
}
