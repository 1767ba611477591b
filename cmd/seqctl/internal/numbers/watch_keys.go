package numbers

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
)

// KeyEventJSON is one value of one watched key.
type KeyEventJSON struct {
	Time    string `json:"time"`
	Key     string `json:"key"`
	Current int64  `json:"current"`
	// Missed is true if intermediate values were dropped before they could be delivered. Current is
	// still the newest value.
	Missed bool `json:"missed"`
}

func WatchKeysCommand(a *app.App) *cobra.Command {
	json := false
	c := &cobra.Command{
		Use:   "watch-keys KEY…",
		Short: "Print the last number of each key whenever it changes, until interrupted",
		Long: `Print the last number of each key whenever it changes, until interrupted.

Changes within a few milliseconds are coalesced into the newest value. The watch follows
keys to new owners and allocates nothing. A slow reader does not block the server: the
next line has the newest value and notes that some were missed. A key that cannot be
watched for several seconds is reported on stderr and retried.`,
		Example: `  seqctl watch-keys 42
  seqctl --space chat watch-keys si_1001_1002 sg_7
  seqctl watch-keys 1 2 3 --json
  seqctl watch-keys 42 --timeout 60s   # for a minute`,
		Args: app.SomeKeys,
		RunE: func(c *cobra.Command, args []string) error {
			if json {
				a.Format = "json"
			}
			return a.Watching(c.Context(), args, func(ctx context.Context, cl *client.Client, keys []client.Key) error {
				return printKeys(ctx, a, cl, keys)
			})
		},
	}
	c.Flags().BoolVar(&json, "json", false, "the same as --output json")
	return c
}

func printKeys(ctx context.Context, a *app.App, cl *client.Client, keys []client.Key) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	last := make(map[client.Key]int64, len(keys))
	err := cl.WatchKeys(ctx, keys, func(n client.KeyNews) {
		now := time.Now()
		if len(n.Unwatched) > 0 {
			fmt.Fprintf(a.Err, "error: %v%s\n", n.Unwatched[0].Err, AndMore(len(n.Unwatched)-1))
		}
		for _, r := range n.Readings {
			if !a.AsJSON(KeyEventJSON{now.UTC().Format(time.RFC3339Nano), r.Key.Text(), r.Current, n.Missed}) {
				was, known := last[r.Key]
				fmt.Fprintln(&a.Out, keyLine(now, r, was, known, n.Missed))
			}
			last[r.Key] = r.Current
		}
		if a.Out.Err != nil {
			cancel()
		}
	})
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return nil
	}
	return app.Failed(err)
}

// AndMore returns the suffix for a message that also applies to n other keys.
func AndMore(n int) string {
	switch n {
	case 0:
		return ""
	case 1:
		return "; and 1 more key"
	}
	return fmt.Sprintf("; and %d more keys", n)
}

func keyLine(now time.Time, r client.Reading, was int64, known, missed bool) string {
	line := fmt.Sprintf("%s  %s  %d", now.Format("15:04:05.000"), app.KeyText(r.Key.Text()), r.Current)
	if known {
		line += fmt.Sprintf("  +%d", r.Current-was)
	}
	if missed {
		line += "  values in between were missed"
	}
	return line
}
