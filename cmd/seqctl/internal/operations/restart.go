package operations

import (
	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

type restartJSON struct {
	Node string `json:"node"`
	// MS is the node's downtime during the restart, in milliseconds.
	MS uint64 `json:"ms"`
	// Moved counts the sections that were reassigned to other nodes. Lost counts those that were
	// reassigned without a clean handover.
	Moved   uint32 `json:"moved"`
	Lost    uint32 `json:"lost"`
	Version string `json:"version"`
}

func RestartCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "restart NODE",
		Short: "Restart an AllocSvr in place with the binary and configuration now on its disk",
		Long: `Restart an AllocSvr in place with the binary and configuration now on its disk.
No key moves, no number is lost and no SDK call fails; callers wait for 200 to 300 ms.
The new binary is checked first. If it would not start, the old one keeps running.
If it cannot read the arena, the node is drained before the restart.
A node of seqsvr run refuses: restart its service instead, which also skips no numbers.

For a rolling upgrade, restart one node at a time, some seconds apart: each restart
costs callers about half a second of throughput.`,
		Example: `  seqctl restart a1
  for node in a1 a2 a3; do seqctl restart $node && sleep 3 || break; done`,
		Args: app.OneNode,
		RunE: func(c *cobra.Command, args []string) error {
			node := args[0]
			how := app.AdminCall{Lasts: true, Interrupted: node + " may still restart: see seqctl nodes"}
			var rep *seqpb.RestartReply
			restart := rpc.ForwardUnary(&rep, (*rpc.AdminConn).Restart, &seqpb.RestartRequest{Node: node})
			if err := atSetOf(c.Context(), a, node, how, restart); err != nil {
				return err
			}
			t := app.NewTable("NODE", ">MS", ">MOVED", ">LOST", "VERSION")
			a.ResultRow(restartJSON{node, rep.Ms, rep.Moved, rep.Lost, rep.Version}, t, node, rep.Ms, rep.Moved, a.BadIf(rep.Lost > 0, rep.Lost), rep.Version)
			a.PrintTable(t)
			return nil
		},
	}
}
