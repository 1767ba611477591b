package counter

import (
	"context"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/client"
)

// Floor implements ids.RestorableCounter. It returns how many numbers the key skipped at its start
// because the cluster was restored from a backup. That count is fixed by the key's first
// allocation.
func (c counter) Floor(ctx context.Context, name string) (floor uint64, restores []time.Time, err error) {
	key := client.Name(c.space, name)
	gaps, err := c.client.Gaps(ctx, key)
	if err != nil || len(gaps) == 0 || gaps[0].From != 1 || gaps[0].Cause != "restore" {
		return 0, nil, err
	}
	route, err := c.client.Route(ctx, key)
	if err != nil {
		return 0, nil, err
	}
	floor = uint64(gaps[0].To)
	for _, set := range c.client.Routes().Sets {
		for _, ms := range set.Restores.TimesMS {
			restores = append(restores, time.UnixMilli(ms))
		}
		if set.Name == route.Set && set.Restores.Floor < floor {
			// The key started higher than any known restore explains. Assume that another restore
			// has just happened.
			restores = append(restores, time.Now())
		}
	}
	slices.SortFunc(restores, time.Time.Compare)
	return floor, slices.CompactFunc(restores, time.Time.Equal), nil
}
