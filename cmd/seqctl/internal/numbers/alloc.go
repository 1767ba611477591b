package numbers

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/node/answers"
)

func AllocCommand(a *app.App) *cobra.Command {
	n := app.Count(1)
	var idTexts []string
	c := &cobra.Command{
		Use:   "alloc KEY… [-n COUNT] [--request-id ID]",
		Short: "Allocate the next number, or COUNT consecutive ones, of each key",
		Long: `Allocate the next number, or COUNT consecutive ones, of each key.

With --request-id the call is idempotent: the same request ID and key return the
same numbers, and a different COUNT is an error. Request IDs are scoped to their
key. Use the ID of the message that the number is for: a UUID, or any other text
of up to 255 bytes. Give one for all keys, or repeat the flag for each key.`,
		Example: `  seqctl alloc 42
  seqctl alloc 42 -n 100
  seqctl alloc 1 2 3 --output json
  seqctl --space chat alloc si_1001_1002 --request-id 6f1c1a52-3b0e-4a3c-9d55-0a9b6f2b7c11
  seqctl --space conv alloc invoices --request-id order-2026-17
  seqctl --space conv alloc -- -a-name-with-a-dash`,
		Args: app.SomeKeys,
		RunE: func(c *cobra.Command, args []string) error {
			ids, err := requestIDs(idTexts, len(args))
			if err != nil {
				return err
			}
			return a.WithClient(c.Context(), args, func(ctx context.Context, cl *client.Client, keys []client.Key) error {
				var reqs []client.Request
				for i, k := range keys {
					reqs = append(reqs, client.Request{Key: k, N: int64(n), RequestID: ids[i]})
				}
				results, err := cl.AllocMany(ctx, reqs)
				if len(results) == 0 {
					return app.Failed(err)
				}
				return printAllocs(a, results)
			})
		},
	}
	c.Flags().VarP(&n, "count", "n", "how many consecutive numbers of each key")
	c.Flags().StringArrayVar(&idTexts, "request-id", nil, "request `ID`; a retry with the same ID returns the same numbers")
	return c
}

func requestIDs(texts []string, keys int) (ids [][16]byte, err error) {
	if len(texts) > 1 && len(texts) != keys {
		return nil, cli.Usagef("%d request IDs for %d keys: give one for all, or one each", len(texts), keys)
	}
	ids = make([][16]byte, keys)
	for i := 0; i < keys && len(texts) > 0; i++ {
		if ids[i], err = client.ParseRequestID(texts[i%len(texts)]); err != nil {
			return nil, cli.Usagef("--request-id: %w", err)
		}
	}
	return ids, nil
}

func noteOf(j *answers.Allocated) string {
	var notes []string
	if j.Skipped != nil {
		notes = append(notes, fmt.Sprintf("%d to %d may never have been issued", j.Skipped.From, j.Skipped.To))
	}
	if j.Replayed {
		notes = append(notes, "replayed")
	}
	return strings.Join(notes, "; ")
}

func printAllocs(a *app.App, results []client.Result) error {
	t := app.NewTable("KEY", ">FIRST", ">LAST", ">COUNT", ">PREV", "?NOTE")
	err := app.Each(a, results, func(r client.Result) error { return r.Err }, func(_ int, r client.Result) {
		j := answers.AllocatedOf(&r)
		a.ResultRow(j, t, app.KeyText(j.Key), j.First, r.Last(), j.Count, j.Prev, noteOf(j))
	})
	a.PrintTable(t)
	return err
}
