package operations

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/allocsvr/traffic"
	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/allsets"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/health"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// usersShown is how many users of a key or a space fit in a table's row.
const usersShown = 3

// TopCommand is seqctl top.
func TopCommand(a *app.App) *cobra.Command {
	var rows int
	var slow bool
	c := &cobra.Command{
		Use:   "top",
		Short: "Show the busiest keys, spaces and users, or the slow requests",
		Long: `Show the busiest keys, spaces and users of the last 10 to 20 seconds, over all nodes
and protocols. Each key of a request counts once, and the rates include the refusals.
Under load they are estimates from samples. It needs the role operate.

With --slow, show the latest slow requests of all nodes instead, each with its main cause,
and the pauses of the nodes' processes. The setting slow_threshold says what is slow.
A node keeps its five slowest requests of every 10 seconds, and up to 100 for an hour.`,
		Example: `  seqctl top
  seqctl top --limit 50 -o json
  seqctl top --slow
  watch seqctl top`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if rows < 1 || rows > traffic.RowsMax {
				return cli.Usagef("--limit %d: want 1 to %d", rows, traffic.RowsMax)
			}
			return a.WithClient(c.Context(), nil, func(ctx context.Context, cl *client.Client, _ []client.Key) error {
				return showTop(ctx, a, cl.Routes(), rows, slow)
			})
		},
	}
	c.Flags().IntVar(&rows, "limit", traffic.DefaultRows, "rows of each list, at most "+strconv.Itoa(traffic.RowsMax))
	c.Flags().BoolVar(&slow, "slow", false, "list the latest slow requests and pauses")
	return c
}

func showTop(ctx context.Context, a *app.App, routes *client.Table, rows int, slow bool) error {
	ask := func(ctx context.Context, addr string, q *seqpb.StatusRequest) (*seqpb.StatusReply, error) {
		return app.AskOnce(ctx, a, []string{addr}, a.Timeout, (*rpc.AdminConn).Status, q)
	}
	sets := health.FromTable(routes)
	withLost := slow || a.JSON() // The JSON form always has the slow requests.
	nodes := traffic.FindNodes(ctx, sets, ask, withLost, allsets.SetTimeout(a))
	if len(nodes.Names) == 0 {
		return errors.New("no AllocSvr is running: see seqctl status")
	}
	askTop := func(ctx context.Context, addr string) (*seqpb.TopReply, error) {
		return app.AskOnce(ctx, a, []string{addr}, a.Timeout, (*rpc.AdminConn).Top, &seqpb.TopRequest{})
	}
	report := traffic.Gather(ctx, nodes, askTop, rows)
	if len(report.Missing) == len(nodes.Names)+len(nodes.UnknownSets) {
		return fmt.Errorf("no node reported: %s", report.Missing[0].Cause)
	}
	if slow { // This view names no key, so that its output can be shared.
		report.Keys = []traffic.Row{}
	}
	switch {
	case a.AsJSON(report):
	case slow:
		printSlow(a, report)
	default:
		printTop(a, report)
	}
	return incomplete(report, slow)
}

// incomplete returns an error that names the nodes whose requests the view lacks, or nil if there are none.
func incomplete(r *traffic.Report, slow bool) error {
	var reasons []string
	if len(r.Missing) > 0 {
		var names []string
		for _, m := range r.Missing {
			names = append(names, m.Node)
		}
		reasons = append(reasons, strings.Join(names, ", ")+": "+r.Missing[0].Cause)
	}
	if slow && len(r.Lost) > 0 {
		const cause = "the node is lost, and calls for its keys waited until its lease had expired: see seqctl audit"
		reasons = append(reasons, strings.Join(r.Lost, ", ")+": "+cause)
	}
	if slow && len(r.NoSlowLog) > 0 {
		const cause = "a node logs no slow requests if its slow_threshold is 0"
		reasons = append(reasons, strings.Join(r.NoSlowLog, ", ")+": "+cause)
	}
	if len(reasons) == 0 {
		return nil
	}
	return errors.New("the lists lack the requests of " + strings.Join(reasons, "; and of "))
}

func printTop(a *app.App, r *traffic.Report) {
	if len(r.Users) == 0 {
		fmt.Fprintf(&a.Out, "no requests in the last %v\n", traffic.Period)
		return
	}
	keys := app.NewTable("KEY", "SPACE", ">PER SECOND", ">REFUSED", "USERS")
	for _, row := range r.Keys {
		keys.Row(app.KeyText(row.Key), row.Space, perSecond(row.PerSecond), perSecond(row.RefusedPerSecond), usersText(row.Users))
	}
	spaces := app.NewTable("SPACE", ">PER SECOND", ">REFUSED", "USERS")
	for _, row := range r.Spaces {
		spaces.Row(row.Space, perSecond(row.PerSecond), perSecond(row.RefusedPerSecond), usersText(row.Users))
	}
	users := app.NewTable("USER", ">PER SECOND", ">REFUSED")
	for _, row := range r.Users {
		users.Row(row.User, perSecond(row.PerSecond), perSecond(row.RefusedPerSecond))
	}
	if len(r.Keys) > 0 {
		a.PrintTable(keys)
		fmt.Fprintln(&a.Out)
	}
	if len(r.Spaces) > 0 {
		a.PrintTable(spaces)
		fmt.Fprintln(&a.Out)
	}
	a.PrintTable(users)
}

func perSecond(rate float64) string {
	if rate > 0 && rate < 10 {
		return fmt.Sprintf("%.2g", rate)
	}
	return fmt.Sprintf("%.0f", rate)
}

func usersText(users []string) string {
	if more := len(users) - usersShown; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(users[:usersShown], ", "), more)
	}
	return strings.Join(users, ", ")
}
