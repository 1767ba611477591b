package operations

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/allsets"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
)

func RebalanceCommand(a *app.App) *cobra.Command {
	var dryRun bool
	c := &cobra.Command{
		Use:   "rebalance",
		Short: "Spread the sections over the AllocSvrs now",
		Long: `Spread each Set's sections over its AllocSvrs now, moving the fewest. Returns when the
moves are decided; seqctl status and watch show them happen.`,
		Example: `  seqctl rebalance --dry-run
  seqctl rebalance
  seqctl rebalance --output json`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if all := severalSets(c.Context(), a); all != nil {
				if !reachesOnlyServer(c.Context(), a) {
					return rebalanceEach(c.Context(), a, all, dryRun)
				}
				view, err := allsets.Ask(c.Context(), a)
				if err != nil {
					return err
				}
				warnOfSetsLeftOut(a, view)
			}
			rep, err := app.Ask(c.Context(), a, app.AdminCall{}, (*rpc.AdminConn).Rebalance, &seqpb.RebalanceRequest{DryRun: dryRun})
			if err != nil {
				return err
			}
			if !a.AsJSON(answers.RebalancedOf(rep, dryRun)) {
				printPlan(a, rep, dryRun)
			}
			return nil
		},
	}
	c.Flags().BoolVar(&dryRun, "dry-run", false, "only show what would move")
	return c
}

// rebalanceEach prints the sum of all Sets, so that a script cannot take one Set's result for the cluster's.
func rebalanceEach(ctx context.Context, a *app.App, all []*router.SetRoutes, dryRun bool) error {
	var sum seqpb.RebalanceReply
	q := &seqpb.RebalanceRequest{DryRun: dryRun}
	err := askEach(ctx, a, all, (*rpc.AdminConn).Rebalance, q, func(_ string, rep *seqpb.RebalanceReply) {
		sum.Moves += rep.Moves
		sum.Moving += rep.Moving
		sum.Plan = append(sum.Plan, rep.Plan...)
	})
	switch {
	case a.AsJSON(answers.RebalancedOf(&sum, dryRun)):
	case err != nil && sum.Moves+sum.Moving == 0:
		fmt.Fprintln(&a.Out, "nothing to move in the Sets that answer")
	default:
		printPlan(a, &sum, dryRun)
	}
	fmt.Fprintln(a.Err, "note: sections stay in their Set; seqctl set balance spreads the keys over the Sets")
	return err
}

func printPlan(a *app.App, rep *seqpb.RebalanceReply, dryRun bool) {
	switch {
	case rep.Moves == 0 && rep.Moving > 0:
		fmt.Fprintf(&a.Out, "nothing more to move: %d sections are already moving\n", rep.Moving)
		return
	case rep.Moves == 0:
		fmt.Fprintln(&a.Out, "nothing to move: the sections are balanced")
		return
	case dryRun:
		fmt.Fprintf(&a.Out, "%d sections would move\n", rep.Moves)
	default:
		fmt.Fprintf(&a.Out, "%d sections move\n", rep.Moves)
	}
	for _, line := range rep.Plan {
		fmt.Fprintf(&a.Out, "  %s\n", line)
	}
}
