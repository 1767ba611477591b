package operations

import (
	"context"
	"fmt"
	"net"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/seqctl/app"
	"github.com/seqsvr/seqsvr/internal/rpc"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func SetCommand(a *app.App) *cobra.Command {
	return app.Group(&cobra.Command{
		Use:   "set",
		Short: "List and create Sets, and migrate key ranges between them online",
		Long: `List and create Sets, and migrate key ranges between them online.

A Set is a group of StoreSvrs with its own AllocSvrs. It owns ranges of keys;
if one Set fails, the others keep serving.`,
		Example: `  seqctl set list
  seqctl set create s2 --stores 10.0.1.1:7110,10.0.1.2:7110,10.0.1.3:7110
  seqctl set move --from s1 --to s2 --range 0-1000000
  seqctl set status
  seqctl set abort 3`,
	}, setListCommand(a), setCreateCommand(a), setRetireCommand(a), setMoveCommand(a), setStatusCommand(a), setAbortCommand(a))
}

const (
	healthOK = "ok"
	seeSets  = "seqctl set list"
)

func setListCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "list",
		Short: "Show the Sets, their ranges and their problems",
		Example: `  seqctl set list
  seqctl set list --output json`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			rep, err := app.Ask(c.Context(), a, app.Question, (*rpc.AdminConn).SetList, &seqpb.SetListRequest{})
			if err != nil {
				return err
			}
			j := answers.SetListOf(rep)
			if a.AsJSON(j) {
				return nil
			}
			// Ignore a failure: the table then merely omits the details of migrations.
			moves, _ := movesInProgress(c.Context(), a)
			printSets(a, j, moves)
			return nil
		},
	}
}

func movesFor(s *answers.SetSummary, moves []answers.Move) string {
	var texts []string
	for _, id := range s.Moves {
		for i := range moves {
			switch m := &moves[i]; {
			case m.ID != id:
			case m.From == s.Name:
				id += " to " + m.To + " " + m.State
			default:
				id += " from " + m.From + " " + m.State
			}
		}
		texts = append(texts, id)
	}
	return strings.Join(texts, ", ")
}

func printSets(a *app.App, j answers.SetList, moves []answers.Move) {
	t := app.NewTable("SET", "HEALTH", ">STORES", ">ALLOCS", ">KEYS", ">RATE/S", "?MOVES", "OWNS")
	for i := range j.Sets {
		s := &j.Sets[i]
		name := s.Name
		if s.Directory {
			name += " (directory)"
		}
		up := fmt.Sprintf("%d/%d", s.StoresUp, len(s.Stores))
		t.Row(name, a.BadIf(s.Health != healthOK, s.Health), a.BadIf(int(s.StoresUp) < len(s.Stores), up),
			a.BadIf(s.AllocsUp == 0, s.AllocsUp), s.Keys, fmt.Sprintf("%.1f", s.Rate), movesFor(s, moves),
			app.OrText(strings.Join(s.Ranges, " "), "nothing"))
	}
	a.PrintTable(t)
	for _, r := range j.Unassigned {
		fmt.Fprintln(&a.Out, a.BadIf(true, "! no set owns "+r))
	}
}

func setCreateCommand(a *app.App) *cobra.Command {
	var stores []string
	c := &cobra.Command{
		Use:   "create NAME --stores HOST:PORT,…",
		Short: "Add a running group of StoreSvrs to the cluster as an empty Set",
		Long: `Add a running group of StoreSvrs to the cluster as a Set. They must have been started
with --set NAME and --directory (see storesvr --help), and have a leader. The Set
owns nothing until ranges are moved to it.`,
		Example: `  seqctl set create s2 --stores 10.0.1.1:7110,10.0.1.2:7110,10.0.1.3:7110`,
		Args:    oneSet,
		RunE: func(c *cobra.Command, args []string) error {
			if len(stores) == 0 {
				return cli.Usagef("--stores is missing: want the rpc_advertise addresses of the Set's StoreSvrs")
			}
			for _, s := range stores {
				if _, port, err := net.SplitHostPort(s); err != nil || port == "" {
					return cli.Usagef("--stores %q: want HOST:PORT[,HOST:PORT…]", s)
				}
			}
			done := fmt.Sprintf("Set %s was added, and owns no keys yet. To give it some, see seqctl set move --help.", args[0])
			return changeSets(c.Context(), a, args[0], done, (*rpc.AdminConn).SetCreate, &seqpb.SetCreateRequest{Name: args[0], Stores: stores})
		},
	}
	c.Flags().StringSliceVar(&stores, "stores", nil, "the rpc_advertise addresses of its StoreSvrs; for seqsvr run, the client port + 10")
	return c
}

func setRetireCommand(a *app.App) *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use:   "retire NAME",
		Short: "Remove an empty Set from the cluster",
		Example: `  seqctl set move --from s2 --to s1 --all
  seqctl set retire s2`,
		Args: oneSet,
		RunE: func(c *cobra.Command, args []string) error {
			if err := a.Confirm(c, yes, "take set "+args[0]+" out of the cluster"); err != nil {
				return err
			}
			done := fmt.Sprintf("Set %s was removed. Its nodes can be stopped.", args[0])
			return changeSets(c.Context(), a, args[0], done, (*rpc.AdminConn).SetRetire, &seqpb.SetRetireRequest{Name: args[0]})
		},
	}
	app.YesFlag(c, &yes)
	return c
}

type setChangeJSON struct {
	Set        string `json:"set"`
	MapVersion uint64 `json:"map_version"`
}

func changeSets[Q any](ctx context.Context, a *app.App, name, done string, call func(*rpc.AdminConn, context.Context, Q) (*seqpb.SetChangeReply, error), q Q) error {
	rep, err := app.Ask(ctx, a, app.AdminCall{Interrupted: "it may or may not have been done: see seqctl set list", See: seeSets}, call, q)
	if err != nil {
		return err
	}
	if !a.AsJSON(setChangeJSON{name, rep.MapVersion}) {
		fmt.Fprintf(&a.Out, "%s\nset map version %d\n", done, rep.MapVersion)
	}
	return nil
}

var oneSet = app.One("the name of one Set: see seqctl set list")
