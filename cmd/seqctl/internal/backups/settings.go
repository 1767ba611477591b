package backups

import (
	"context"
	"fmt"
	"slices"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/allsets"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/operations"
	"github.com/seqsvr/seqsvr/internal/rediskey"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// defaultDatabases returns the mapping that equals the default of a cluster with these spaces.
// It lists them all, because database 0 also changes if only its space of names has moved.
func defaultDatabases(spaces []terms.Space) string {
	dbs := rediskey.Databases{}
	for n := range spaces {
		db, _ := rediskey.Databases{}.Select(n, spaces) // A database without a default has no spaces.
		for _, space := range []*terms.Space{db.UIDs, db.Names} {
			if space != nil {
				dbs[n] = append(dbs[n], space.Name)
			}
		}
	}
	return dbs.String()
}

// checkDatabases refuses a restore after which a Redis database number leads to other counters than before. By
// default, the numbers follow the order of the spaces.
func (r *restoring) checkDatabases(ctx context.Context, table *client.Table) error {
	saved := r.settings().Spaces()
	for n, space := range saved {
		before, _ := rediskey.Databases{}.Select(n, saved) // A database without a default has no spaces.
		after, _ := rediskey.Databases{}.Select(n, r.plan.Spaces)
		if r.plan.Drops(space.Name) || keeps(before.UIDs, after.UIDs) && keeps(before.Names, after.Names) {
			continue
		}
		dbs, err := allsets.RedisDatabases(ctx, r.App, table)
		if err != nil {
			return fmt.Errorf("nothing was changed: %w", err)
		}
		if dbs[n] == nil { // An operator who has mapped the number has chosen its spaces.
			return fmt.Errorf("the spaces are in another order than in the backup, so the Redis clients of database %d would use other counters: "+
				"nothing was changed: run seqctl redis map --yes %s",
				n, defaultDatabases(saved))
		}
	}
	return nil
}

// keeps reports whether a database still has a space that it had.
func keeps(before, after *terms.Space) bool {
	return before == nil || after != nil && after.Name == before.Name
}

func (r *restoring) noteExactSpaces() {
	all := r.plan.Spaces
	for _, saved := range r.settings().Spaces() {
		at := slices.IndexFunc(all, func(s terms.Space) bool { return s.Name == saved.Name })
		if all[at].Exact && !saved.Exact && !r.plan.Drops(saved.Name) {
			fmt.Fprintf(r.Err, "note: space %s is ordinary in the backup, and stays exact in this cluster\n", saved.Name)
		}
	}
}

func (r *restoring) addSpaces(ctx context.Context, spaces []terms.Space) error {
	for _, space := range spaces {
		if _, err := operations.AddSpace(ctx, r.App, space); err != nil {
			return fmt.Errorf("add space %s: %w", space, err)
		}
		if !space.Dropped {
			r.Spaces = append(r.Spaces, space.Name)
		}
	}
	for _, saved := range r.settings().Spaces() {
		if !slices.Contains(r.Spaces, saved.Name) { // An existing space may have been reconfigured since the backup.
			continue
		}
		if saved.MaxJump != 0 {
			if _, err := operations.SetMaxJump(ctx, r.App, saved.Name, saved.MaxJump); err != nil {
				return fmt.Errorf("limit the jumps in space %s: %w", saved.Name, err)
			}
		}
		if saved.Workers != (terms.Workers{}) {
			if _, err := operations.SetWorkers(ctx, r.App, saved.Name, saved.Workers); err != nil {
				return fmt.Errorf("restrict the Snowflake workers of space %s: %w", saved.Name, err)
			}
		}
		if saved.Exact {
			if _, err := operations.SetExact(ctx, r.App, saved.Name, true); err != nil {
				return fmt.Errorf("make space %s exact: %w", saved.Name, err)
			}
		}
	}
	return nil
}

// settings returns the metadata that supplies the spaces' settings.
func (r *restoring) settings() *state.Meta { return r.plan.Base.Meta }

func (r *restoring) reportSettings() {
	saved := r.settings().Users
	if len(saved.List) > 0 {
		fmt.Fprintln(r.Err, "note: the cluster keeps its own user list")
	}
	if dbs := saved.RedisDatabases; dbs != nil && *dbs != "" {
		fmt.Fprintf(r.Err, "note: the backup has the Redis databases %s, but the cluster keeps its own: see seqctl redis list\n", *dbs)
	}
	if saved.Cutover != nil {
		fmt.Fprintf(r.Err, "note: the backup has a cutover from %s, but the cluster keeps its own cutover state: see seqctl cutover\n", saved.Cutover.Addr)
	}
	if r.JSON() {
		return
	}
	for _, name := range r.Spaces {
		fmt.Fprintf(&r.Out, "space %s restored\n", name)
	}
}
