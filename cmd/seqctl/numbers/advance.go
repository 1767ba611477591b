package numbers

import (
	"context"
	"fmt"
	"math"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/seqctl/app"
)

type advanceJSON struct {
	Key string `json:"key"`
	// Before and Current are the counter's values before and after the advance. 0 means that no
	// number was issued.
	Before  int64 `json:"before"`
	Current int64 `json:"current"`
	ImportJSON
}

// nearlyExhausted reports a value in the last 2.5% of a counter's range.
func nearlyExhausted(n int64) bool { return n >= 9e18 }

func AdvanceCommand(a *app.App) *cobra.Command {
	var to string
	var yes bool
	c := &cobra.Command{
		Use:   "advance KEY --to N",
		Short: "Advance the counter of a key to N, so that the next number is above it",
		Long: `Advance the counter of a key to N, so that the next number is above it.

A counter is never lowered, so the command is safe to repeat. The skipped numbers are
recorded as a gap (see seqctl gaps). On a terminal, an N from 9000000000000000000
needs confirmation, because it nearly exhausts the key.`,
		Example: `  seqctl advance 42 --to 100000
  seqctl --space conv advance si_1001_1002 --to 57`,
		Args: app.OneKey,
		RunE: func(c *cobra.Command, args []string) error {
			n, err := strconv.ParseInt(to, 10, 64)
			if err != nil || n < 0 {
				return cli.Usagef("--to %q: want an integer from 0 to %d", to, int64(math.MaxInt64))
			}
			if nearlyExhausted(n) && app.IsTerminalReader(c.InOrStdin()) {
				what := fmt.Sprintf("advance %s to %d, which cannot be undone and leaves %d numbers before the key is exhausted", app.KeyText(args[0]), n, math.MaxInt64-n)
				if err := a.Confirm(c, yes, what); err != nil {
					return err
				}
			}
			return a.WithClient(c.Context(), args, func(ctx context.Context, cl *client.Client, keys []client.Key) error {
				r, err := cl.Advance(ctx, keys[0], n)
				if err != nil {
					return app.Failed(err)
				}
				j := advanceJSON{Key: keys[0].Text(), Before: r.Before, Current: r.Current}
				j.count(&r)
				if a.AsJSON(j) {
					return nil
				}
				if r.Raised() {
					fmt.Fprintf(&a.Out, "%s  raised from %d to %d\n", app.KeyText(j.Key), j.Before, j.Current)
				} else {
					fmt.Fprintf(&a.Out, "%s  unchanged, it is at %d\n", app.KeyText(j.Key), j.Current)
				}
				return nil
			})
		},
	}
	c.Flags().StringVar(&to, "to", "", "new value of the counter")
	app.YesFlag(c, &yes)
	_ = c.MarkFlagRequired("to")
	return c
}
