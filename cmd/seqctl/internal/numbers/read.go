package numbers

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/node/answers"
)

func CurrentCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "current KEY…",
		Short: "Read the last number issued of each key, 0 for none; allocates nothing",
		Example: `  seqctl current 42
  seqctl current 1 2 3 --output json
  seqctl --space chat current si_1001_1002`,
		Args: app.SomeKeys,
		RunE: func(c *cobra.Command, args []string) error {
			t := app.NewTable("KEY", ">CURRENT")
			err := a.WithClient(c.Context(), args, func(ctx context.Context, cl *client.Client, keys []client.Key) error {
				rs, err := cl.CurrentMany(ctx, keys)
				if len(rs) == 0 {
					return app.Failed(err)
				}
				return app.Each(a, rs, func(r client.Reading) error { return r.Err }, func(_ int, r client.Reading) {
					a.ResultRow(answers.CurrentOf(&r), t, app.KeyText(r.Key.Text()), r.Current)
				})
			})
			a.PrintTable(t)
			return err
		},
	}
}

func missingNote(d *answers.Difference) string {
	switch {
	case d.Ahead != 0:
		return fmt.Sprintf("ahead by %d: such numbers were never issued", d.Ahead)
	case d.Unused:
		return "no known use: the key starts above the gap of a restore"
	case d.InGaps > 0:
		return fmt.Sprintf("%d of them in gaps, which may contain issued numbers: the count is not exact", d.InGaps)
	case d.InGaps < 0:
		return "the stores could not say how many of them are in gaps"
	}
	return ""
}

func DiffCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "diff KEY=LAST…",
		Short: "Show how many numbers were issued after LAST",
		Example: `  seqctl diff 42=100
  seqctl diff 42=100 43=7 --output json
  seqctl --space chat diff si_1001_1002=57`,
		Args: app.SomeKeys,
		RunE: func(c *cobra.Command, args []string) error {
			var texts []string
			var lasts []int64
			for _, arg := range args {
				// Split at the last equals sign, because a name may contain one.
				key, number, found := strings.CutLast(arg, "=")
				if !found {
					return cli.Usagef("%q: want KEY=LAST, like 42=100", arg)
				}
				last, err := strconv.ParseInt(number, 10, 64)
				if err != nil || last < 0 {
					return cli.Usagef("%q: LAST must be a whole number from 0, the last that the client has", arg)
				}
				texts, lasts = append(texts, key), append(lasts, last)
			}
			t := app.NewTable("KEY", ">LAST", ">CURRENT", ">MISSING", "?NOTE")
			err := a.WithClient(c.Context(), texts, func(ctx context.Context, cl *client.Client, keys []client.Key) error {
				marks := make([]client.Mark, len(keys))
				for i, k := range keys {
					marks[i] = client.Mark{Key: k, Last: lasts[i]}
				}
				ds, err := cl.Diff(ctx, marks)
				if len(ds) == 0 {
					return app.Failed(err)
				}
				return app.Each(a, ds, func(d client.Difference) error { return d.Err }, func(_ int, r client.Difference) {
					d := answers.DifferenceOf(&r)
					a.ResultRow(d, t, app.KeyText(d.Key), d.Last, d.Current, d.Missing, missingNote(&d))
				})
			})
			a.PrintTable(t)
			return err
		},
	}
}

func GapsCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "gaps KEY",
		Short: "List the gaps of a key, bounds inclusive",
		Example: `  seqctl gaps 42
  seqctl --space chat gaps si_1001_1002 --output json`,
		Args: app.OneKey,
		RunE: func(c *cobra.Command, args []string) error {
			return a.WithClient(c.Context(), args, func(ctx context.Context, cl *client.Client, keys []client.Key) error {
				gaps, err := cl.Gaps(ctx, keys[0])
				if err != nil {
					return app.Failed(err)
				}
				j := answers.GapsOf(keys[0], gaps)
				t := app.NewTable("KEY", ">FROM", ">TO", "CAUSE")
				for _, g := range gaps {
					t.Row(app.KeyText(j.Key), g.From, g.To, g.Cause)
				}
				switch {
				case a.AsJSON(j):
				case len(gaps) == 0:
					fmt.Fprintf(&a.Out, "key %s has no gaps\n", app.KeyText(j.Key))
				default:
					a.PrintTable(t)
				}
				return nil
			})
		},
	}
}
