package operations

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/seqctl/app"
	"github.com/seqsvr/seqsvr/internal/rpc"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func RebalanceCommand(a *app.App) *cobra.Command {
	var dryRun bool
	c := &cobra.Command{
		Use:   "rebalance",
		Short: "Spread the sections over the AllocSvrs now",
		Long: `Spread the sections over the AllocSvrs now, moving the fewest. Returns when the
moves are decided; seqctl status and watch show them happen.`,
		Example: `  seqctl rebalance --dry-run
  seqctl rebalance
  seqctl rebalance --output json`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			rep, err := app.Ask(c.Context(), a, app.AdminCall{}, (*rpc.AdminConn).Rebalance, &seqpb.RebalanceRequest{DryRun: dryRun})
			if err != nil {
				return err
			}
			if a.AsJSON(answers.RebalancedOf(rep, dryRun)) {
				return nil
			}
			printPlan(a, rep, dryRun)
			return nil
		},
	}
	c.Flags().BoolVar(&dryRun, "dry-run", false, "only show what would move")
	return c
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
