package operations

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/allsets"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// The leaders count their keys in the background, every second if they have few. A command waits up to
// recountWait for counts that are not older than itself, and then takes the last ones.
const (
	recountWait = 2500 * time.Millisecond
	recountPoll = 200 * time.Millisecond
)

func spaceListCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "list",
		Short: "Show the cluster's spaces",
		Long: `Show the cluster's spaces, in the order of their creation. A dropped space keeps its place.

The stores count the keys in the background. Under load, a count can lag by 30 seconds
for each million keys of a Set.`,
		Example: `  seqctl space list
  seqctl space list --output json`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return listSpaces(c.Context(), a) },
	}
}

func listSpaces(ctx context.Context, a *app.App) error {
	routes, err := a.Routes(ctx)
	if err != nil {
		return err
	}
	// The nodes know the spaces even while the stores are down.
	counts, err := CountKeys(ctx, a, routes.Spaces)
	if ctx.Err() != nil {
		return app.Interruption(app.Question)
	}
	if err != nil {
		fmt.Fprintf(a.Err, "warning: the keys are not counted: %v\n", err)
	}
	t := app.NewTable("SPACE", "KIND", "EXACT", ">KEYS", "?>LARGEST", "?>MAX JUMP", "?WORKERS")
	for _, s := range routes.Spaces {
		j, keys := spaceOf(s), "-"
		if n, counted := counts[s.Name]; counted {
			j.Keys, keys = &n, fmt.Sprint(n)
		}
		if a.AsJSON(j) {
			continue
		}
		if s.Dropped {
			t.Row(j.Name, "dropped", "-", keys, "", "", "")
			continue
		}
		largest, maxJump := "", ""
		if s.Kind == terms.KindUID {
			largest = fmt.Sprint(s.MaxUID)
		}
		if s.MaxJump != 0 {
			maxJump = fmt.Sprint(s.MaxJump)
		}
		exact := map[bool]string{true: "yes", false: "no"}[s.Exact]
		t.Row(j.Name, j.Kind+"s", exact, keys, largest, maxJump, j.SnowflakeWorkers)
	}
	a.PrintTable(t)
	return nil
}

// CountKeys returns the number of keys in each of the spaces, over all Sets. For a dropped space, those are
// the records that are not deleted yet.
func CountKeys(ctx context.Context, a *app.App, spaces []terms.Space) (map[string]uint64, error) {
	for began := time.Now(); ; {
		waited := time.Since(began)
		view, err := allsets.Ask(ctx, a)
		if err != nil {
			return nil, err
		}
		var counts map[string]uint64
		if err = view.Incomplete(); err == nil { // Among many Sets, one may miss a round.
			counts, err = sumKeys(view.Sets, spaces)
		}
		outdated := slices.ContainsFunc(view.Sets, func(s answers.Set) bool {
			return time.Duration(s.Said.GetKeysAgeMs())*time.Millisecond > waited
		})
		if err == nil && !outdated || waited >= recountWait {
			return counts, err
		}
		if !notify.Pause(ctx, recountPoll) {
			return nil, app.Interruption(app.Question)
		}
	}
}

// sumKeys fails unless every Set has counted every one of the spaces. A Set that has not heard of a drop yet
// does not count its remaining records.
func sumKeys(all []answers.Set, spaces []terms.Space) (map[string]uint64, error) {
	counts := map[string]uint64{}
	for i := range all {
		said := all[i].Said
		for _, space := range spaces {
			at := slices.IndexFunc(said.GetSpaceKeys(), func(k *seqpb.SpaceKeys) bool { return k.Space == space.Name })
			if at < 0 || space.Dropped && !slices.Contains(said.GetDroppedSpaces(), space.Name) {
				return nil, fmt.Errorf("set %s has no count of space %s: its leader is missing or new: see seqctl status",
					all[i].Name, space.Name)
			}
			counts[space.Name] += said.GetSpaceKeys()[at].Keys
		}
	}
	return counts, nil
}
