package backups

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/allsets"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/operations"
	"github.com/seqsvr/seqsvr/internal/rediskey"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// matchSpaces finds the spaces to add, and refuses if a counter would have no place. The newest backup that has a space
// supplies its settings. Added spaces keep their order, which determines their Redis databases.
func (r *restoring) matchSpaces(existing []terms.Space) error {
	r.spaces = slices.Clone(existing)
	for _, c := range r.files {
		for _, saved := range c.Meta.Spaces() {
			switch space, exists := terms.SpaceNamed(r.spaces, saved.Name); {
			case !exists:
				r.spaces = append(r.spaces, saved)
			case space.Dropped && !saved.Dropped:
				fmt.Fprintf(r.Err, "warning: space %s stays dropped, so its counters in %s are skipped\n", saved.Name, c.Name)
			case saved.Dropped && !space.Dropped:
				fmt.Fprintf(r.Err, "warning: space %s is dropped in %s, which has none of its counters, but it stays in this cluster\n", saved.Name, c.Name)
			case !c.Fits(r.spaces, saved) || space.Kind != saved.Kind && !space.Dropped:
				return fmt.Errorf("the backup has space %s, but the cluster has %s: nothing was advanced: use a cluster that lacks that space", saved, space)
			case space.Exact && !saved.Exact && c == r.files[0]:
				fmt.Fprintf(r.Err, "note: space %s is ordinary in the backup, and stays exact in this cluster\n", saved.Name)
			}
		}
	}
	r.Dropped = slices.Sorted(slices.Values(terms.DroppedNames(r.spaces)))
	return nil
}

// checkDatabases refuses a restore after which a Redis database leads to other counters than in the backup, because
// its clients would start again at 1.
func (r *restoring) checkDatabases(ctx context.Context, table *client.Table) error {
	saved := r.settings()
	theirs, err := rediskey.ParseStored(saved.Users.RedisDatabases)
	if err != nil {
		return fmt.Errorf("the backup's Redis databases: %w", err)
	}
	ours, err := allsets.RedisDatabases(ctx, r.App, table)
	if err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	var differing []string
	for _, n := range theirs.Numbers(saved.Spaces()) {
		before, _ := theirs.Select(n, saved.Spaces()) // A database that is refused has no spaces.
		after, _ := ours.Select(n, r.spaces)
		// Every space has a default database, whether Redis clients use it or not. An entry of this cluster overrules
		// that, or two clusters with different spaces could not be merged.
		overruled := theirs[n] == nil && n > 0 && ours[n] != nil
		if !overruled && (!r.keeps(before.UIDs, after.UIDs) || !r.keeps(before.Names, after.Names)) {
			differing = append(differing, fmt.Sprintf("%d=%s", n, before))
		}
	}
	if differing == nil {
		return nil
	}
	return fmt.Errorf("the Redis databases differ from those of the backup, so its Redis clients would use other counters: "+
		"nothing was changed: add any missing space, and run seqctl redis map --yes %s", strings.Join(differing, " "))
}

// keeps reports whether a database still has a space that it had, unless that is dropped.
func (r *restoring) keeps(before, after *terms.Space) bool {
	return before == nil || before.Dropped || slices.Contains(r.Dropped, before.Name) || after != nil && after.Name == before.Name
}

// addSpaces adds spaces with their settings. An existing space may have been reconfigured since the backup.
func (r *restoring) addSpaces(ctx context.Context, spaces []terms.Space) error {
	for _, space := range spaces {
		if _, err := operations.AddSpace(ctx, r.App, space); err != nil {
			return fmt.Errorf("add space %s: %w", space, err)
		}
		if space.Dropped {
			continue
		}
		r.Spaces = append(r.Spaces, space.Name)
		if space.MaxJump != 0 {
			if _, err := operations.SetMaxJump(ctx, r.App, space.Name, space.MaxJump); err != nil {
				return fmt.Errorf("limit the jumps in space %s: %w", space.Name, err)
			}
		}
		if space.Workers != (terms.Workers{}) {
			if _, err := operations.SetWorkers(ctx, r.App, space.Name, space.Workers); err != nil {
				return fmt.Errorf("restrict the Snowflake workers of space %s: %w", space.Name, err)
			}
		}
		if space.Exact {
			if _, err := operations.SetExact(ctx, r.App, space.Name, true); err != nil {
				return fmt.Errorf("make space %s exact: %w", space.Name, err)
			}
		}
	}
	return nil
}

// settings returns the metadata of the newest backup.
func (r *restoring) settings() *state.Meta { return r.files[0].Meta }

func (r *restoring) reportSettings() {
	saved := r.settings().Users
	if len(saved.List) > 0 {
		fmt.Fprintln(r.Err, "note: the cluster keeps its own user list")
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
