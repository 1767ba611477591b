package security

import (
	"cmp"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/brief"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func AuditCommand(a *app.App) *cobra.Command {
	q := &seqpb.EventsRequest{}
	c := &cobra.Command{
		Use:   "audit",
		Short: "Show the audit log of administrative changes and node events",
		Long: `Show the audit log: each administrative change with its user, origin and result, and the
node and migration events of all Sets. The log is replicated and keeps only recent events.`,
		Example: `  seqctl audit
  seqctl audit --limit 20
  seqctl audit --after 1200 --output json`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			rep, err := app.Ask(c.Context(), a, app.Question, (*rpc.AdminConn).Events, q)
			if err != nil {
				return err
			}
			t := app.NewTable("TIME", "SET", "EVENT", "ABOUT", "?USER", "?FROM", "?RESULT")
			for _, e := range rep.Events {
				if a.AsJSON(answers.EventOf(e)) {
					continue
				}
				result := app.KeyText(e.Detail)
				if e.Kind == "move" && !e.Failed {
					result = app.KeyText(movedRanges(e.Detail))
				}
				if e.Failed {
					result = a.BadIf(true, cmp.Or(result, "failed"))
				}
				t.Row(time.UnixMilli(int64(e.TimeMs)).Format(time.DateTime), e.Set, e.Kind, app.KeyText(e.About), e.User, e.From, result)
			}
			a.PrintTable(t)
			return nil
		},
	}
	c.Flags().Uint32Var(&q.Limit, "limit", 0, "show only this many of the newest events")
	c.Flags().Uint64Var(&q.After, "after", 0, "only events with a higher number")
	return c
}

// movedRanges describes the detail of a migration's event, which lists its ranges. The log cuts a long list short.
func movedRanges(detail string) string {
	ranges := strings.Fields(detail)
	if strings.HasSuffix(detail, "…") {
		return brief.Ranges(ranges[:len(ranges)-1]) + ", and more"
	}
	return brief.Ranges(ranges)
}
