package backups

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/operations"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/recovery"
)

// This file carries the drops of a backup over to the cluster. Package storesvr/recovery decides which.

// describeUse tells the plan how to find out whether the cluster uses a space.
func (r *restoring) describeUse(ctx context.Context, q *recovery.Request, table *client.Table) {
	for _, set := range table.Sets {
		isFirst := func(s answers.Set) bool { return s.Name == set.Name && s.Said.Directory }
		if slices.ContainsFunc(r.sets, isFirst) && len(set.Restores.TimesMS) > 0 {
			q.RestoredAt = time.UnixMilli(slices.Max(set.Restores.TimesMS))
		}
	}
	var holders map[string]string
	q.SetWithKeys = func(space string) (set string, err error) {
		if holders == nil {
			holders, err = r.setsWithKeys(ctx)
		}
		return holders[space], err
	}
}

// setsWithKeys maps each space that has keys to a Set that has some. It reads the Sets' backups, because the leaders'
// counts of keys can lag by minutes.
func (r *restoring) setsWithKeys(ctx context.Context) (map[string]string, error) {
	holders := map[string]string{}
	for i := range r.sets {
		s := &r.sets[i]
		_, err := operations.EachCounter(ctx, r.App, s, func(c backup.Counter) error {
			holders[c.Space.Name] = s.Name
			return nil
		})
		if err != nil {
			return nil, fmt.Errorf("set %s: %w", s.Name, app.OneLine(err))
		}
	}
	return holders, nil
}

// checkStillUnused repeats the plan's check of the spaces to drop, because a confirmation can take any time.
func (r *restoring) checkStillUnused(ctx context.Context) error {
	if len(r.toDrop) == 0 {
		return nil
	}
	holders, err := r.setsWithKeys(ctx)
	if err != nil {
		return fmt.Errorf("the keys of space %s could not be read, so nothing was changed: %w", r.toDrop[0].Name, err)
	}
	for _, space := range r.toDrop {
		if set := holders[space.Name]; set != "" {
			return fmt.Errorf("space %s has gained keys in Set %s since the plan was made: nothing was changed: "+
				"run the restore again", space.Name, set)
		}
	}
	return nil
}

// findDrops lists the cluster's live spaces that the plan drops.
func (r *restoring) findDrops(table *client.Table) {
	r.Dropped = r.plan.Dropped()
	for _, space := range table.Spaces {
		if !space.Dropped && r.plan.Drops(space.Name) {
			r.toDrop = append(r.toDrop, space)
		}
	}
}

func (r *restoring) dropSpaces(ctx context.Context) error {
	for _, space := range r.toDrop {
		if _, err := operations.DropSpace(ctx, r.App, space.Name); err != nil {
			return fmt.Errorf("drop space %s, as the backup has: %w", space.Name, err)
		}
	}
	return nil
}
