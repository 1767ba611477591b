package operations

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/allsets"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

type leaderJSON struct {
	Set    string `json:"set"`
	Leader string `json:"leader"`
}

func moveLeaderCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "move-leader NODE",
		Short: "Make a store the leader of its Set",
		Long: `Make a store the leader of its Set, for example the one nearest to the applications.
Calls that need a commit wait for one election. The choice is not kept: a later election
may choose any store, and a leader whose disk is much slower than the others' hands over.`,
		Example: `  seqctl nodes move-leader n2
  seqctl nodes move-leader n2 --output json`,
		Args: app.OneNode,
		RunE: func(c *cobra.Command, args []string) error { return moveLeader(c.Context(), a, args[0]) },
	}
}

// moveLeaderTimeout replaces the default of --timeout. The leader that is moved is often a distant
// one, and the command takes dozens of round trips to it.
const moveLeaderTimeout = 20 * time.Second

func moveLeader(ctx context.Context, a *app.App, node string) error {
	if !a.TimeoutGiven {
		a.Timeout = max(a.Timeout, moveLeaderTimeout)
	}
	j, err := allsets.Ask(ctx, a)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(j.Sets, func(s answers.Set) bool {
		return slices.ContainsFunc(s.Stores, func(n answers.Store) bool { return n.ID == node })
	})
	if i < 0 {
		return errNoSuchNode(j, node, fmt.Errorf("there is no store %q: see seqctl nodes", node))
	}
	var rep *seqpb.MoveLeaderReply
	move := rpc.ForwardUnary(&rep, (*rpc.AdminConn).MoveLeader, &seqpb.MoveLeaderRequest{Store: node})
	if err := atLeaderOf(ctx, a, j, &j.Sets[i], app.AdminCall{}, move); err != nil {
		return err
	}
	a.Result(leaderJSON{j.Sets[i].Name, node}, "%s leads Set %s\n", node, j.Sets[i].Name)
	return nil
}
