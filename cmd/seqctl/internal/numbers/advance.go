package numbers

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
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

// hugeJump is the least increase for which advance asks. A timestamp or an ID that was pasted by
// mistake is above it.
const hugeJump = 1_000_000_000

// confirmJump asks before an advance that is probably a mistake.
func confirmJump(c *cobra.Command, a *app.App, args []string, to int64) error {
	var from int64
	if err := a.WithClient(c.Context(), args, func(ctx context.Context, cl *client.Client, keys []client.Key) (err error) {
		// A key of a cutover cannot be read. It counts as 0, so that the command asks.
		if from, err = cl.Current(ctx, keys[0]); err != nil && !errors.Is(err, client.ErrInvalidArgument) {
			return app.Failed(err)
		}
		return nil
	}); err != nil {
		return err
	}
	what := fmt.Sprintf("advance %s from %d to %d, which cannot be undone", app.KeyText(args[0]), from, to)
	switch {
	case nearlyExhausted(to):
		what += fmt.Sprintf(" and leaves %d numbers before the key is exhausted", math.MaxInt64-to)
	case to-from < hugeJump:
		return nil
	}
	return a.Confirm(c, false, what)
}

func AdvanceCommand(a *app.App) *cobra.Command {
	var to string
	var yes, force bool
	c := &cobra.Command{
		Use:   "advance KEY --to N",
		Short: "Advance the counter of a key to N, so that the next number is above it",
		Long: `Advance the counter of a key to N, so that the next number is above it.

A counter is never lowered, so the command is safe to repeat. The skipped numbers are
recorded as a gap (see seqctl gaps). On a terminal, a jump of a billion or more needs
confirmation, and so does an N that nearly exhausts the key. A jump of a million or more
is audited. If the space limits jumps (seqctl space set --max-jump), --force overrides that.`,
		Example: `  seqctl advance 42 --to 100000
  seqctl --space chat advance si_1001_1002 --to 57`,
		Args: app.OneKey,
		RunE: func(c *cobra.Command, args []string) error {
			n, err := strconv.ParseInt(to, 10, 64)
			if err != nil || n < 0 {
				return cli.Usagef("--to %q: want an integer from 0 to %d", to, int64(math.MaxInt64))
			}
			if n >= hugeJump && !yes && cli.IsTerminal(c.InOrStdin()) {
				if err := confirmJump(c, a, args, n); err != nil {
					return err
				}
			}
			return a.WithClient(c.Context(), args, func(ctx context.Context, cl *client.Client, keys []client.Key) error {
				results, err := cl.AdvanceMany(ctx, []client.Target{{Key: keys[0], To: n, Force: force}})
				if len(results) == 1 {
					err = results[0].Err
				}
				if err != nil {
					return app.Failed(err)
				}
				r := results[0]
				j := advanceJSON{Key: keys[0].Text(), Before: r.Before, Current: r.Current}
				j.count(&r)
				if r.Raised() {
					a.Result(j, "%s  raised from %d to %d\n", app.KeyText(j.Key), j.Before, j.Current)
				} else {
					a.Result(j, "%s  unchanged, it is at %d\n", app.KeyText(j.Key), j.Current)
				}
				return nil
			})
		},
	}
	c.Flags().StringVar(&to, "to", "", "new value of the counter")
	c.Flags().BoolVar(&force, "force", false, "override the space's limit on jumps")
	app.YesFlag(c, &yes)
	_ = c.MarkFlagRequired("to")
	return c
}
