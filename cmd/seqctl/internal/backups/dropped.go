package backups

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/operations"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/recovery"
)

// This file carries the drops of a backup over to the cluster. Package storesvr/recovery decides which.

// describeUse tells the plan which spaces the cluster has dropped, and how to find out whether it uses the others.
func (r *restoring) describeUse(ctx context.Context, q *recovery.Request, table *client.Table) {
	// The AllocSvrs keep their routes when the stores are rolled back, so only the stores know what is dropped.
	q.Spaces = slices.Clone(table.Spaces)
	lostADrop := false
	for i := range q.Spaces {
		space := &q.Spaces[i]
		dropped := slices.Contains(r.firstSet().Said.GetDroppedSpaces(), space.Name)
		lostADrop = lostADrop || space.Dropped && !dropped
		space.Dropped = dropped
	}
	// After such a rollback, the restores in the routes may be lost too.
	if first := table.Set(r.firstSet().Name); first != nil && len(first.Restores.TimesMS) > 0 && !lostADrop {
		q.RestoredAt = time.UnixMilli(slices.Max(first.Restores.TimesMS))
	}
	q.TakesSettings = r.replacement || r.close
	var holders map[string]string
	q.SetWithKeys = func(space string) (set string, err error) {
		if holders == nil {
			holders, err = r.setsWithKeys(ctx, table)
		}
		return holders[space], err
	}
}

// setsWithKeys maps each live space that has keys to a Set that has some, among the Sets that have lost no data. It
// reads their backups, because the leaders' counts of keys can lag by minutes.
//
// A space that is dropped in the routes is not live, even if the stores have lost that drop.
func (r *restoring) setsWithKeys(ctx context.Context, table *client.Table) (map[string]string, error) {
	holders := map[string]string{}
	for i := range r.sets {
		s := &r.sets[i]
		if hasLostData(s) {
			continue
		}
		stream, w := io.Pipe()
		go func() { w.CloseWithError(fetchBackup(ctx, r.App, s, &seqpb.BackupRequest{Transient: true}, w)) }()
		_, err := backup.Read(stream, func(c backup.Counter) error {
			holders[c.Space.Name] = s.Name
			return nil
		})
		stream.Close()
		if err != nil {
			return nil, fmt.Errorf("set %s: %w", s.Name, app.OneLine(err))
		}
	}
	for _, name := range terms.DroppedNames(table.Spaces) {
		delete(holders, name)
	}
	return holders, nil
}

// checkStillUnused repeats the plan's check of the spaces to drop, because a confirmation can take any time.
func (r *restoring) checkStillUnused(ctx context.Context, table *client.Table) error {
	if len(r.toDrop) == 0 {
		return nil
	}
	holders, err := r.setsWithKeys(ctx, table)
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

// firstSet returns the Set that has the directory. inspectSets has put it last.
func (r *restoring) firstSet() *answers.Set { return &r.sets[len(r.sets)-1] }

// checkDrops finds the live spaces to drop. It refuses, before anything has changed, if that would fail.
func (r *restoring) checkDrops(table *client.Table) error {
	for _, name := range r.plan.Dropped() {
		space, exists := table.Space(name)
		elsewhere := slices.ContainsFunc(table.Map.Entries, func(e sets.Entry) bool {
			return exists && e.Space == space.ID && e.Set != r.firstSet().Name
		})
		switch {
		case slices.Contains(r.firstSet().Said.GetDroppedSpaces(), name):
		case elsewhere && r.reopens():
			return fmt.Errorf("space %s is dropped in the backup, but this cluster has it in several Sets, and no "+
				"keys move while a Set is closed: nothing was changed: drop it first, or restore into a new cluster", name)
		case exists:
			r.toDrop = append(r.toDrop, space)
		}
	}
	return nil
}

// dropSpaces runs before any Set opens, so that such a space issues no number from missing or stale counters.
func (r *restoring) dropSpaces(ctx context.Context) error {
	for _, space := range r.toDrop {
		var err error
		if r.storesHave(space.Name) {
			_, err = operations.DropSpace(ctx, r.App, space.Name)
		} else { // They were rolled back to before it was added.
			space.Dropped = true
			_, err = operations.AddSpace(ctx, r.App, space)
		}
		if err != nil {
			return fmt.Errorf("drop space %s, as the backup has: %w", space.Name, err)
		}
	}
	return nil
}

// storesHave reports whether any Set owns keys of a space.
func (r *restoring) storesHave(space string) bool {
	return slices.ContainsFunc(r.sets, func(s answers.Set) bool {
		return slices.ContainsFunc(s.Ranges, func(text string) bool { return strings.HasPrefix(text, space+":") })
	})
}
