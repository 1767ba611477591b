package numbers

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/ids"
	"github.com/seqsvr/seqsvr/ids/counter"
	"github.com/seqsvr/seqsvr/node/idkinds"
)

func IDCommand(a *app.App) *cobra.Command {
	return app.Group(&cobra.Command{
		Use:   "id",
		Short: "Generate and parse Snowflake IDs, UUIDs and other unique IDs",
		Example: `  seqctl id new snowflake -n 3
  seqctl id parse uuid7 01890a5d-ac96-774b-bcce-b302099a8057`,
	}, idNewCommand(a), idParseCommand(a))
}

type idFlags struct {
	name, message, conversation string
	above                       uint64
}

func idNewCommand(a *app.App) *cobra.Command {
	n := app.Count(1)
	f := &idFlags{}
	c := &cobra.Command{
		Use:   "new KIND [-n COUNT]",
		Short: "Generate IDs of a kind: " + strings.Join(idkinds.Names(), ", "),
		Long: `Generate IDs of a kind: ` + strings.Join(idkinds.Names(), ", ") + `.

IDs are generated locally from counters in the cluster. The counters are in the space
` + idkinds.DefaultSpace + `; --space is only for a generator that already counts in another. UUIDs need
no cluster. Each run uses up a worker number, so generate many IDs in one run.`,
		Example: `  seqctl id new snowflake
  seqctl id new session --conversation si_1001_1002 --output json
  seqctl id new timeslot --time 2026-09-15T10:00:00+08:00 -n 100
  seqctl id new segment --name orders --above 5000000
  seqctl id new uuid7`,
		Args:      app.One("one kind, of " + strings.Join(idkinds.Names(), ", ") + ": see seqctl id new --help"),
		ValidArgs: idkinds.Names(),
		RunE: func(c *cobra.Command, args []string) error {
			kind, err := idkinds.Of(args[0])
			if err != nil {
				return cli.Usage(err)
			}
			if !c.Flags().Changed("space") {
				a.Space = idkinds.DefaultSpace
			}
			return newIDs(c.Context(), a, kind, f, int(n))
		},
	}
	c.Flags().VarP(&n, "count", "n", "number of IDs")
	c.Flags().StringVar(&f.name, "name", idkinds.DefaultName, "generator name; IDs are unique only within one name")
	c.Flags().StringVar(&f.message, "time", "", "time of the message for timeslot, like 2026-09-15T10:00:00+08:00 (now if empty)")
	c.Flags().StringVar(&f.conversation, "conversation", "", "conversation of the message for session")
	c.Flags().Uint64Var(&f.above, "above", 0, "for segment: start an unused generator above this number, such as the largest existing ID")
	return c
}

// tableMax limits the IDs in table output, which is buffered in memory until it is printed.
const tableMax = 100_000

func newIDs(ctx context.Context, a *app.App, kind idkinds.Kind, f *idFlags, n int) error {
	if n > tableMax && !a.JSON() {
		return cli.Usagef("%d ids are too many for a table: want at most %d, or --output json", n, tableMax)
	}
	message, err := idkinds.MessageOf(f.message, f.conversation)
	if err != nil {
		return cli.Usagef("--time: %w", err)
	}
	if message, err = message.Above(kind, f.above); err != nil {
		return cli.Usage(err)
	}
	// The timeout applies to connecting and to each cluster call, not to the whole run.
	starting, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	var c ids.Counter
	if !kind.Local {
		cl, err := a.Dial(starting)
		if err != nil {
			return err
		}
		defer cl.Close()
		if _, err := a.KeysOf(cl.Routes(), []string{"ids"}); err != nil {
			return err
		}
		if err := message.Seed(starting, cl, a.Space, f.name); err != nil {
			return idFailed(err)
		}
		c = counter.Of(cl, a.Space)
	}
	g, err := kind.Start(starting, c, f.name)
	if err != nil {
		return idFailed(err)
	}
	defer g.Close()
	t := newIDTable()
	defer a.PrintTable(t)
	for range n {
		id, err := g.Next(ctx, message)
		if err != nil {
			return idFailed(err)
		}
		if err := printID(a, t, kind, id); err != nil {
			return err
		}
	}
	return nil
}

func idParseCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "parse KIND ID",
		Short: "Validate an ID and show its fields, without contacting a server",
		Example: `  seqctl id parse session BD8U-FCOJ-LDC5-L789
  seqctl id parse snowflake 1541815603606036480 --output json`,
		Args:      app.Arguments(2, 2, "a kind and an id: see seqctl id parse --help"),
		ValidArgs: idkinds.Names(),
		RunE: func(_ *cobra.Command, args []string) error {
			kind, err := idkinds.Of(args[0])
			if err != nil {
				return cli.Usage(err)
			}
			t := newIDTable()
			if err := printID(a, t, kind, args[1]); err != nil {
				return err
			}
			a.PrintTable(t)
			return nil
		},
	}
}

func idFailed(err error) error {
	if errors.Is(err, ids.ErrInvalid) || errors.Is(err, ids.ErrOutOfReach) {
		return cli.Usage(app.OneLine(err))
	}
	return app.Failed(err)
}

func newIDTable() *app.Table {
	return app.NewTable("ID", "?TIME", "?WORKER", "?NODE", "?SEQUENCE", "?TYPE", "?CONVERSATION")
}

func printID(a *app.App, t *app.Table, kind idkinds.Kind, text string) error {
	id, err := kind.Parse(text)
	if err != nil {
		return cli.Usage(err)
	}
	a.ResultRow(id, t, id.Id, id.Time, textOf(id.Worker), textOf(id.Node), textOf(id.Sequence), textOf(id.ConversationType), textOf(id.Conversation))
	return nil
}

func textOf[T any](v *T) string {
	if v == nil {
		return ""
	}
	return fmt.Sprint(*v)
}
