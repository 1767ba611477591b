package operations

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// spaceSettings holds the flags of seqctl space set.
type spaceSettings struct {
	*app.App
	exact   bool
	maxJump uint64
	workers string
}

func spaceSetCommand(a *app.App) *cobra.Command {
	s := &spaceSettings{App: a}
	cmd := &cobra.Command{
		Use:   "set NAME [--exact=true|false] [--max-jump N] [--snowflake-workers FIRST-LAST]",
		Short: "Change a space's settings while it serves",
		Long: `Change a space's settings while it serves. No number is skipped.

With --exact, the command returns once all reserved ranges have been released. If it
is interrupted the switch goes on; run it again to wait for the end.

With --max-jump, no operation may advance a counter by more than N, in any protocol.
An operator can override that with advance --force and import --force.

With --snowflake-workers, the generators that count in this space use only these
workers. Give disjoint ranges to clusters whose IDs must not collide.`,
		Example: `  seqctl space set conv --exact
  seqctl space set conv --exact=false
  seqctl space set conv --max-jump 1000000
  seqctl space set conv --snowflake-workers 512-1023`,
		Args: app.One("one space, and --exact or --exact=false, --max-jump or --snowflake-workers"),
		RunE: s.run,
	}
	cmd.Flags().BoolVar(&s.exact, "exact", false, "commit each allocation (true), or serve from reserved ranges (false)")
	cmd.Flags().Uint64Var(&s.maxJump, "max-jump", 0, "the most by which one operation may advance a counter; 0 for no limit")
	cmd.Flags().StringVar(&s.workers, "snowflake-workers", "0-1023", "the Snowflake workers that generators may use, in blocks of 64")
	return cmd
}

func (s *spaceSettings) run(c *cobra.Command, args []string) error {
	workers, err := terms.ParseWorkers(s.workers)
	if err != nil {
		return cli.Usage(err)
	}
	ctx, name := c.Context(), args[0]
	var space terms.Space
	var done []string
	if c.Flags().Changed("snowflake-workers") {
		if space, err = SetWorkers(ctx, s.App, name, workers); err != nil {
			return err
		}
		done = append(done, "has the Snowflake workers "+workers.String())
	}
	if c.Flags().Changed("max-jump") {
		if space, err = SetMaxJump(ctx, s.App, name, terms.Seq(s.maxJump)); err != nil {
			return err
		}
		done = append(done, map[bool]string{true: "does not limit jumps", false: fmt.Sprint("limits jumps to ", s.maxJump)}[s.maxJump == 0])
	}
	if c.Flags().Changed("exact") {
		if space, err = SetExact(ctx, s.App, name, s.exact); err != nil {
			return err
		}
		done = append(done, map[bool]string{true: "is exact", false: "is ordinary"}[s.exact])
	}
	if done == nil {
		return cli.Usagef("nothing to change: give --exact or --exact=false, --max-jump or --snowflake-workers")
	}
	s.Result(spaceOf(space), "space %s %s now\n", space.Name, strings.Join(done, " and "))
	return nil
}

// SetMaxJump limits the jumps in a space, and waits until the nodes know the limit.
func SetMaxJump(ctx context.Context, a *app.App, name string, limit terms.Seq) (terms.Space, error) {
	return changeSpace(ctx, a, &seqpb.Space{Name: name, MaxJump: uint64(limit)}, status.SettingMaxJump)
}

// SetWorkers restricts a space's Snowflake workers, and waits until the nodes know the range.
func SetWorkers(ctx context.Context, a *app.App, name string, w terms.Workers) (terms.Space, error) {
	return changeSpace(ctx, a, &seqpb.Space{Name: name, WorkersFrom: w.From, WorkersTo: w.To}, status.SettingWorkers)
}
