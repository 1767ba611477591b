package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/allocsvr/traffic"
	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/allsets"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/brief"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
)

// The stores drop only an exact space that lies wholly in the first Set (storesvr/state/dropspace.go). This
// command gets a space there with a migration and a switch. It keeps no state of its own: each step looks at
// the cluster and does what is missing, so a second run continues the first.

const deletionPoll = 250 * time.Millisecond

// spaceDropping holds the flags of seqctl space drop.
type spaceDropping struct {
	*app.App
	force, yes bool
}

func spaceDropCommand(a *app.App) *cobra.Command {
	d := &spaceDropping{App: a}
	cmd := &cobra.Command{
		Use:   "drop NAME [--force]",
		Short: "Delete a space's counters for good, while the other spaces serve",
		Long: `Delete a space's counters for good, while the other spaces serve. Calls and watches on
the space then fail, and its name cannot be used again. It needs the role admin.

Without --force, the command refuses a space that was used in the last 10 to 20 seconds,
or by an ID generator in the last day. The spaces uid and conv cannot be dropped.

It first moves the space to the first Set and makes it exact, so all Sets must be up.
The deletion needs free disk space for a while, and returns none to the file system.
It returns once the counters are deleted. If it is interrupted, run it again.`,
		Example: `  seqctl space drop trial
  seqctl space drop loadtest --force --yes`,
		Args: app.One("the name of one space: see seqctl space list"),
		RunE: d.run,
	}
	cmd.Flags().BoolVar(&d.force, "force", false, "drop the space even if it has just been used")
	app.YesFlag(cmd, &d.yes)
	return cmd
}

func (d *spaceDropping) run(c *cobra.Command, args []string) error {
	ctx := c.Context()
	all, err := UpgradedSets(ctx, d.App)
	if err != nil {
		return err
	}
	space, err := checkDrop(ctx, d.App, args[0])
	if err != nil {
		return err
	}
	var keys *uint64
	if space.Dropped {
		fmt.Fprintf(d.Err, "space %s is dropped already\n", space.Name)
	} else {
		if keys, err = d.confirm(c, space, all); err != nil {
			return err
		}
		name := space.Name
		stillUnused := func() error { return d.checkUnused(ctx, name) }
		if space, err = dropSpace(ctx, d.App, name, stillUnused); err != nil {
			return fmt.Errorf("%w; run seqctl space drop again to continue", err)
		}
	}
	if err := d.awaitDeletion(ctx, space); err != nil {
		return fmt.Errorf("space %s is dropped, but its counters may not all be deleted yet: %w; "+
			"the stores go on, and seqctl space drop waits for them", space.Name, err)
	}
	j := spaceOf(space)
	j.Keys = keys
	d.Result(j, "space %s is dropped, and its counters are deleted; earlier backups still have them\n",
		space.Name)
	return nil
}

// checkDrop returns the space, unless the caller may not drop it or it must stay. It changes nothing.
func checkDrop(ctx context.Context, a *app.App, name string) (terms.Space, error) {
	q := &seqpb.SpaceSetRequest{Space: &seqpb.Space{Name: name}, Setting: status.SettingDropped, CheckOnly: true}
	how := app.AdminCall{Interrupted: app.Question.Interrupted, See: spaceCall.See}
	rep, err := app.Ask(ctx, a, how, (*rpc.AdminConn).SpaceSet, q)
	if err != nil {
		return terms.Space{}, err
	}
	spaces, err := status.ParseSpaces([]*seqpb.Space{rep.Space})
	if err != nil {
		return terms.Space{}, err
	}
	return spaces[0], nil
}

// confirm makes the checks that protect the operator from a mistake, and returns the number of keys.
func (d *spaceDropping) confirm(c *cobra.Command, space terms.Space, all []answers.Set) (*uint64, error) {
	ctx := c.Context()
	if i := slices.IndexFunc(all, func(s answers.Set) bool { return s.Closed != "" }); i >= 0 {
		return nil, fmt.Errorf("set %s is closed, so nothing was dropped: restore or reopen it first", all[i].Name)
	}
	counts, err := CountKeys(ctx, d.App, []terms.Space{space})
	if err != nil {
		return nil, fmt.Errorf("the keys could not be counted, so nothing was dropped: %w", err)
	}
	keys := counts[space.Name]
	fmt.Fprintf(d.Err, "space %s has %d keys\n", space.Name, keys)
	if err := d.checkUnused(ctx, space.Name); err != nil {
		return nil, err
	}
	if all, err = AllSets(ctx, d.App); err != nil { // CountKeys has waited for newer counts.
		return nil, err
	}
	if err := checkRoomToDrop(all, space); err != nil {
		return nil, fmt.Errorf("%w, so nothing was dropped: free up space there, because a drop returns none", err)
	}
	what := fmt.Sprintf("drop the space %s and its %d keys. That cannot be undone, and the name is never free again",
		space.Name, keys)
	return &keys, cli.ConfirmByName(c.InOrStdin(), d.Err, d.yes, what, space.Name)
}

