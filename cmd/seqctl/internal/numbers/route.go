package numbers

import (
	"cmp"
	"context"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/node/answers"
)

// RouteJSON is the output of seqctl route. A number is nil if it could not be read.
type RouteJSON struct {
	answers.Owner
	Current *int64 `json:"current"`
	MaxSeq  *int64 `json:"max_seq"`
}

func RouteCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "route KEY",
		Short: "Show a key's Set, section, owner, current number and max_seq",
		Long: `Show a key's Set, section, owner, current number and max_seq. It allocates nothing.

max_seq is the bound that the stores have recorded. The owner issues numbers up to it from
memory. In an exact space, it is the current number. If the key is not served, the command
warns, and shows only its route.`,
		Example: `  seqctl route 42
  seqctl --space chat route si_1001_1002 --output json`,
		Args: app.OneKey,
		RunE: func(c *cobra.Command, args []string) error {
			return a.WithClient(c.Context(), args, func(ctx context.Context, cl *client.Client, keys []client.Key) error {
				// The reads come first, because they wait for a failover and so bring the route up to date.
				var j RouteJSON
				unread := j.readNumbers(ctx, cl, keys[0])
				r, err := cl.Route(ctx, keys[0])
				if err != nil {
					return app.Failed(err)
				}
				if unread != nil {
					warn(a, "the key's numbers could not be read: %v", app.OneLine(unread))
				}
				j.Owner = answers.OwnerOf(keys[0], r)
				t := app.NewTable("KEY", "SET", ">SECTION", ">EPOCH", "OWNER", "ADDR", ">VERSION", ">CURRENT", ">MAX_SEQ")
				a.ResultRow(j, t, app.KeyText(j.Key), r.Set, r.Section, r.Epoch, a.BadIf(r.Owner == "", cmp.Or(r.Owner, "none")), r.Addr, r.Version,
					numberText(j.Current), numberText(j.MaxSeq))
				a.PrintTable(t)
				return nil
			})
		},
	}
}

// readNumbers reads the bound after the current number, so that it is never the lower one.
func (j *RouteJSON) readNumbers(ctx context.Context, cl *client.Client, key client.Key) error {
	current, err := cl.Current(ctx, key)
	if err != nil {
		return err
	}
	j.Current = &current
	found, err := cl.GapsMany(ctx, []client.Key{key})
	if err == nil && found[0].MaxSeq >= current {
		j.MaxSeq = &found[0].MaxSeq
	}
	return err
}

func numberText(n *int64) string {
	if n == nil {
		return "-"
	}
	return strconv.FormatInt(*n, 10)
}
