package operations

import (
	"context"
	"fmt"
	"net"
	"slices"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/allsets"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/health"
	"github.com/seqsvr/seqsvr/internal/wire/leaderconn"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const (
	tierStore = "store"
	TierAlloc = "alloc"
)

// storeRow and ownerRow are the JSON rows of seqctl nodes. The tier field distinguishes them.
type storeRow struct {
	ID          string `json:"id"`
	Tier        string `json:"tier"`
	Set         string `json:"set"`
	Addr        string `json:"addr"`
	Role        string `json:"role"`
	RaftAddr    string `json:"raft_addr"`
	Voter       bool   `json:"voter"`
	Applied     uint64 `json:"applied"`
	Unreachable bool   `json:"unreachable,omitempty"`
	Version     string `json:"version,omitempty"`
}

type ownerRow struct {
	ID       string `json:"id"`
	Tier     string `json:"tier"`
	Set      string `json:"set"`
	Addr     string `json:"addr"`
	State    string `json:"state"`
	Sections uint32 `json:"sections"`
	LeaseMS  int64  `json:"lease_ms"`
	Version  string `json:"version,omitempty"`
}

func NodesCommand(a *app.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "nodes",
		Short: "List, add and remove nodes",
		Example: `  seqctl nodes
  seqctl nodes --output json
  seqctl nodes remove n3
  seqctl nodes add-store s4 --raft 10.0.0.4:7120 --addr 10.0.0.4:7110
  seqctl nodes remove-store s1`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			j, err := allsets.Ask(c.Context(), a)
			if err != nil {
				return err
			}
			printNodes(a, j.Status)
			if j.Incomplete() != nil && reachesOnlyServer(c.Context(), a) {
				warnOfSetsLeftOut(a, j)
				return nil
			}
			return checkListComplete(j)
		},
	}
	c.AddCommand(removeNodeCommand(a), addStoreCommand(a), removeStoreCommand(a), removeAllocCommand(a), moveLeaderCommand(a), pruneEnvCommand(a))
	return c
}

func checkListComplete(view *allsets.View) error {
	if err := view.Incomplete(); err != nil {
		return fmt.Errorf("the list is incomplete: %w", err)
	}
	return nil
}

func printNodes(a *app.App, j *answers.Status) {
	t := app.NewTable("NODE", "TIER", "SET", "ADDR", "STATE", ">SECTIONS", "?VERSION")
	all := j.Sets
	if !a.JSON() {
		all = setsInOrder(all)
	}
	for i := range all {
		s := &all[i]
		for k := range s.Stores {
			n := &s.Stores[k]
			a.ResultRow(storeRow{n.ID, tierStore, s.Name, n.Addr, n.Role, n.RaftAddr, n.Voter, n.Applied, n.Unreachable, n.Version},
				t, n.ID, tierStore, s.Name, n.Addr, storeState(a, n), "", n.Version)
		}
		for k := range s.Allocs {
			n := &s.Allocs[k]
			a.ResultRow(ownerRow{n.ID, TierAlloc, s.Name, n.Addr, n.State, n.Sections, n.LeaseMS, n.Version},
				t, n.ID, TierAlloc, s.Name, n.Addr, allocState(a, n.State), n.Sections, n.Version)
		}
		for _, n := range s.Lost {
			a.ResultRow(ownerRow{ID: n.ID, Tier: TierAlloc, Set: s.Name, Addr: n.Addr, State: health.Lost},
				t, n.ID, TierAlloc, s.Name, n.Addr, allocState(a, health.Lost), 0, "")
		}
	}
	a.PrintTable(t)
}

type membersJSON struct {
	Members []string `json:"members"`
}

func printMembers(a *app.App, members []string) {
	if a.AsJSON(membersJSON{append([]string{}, members...)}) {
		return
	}
	t := app.NewTable("MEMBER")
	for _, m := range members {
		t.Row(m)
	}
	a.PrintTable(t)
}

func addStoreCommand(a *app.App) *cobra.Command {
	var q seqpb.AddStoreRequest
	c := &cobra.Command{
		Use:   "add-store NODE --raft HOST:PORT --addr HOST:PORT",
		Short: "Add a running, empty store to the Raft group and wait until it has caught up",
		Example: `  seqctl nodes add-store s4 --raft 10.0.0.4:7120 --addr 10.0.0.4:7110
  seqctl nodes add-store s4 --raft 10.0.0.4:7120 --addr 10.0.0.4:7110 --timeout 2m`,
		Args: app.OneNode,
		RunE: func(c *cobra.Command, args []string) error {
			for _, f := range []struct{ flag, value string }{{"raft", q.RaftAddr}, {"addr", q.Addr}} {
				if _, port, err := net.SplitHostPort(f.value); err != nil || port == "" {
					return cli.Usagef("--%s %q: want the HOST:PORT that the store advertises", f.flag, f.value)
				}
			}
			q.Id = args[0]
			return changeStores(c.Context(), a, (*rpc.AdminConn).AddStore, &q)
		},
	}
	c.Flags().StringVar(&q.RaftAddr, "raft", "", "its raft_advertise address")
	c.Flags().StringVar(&q.Addr, "addr", "", "its rpc_advertise address")
	return c
}

func removeStoreCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:     "remove-store NODE",
		Short:   "Remove a store from the Raft group, unless that would lose the quorum",
		Example: `  seqctl nodes remove-store s1`,
		Args:    app.OneNode,
		RunE: func(c *cobra.Command, args []string) error {
			return changeStores(c.Context(), a, (*rpc.AdminConn).RemoveStore, &seqpb.RemoveStoreRequest{Id: args[0]})
		},
	}
}

func changeStores[Q any](ctx context.Context, a *app.App, call func(*rpc.AdminConn, context.Context, Q) (*seqpb.StoreChangeReply, error), q Q) error {
	if err := keepToOneSet(ctx, a); err != nil {
		return err
	}
	rep, err := app.Ask(ctx, a, app.AdminCall{Lasts: true, Interrupted: "the change may still complete: see seqctl nodes"}, call, q)
	if err != nil {
		return err
	}
	printMembers(a, rep.Members)
	return nil
}

func removeAllocCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:     "remove-alloc NODE",
		Short:   "Stop reporting a lost AllocSvr that will not return",
		Example: `  seqctl nodes remove-alloc a3`,
		Args:    app.OneNode,
		RunE:    runRemoval(a, removeAlloc),
	}
}

func removeAlloc(ctx context.Context, a *app.App, node string) error {
	j, err := allsets.Ask(ctx, a)
	if err != nil {
		return err
	}
	remove := leaderconn.Within(a.Timeout, rpc.ForwardUnary(new(*seqpb.UndrainReply), (*rpc.AdminConn).Undrain, &seqpb.DrainRequest{Node: node, Remove: true}))
	for i := range j.Sets {
		if !slices.ContainsFunc(j.Sets[i].Lost, func(n answers.LostAlloc) bool { return n.ID == node }) {
			continue
		}
		return atLeaderOf(ctx, a, j, &j.Sets[i], app.AdminCall{}, remove)
	}
	const absent = "there is no lost AllocSvr %q: see seqctl nodes; a running one leaves the cluster when it is stopped"
	return errNoSuchNode(j, node, fmt.Errorf(absent, node))
}
