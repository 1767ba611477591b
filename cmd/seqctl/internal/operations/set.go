package operations

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/allsets"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/brief"
	"github.com/seqsvr/seqsvr/internal/health"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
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
  seqctl set balance
  seqctl set status
  seqctl set abort 3`,
	}, setListCommand(a), setCreateCommand(a), setRetireCommand(a), setBalanceCommand(a),
		setMoveCommand(a), setStatusCommand(a), setAbortCommand(a))
}

const (
	healthOK = "ok"
	seeSets  = "seqctl set list"
)

func setListCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "list",
		Short: "Show the Sets, their sizes, ranges and problems",
		Long: `Show the Sets, their sizes, ranges and problems. KEYS counts the keys in memory, and
STORED all keys. That count lags by about 30 s for each million, and less after a migration.
Names are shown as a share of their space; --output json has the exact ranges.`,
		Example: `  seqctl set list
  seqctl set list --output json`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			rep, err := app.Ask(c.Context(), a, app.Question, (*rpc.AdminConn).SetList, &seqpb.SetListRequest{})
			if err != nil {
				return listWithoutDirectory(c.Context(), a, err)
			}
			j := answers.SetListOf(rep)
			if a.AsJSON(j) {
				return nil
			}
			// Ignore a failure: the table then merely omits the details of migrations.
			moves, _ := allsets.Moves(c.Context(), a)
			printSets(a, j, moves)
			return nil
		},
	}
}

// listWithoutDirectory prints what the Sets themselves report, after the directory has failed with the
// given error. The command still fails, because only the directory knows the migrations.
func listWithoutDirectory(ctx context.Context, a *app.App, failure error) error {
	if severalSets(ctx, a) == nil {
		return failure
	}
	view, err := allsets.Ask(ctx, a)
	if err != nil {
		return failure
	}
	rep := &seqpb.SetListReply{MapVersion: view.MapVersion}
	for _, listed := range view.Listed {
		row := &seqpb.SetSummary{Name: listed.Name, Ranges: listed.Ranges, Stores: listed.Stores, Health: unreachable}
		for i := range view.Sets {
			if s := &view.Sets[i]; s.Name == row.Name && !noneAnswers(s) {
				row.Directory = s.Said.Directory
				health.FillSummary(row, s.Said.SetStatus)
			}
		}
		rep.Sets = append(rep.Sets, row)
	}
	if j := answers.SetListOf(rep); !a.AsJSON(j) {
		printSets(a, j, nil)
	}
	return fmt.Errorf("the list lacks the migrations, because the directory Set does not answer: %w", failure)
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
	t := app.NewTable("SET", "HEALTH", ">STORES", ">ALLOCSVRS", ">KEYS", ">RATE/S", ">?STORED", "?MOVES", "OWNS")
	slices.SortFunc(j.Sets, func(x, y answers.SetSummary) int { return brief.CompareNames(x.Name, y.Name) })
	for i := range j.Sets {
		s := &j.Sets[i]
		name := s.Name
		if s.Directory {
			name += " (directory)"
		}
		stored := ""
		if s.StoredKeys != nil {
			stored = fmt.Sprint(*s.StoredKeys)
		}
		up := fmt.Sprintf("%d/%d", s.StoresUp, len(s.Stores))
		t.Row(name, a.BadIf(s.Health != healthOK, s.Health), a.BadIf(int(s.StoresUp) < len(s.Stores), up),
			a.BadIf(s.AllocsUp == 0, s.AllocsUp), s.Keys, fmt.Sprintf("%.1f", s.Rate), stored, movesFor(s, moves),
			cmp.Or(brief.Ranges(s.Ranges), "nothing"))
	}
	a.PrintTable(t)
	if len(j.Unassigned) > 0 {
		fmt.Fprintln(&a.Out, a.BadIf(true, "! no set owns "+brief.Ranges(j.Unassigned)))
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
			done := fmt.Sprintf("Set %s was added, and owns no keys yet. To give it some, run seqctl set balance.", args[0])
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
			done := fmt.Sprintf("Set %s was removed. Remove its nodes from Prometheus's targets, and stop them.",
				args[0])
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
	a.Result(setChangeJSON{name, rep.MapVersion}, "%s\nset map version %d\n", done, rep.MapVersion)
	return nil
}

var oneSet = app.One("the name of one Set: see seqctl set list")