// checkUnused asks every AllocSvr whether a recent request has named the space, unless the operator has passed --force.
func (d *spaceDropping) checkUnused(ctx context.Context, name string) error {
	if d.force {
		return nil
	}
	all, err := AllSets(ctx, d.App)
	if err != nil {
		return err
	}
	for i := range all {
		for _, node := range all[i].Said.GetAllocs() {
			rep, err := app.AskOnce(ctx, d.App, []string{node.Addr}, d.Timeout, (*rpc.AdminConn).Top, &seqpb.TopRequest{})
			if err != nil {
				return fmt.Errorf("%s does not say whether space %s is in use, so nothing was dropped: %w; "+
					"repeat the command when it answers, or with --force", node.Id, name, err)
			}
			if slices.Contains(rep.GeneratorSpaces, name) {
				return fmt.Errorf("an ID generator has counted in space %s within the last day, so nothing was "+
					"dropped: it may still be running, and in another space it would repeat its IDs: if it has "+
					"stopped for good, pass --force", name)
			}
			if slices.Contains(rep.UsedSpaces, name) {
				return fmt.Errorf("space %s was used in the last %v, so nothing was dropped: find its callers with "+
					"seqctl top and stop them, or pass --force", name, 2*traffic.Period)
			}
		}
	}
	return nil
}

// DropSpace drops a space without asking, and waits until the nodes refuse its calls. The stores delete its
// counters in the background.
func DropSpace(ctx context.Context, a *app.App, name string) (terms.Space, error) {
	return dropSpace(ctx, a, name, func() error { return nil })
}

// dropSpace calls stillUnused before it changes the space, because a confirmation can take any time, and again just
// before the drop, because so can a migration.
func dropSpace(ctx context.Context, a *app.App, name string, stillUnused func() error) (terms.Space, error) {
	space, err := checkDrop(ctx, a, name)
	if err != nil || space.Dropped {
		return space, err
	}
	if err := stillUnused(); err != nil {
		return space, err
	}
	if err := moveToFirstSet(ctx, a, space); err != nil {
		return space, fmt.Errorf("space %s is not dropped, because it has not moved to the first Set: %w", name, err)
	}
	if !space.Exact {
		fmt.Fprintf(a.Err, "making space %s exact, so that the AllocSvrs release its keys\n", name)
	}
	if _, err := SetExact(ctx, a, name, true); err != nil {
		return space, fmt.Errorf("space %s is not dropped, and may be exact now: %w", name, err)
	}
	if err := stillUnused(); err != nil {
		return space, fmt.Errorf("%w; the space is now exact, and wholly in the first Set", err)
	}
	q := &seqpb.SpaceSetRequest{Space: &seqpb.Space{Name: name}, Setting: status.SettingDropped}
	return recordSpace(ctx, a, (*rpc.AdminConn).SpaceSet, q)
}

// moveToFirstSet migrates the keys that the other Sets have of a space. The cluster refuses a migration for
// which the first Set has no room.
func moveToFirstSet(ctx context.Context, a *app.App, space terms.Space) error {
	if err := awaitMovesOf(ctx, a, space); err != nil {
		return err
	}
	list, err := app.Ask(ctx, a, app.Question, (*rpc.AdminConn).SetList, &seqpb.SetListRequest{})
	if err != nil {
		return err
	}
	first := slices.IndexFunc(list.Sets, (*seqpb.SetSummary).GetDirectory)
	if first < 0 {
		return errors.New("the list of Sets lacks the first: see seqctl set list")
	}
	var moves []balanceMove
	for _, set := range list.Sets {
		ranges, err := allsets.RangesIn(space, set.Ranges)
		if err != nil {
			return err
		}
		if set.Directory {
			continue
		}
		for piece := range slices.Chunk(ranges, sets.MoveRangesMax) {
			moves = append(moves, balanceMove{From: set.Name, To: list.Sets[first].Name, Ranges: piece})
		}
	}
	slices.SortStableFunc(moves, func(x, y balanceMove) int { return brief.CompareNames(x.From, y.From) })
	series := &moveSeries{app: a, count: len(moves)}
	for i, move := range moves {
		series.announce("moving space %s from set %s to set %s (%d of %d)", space.Name, move.From, move.To, i+1, len(moves))
		// Only a dry run counts all keys before it compares their size with the target's free disk space.
		trial := moveRequest(move)
		trial.DryRun = true
		if _, err := runMove(ctx, a, trial); err != nil {
			return err
		}
		if _, err := series.run(ctx, move); err != nil {
			return err
		}
	}
	return nil
}

// awaitMovesOf waits for the running migrations that include the space, such as that of an interrupted run.
func awaitMovesOf(ctx context.Context, a *app.App, space terms.Space) error {
	moves, err := askMoves(ctx, a, 0)
	if err != nil {
		return err
	}
	for _, move := range moves {
		ranges, err := allsets.RangesIn(space, move.Ranges)
		if err == nil && len(ranges) > 0 {
			_, err = awaitMove(ctx, a, move, true)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// awaitDeletion waits until no Set has a record of the dropped space.
func (d *spaceDropping) awaitDeletion(ctx context.Context, space terms.Space) error {
	// The progress counts records instead of keys, because a key that has just migrated has a record in two Sets.
	shown := app.NewProgress(d.App, "deleting space "+space.Name, "records")
	defer shown.End()
	var most uint64
	for {
		all, err := AllSets(ctx, d.App)
		if ctx.Err() != nil {
			return errors.New("interrupted")
		}
		if err != nil {
			return err
		}
		counts, uncounted := sumKeys(all, []terms.Space{space})
		left := counts[space.Name]
		if uncounted == nil && left == 0 {
			return nil
		}
		line := "counting the records that are left"
		if uncounted == nil {
			most, line = max(most, left), fmt.Sprintf("%d stored records left", left)
			why := whyDeletionWaits(all, space)
			if shown.Warn(why); why != "" {
				line += "; " + why
			}
			shown.Draw(most-left, most)
		}
		shown.SayIfDue("%s", line)
		notify.Pause(ctx, deletionPoll)
	}
}
