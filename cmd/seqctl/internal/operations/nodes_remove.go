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
	"github.com/seqsvr/seqsvr/internal/wire/leaderconn"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// leaveTimeout covers the graceful stop of all but the largest nodes.
const leaveTimeout = 45 * time.Second

func removeNodeCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "remove NODE",
		Short: "Remove a seqsvr run node, running or dead, from its Set",
		Long: `Remove a seqsvr run node, running or dead, from its Set, unless that would lose the quorum.

A running node releases its keys and exits. Afterwards the name is free for a new machine.`,
		Example: `  seqctl nodes remove n3`,
		Args:    app.OneNode,
		RunE:    runRemoval(a, removeNode),
	}
}

// runRemoval returns a command body that removes the named node and reports the removal.
func runRemoval(a *app.App, remove func(context.Context, *app.App, string) error) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, args []string) error {
		if err := remove(c.Context(), a, args[0]); err != nil {
			return err
		}
		a.Result(map[string]any{"node": args[0], "removed": true}, "%s removed\n", args[0])
		return nil
	}
}

func removeNode(ctx context.Context, a *app.App, node string) error {
	for began, known := time.Now(), false; ; known = true {
		j, err := allsets.Ask(ctx, a)
		if err != nil {
			return err
		}
		store := slices.IndexFunc(j.Sets, func(s answers.Set) bool {
			return slices.ContainsFunc(s.Said.Stores, func(n *seqpb.StoreStatus) bool { return n.Id == node })
		})
		is := func(n *seqpb.AllocStatus) bool { return n.Id == node }
		switch {
		case store >= 0 && !known:
			err = removeStoreOf(ctx, a, j, store, node)
		case slices.ContainsFunc(j.Sets, func(s answers.Set) bool { return slices.ContainsFunc(s.Said.Lost, is) }):
			return removeAlloc(ctx, a, node)
		case store >= 0, slices.ContainsFunc(j.Sets, func(s answers.Set) bool { return slices.ContainsFunc(s.Said.Allocs, is) }):
			if time.Since(began) > leaveTimeout || !notify.Pause(ctx, 200*time.Millisecond) {
				return fmt.Errorf("the AllocSvr of %s has not left yet: stop its process, and run this command again", node)
			}
		case known:
			return nil
		default:
			return errNoSuchNode(j, node, fmt.Errorf("there is no node %q: see seqctl nodes", node))
		}
		if err != nil {
			return err
		}
	}
}

func removeStoreOf(ctx context.Context, a *app.App, j *allsets.View, set int, node string) error {
	remove := leaderconn.Within(a.Timeout, rpc.ForwardUnary(new(*seqpb.StoreChangeReply), (*rpc.AdminConn).RemoveStore, &seqpb.RemoveStoreRequest{Id: node}))
	return atLeaderOf(ctx, a, j, &j.Sets[set], app.AdminCall{Interrupted: "the change may still complete: see seqctl nodes"}, remove)
}
