package operations

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/brief"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
)

type leaseJSON struct {
	TTLMS uint32 `json:"ttl_ms"`
	// LongestMS is the duration of the longest lease that may still be outstanding.
	LongestMS uint32 `json:"longest_ms"`
	// Sets is omitted unless --server names nodes of several Sets. The fields above are then the maxima.
	Sets map[string]leaseJSON `json:"sets,omitempty"`
}

func LeaseCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "lease [TTL]",
		Short: "Show or change how long an AllocSvr may serve without its stores",
		Long: `Show or change a Set's lease duration: how long an AllocSvr serves without hearing
from the store leader, and so how long failover takes after an AllocSvr is lost.
A change takes effect at once and does not affect callers. The stores' lease_ttl
setting applies only when a Set is bootstrapped. The command covers the Sets in --server.`,
		Example: `  seqctl lease
  seqctl lease 5s
  seqctl lease --output json`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			q := &seqpb.SetLeaseRequest{}
			if len(args) > 0 {
				ttl, err := time.ParseDuration(args[0])
				if err != nil || ttl < time.Millisecond || ttl.Milliseconds() > math.MaxUint32 {
					return cli.Usagef("TTL %q: want a duration like 2s or 500ms", args[0])
				}
				q.TtlMs = uint32(ttl.Milliseconds())
			}
			return askLease(c.Context(), a, q)
		},
	}
}

func askLease(ctx context.Context, a *app.App, q *seqpb.SetLeaseRequest) error {
	all := severalSets(ctx, a)
	named, err := namedInServer(ctx, a, all)
	if err != nil {
		return err
	}
	if covered := max(1, len(named)); covered < len(all) {
		fmt.Fprintf(a.Err, "note: this covers %d of %d Sets; name nodes of the others in --server\n", covered, len(all))
	}
	if len(named) > 1 {
		return askEachLease(ctx, a, named, q)
	}
	rep, err := app.Ask(ctx, a, app.AdminCall{}, (*rpc.AdminConn).SetLease, q)
	if err == nil && !a.AsJSON(leaseJSON{TTLMS: rep.TtlMs, LongestMS: rep.LongestMs}) {
		printLease(a, rep)
	}
	return err
}

// askEachLease prints one result, or one for each Set if they differ.
func askEachLease(ctx context.Context, a *app.App, named []*router.SetRoutes, q *seqpb.SetLeaseRequest) error {
	all := leaseJSON{Sets: map[string]leaseJSON{}}
	err := askEach(ctx, a, named, (*rpc.AdminConn).SetLease, q, func(set string, rep *seqpb.SetLeaseReply) {
		all.TTLMS = max(all.TTLMS, rep.TtlMs)
		all.LongestMS = max(all.LongestMS, rep.LongestMs)
		all.Sets[set] = leaseJSON{TTLMS: rep.TtlMs, LongestMS: rep.LongestMs}
	})
	if len(all.Sets) == 0 || a.AsJSON(all) {
		return err
	}
	names := slices.SortedFunc(maps.Keys(all.Sets), brief.CompareNames)
	differs := func(set string) bool { return all.Sets[set].TTLMS != all.TTLMS }
	if err == nil && !slices.ContainsFunc(names, differs) {
		printLease(a, &seqpb.SetLeaseReply{TtlMs: all.TTLMS, LongestMs: all.LongestMS})
		return nil
	}
	for _, set := range names {
		alike := []string{set}
		if len(names) > brief.Few { // The Sets with the same leases share a line.
			alike = slices.DeleteFunc(slices.Clone(names), func(other string) bool {
				return all.Sets[other].TTLMS != all.Sets[set].TTLMS || all.Sets[other].LongestMS != all.Sets[set].LongestMS
			})
		}
		if alike[0] != set {
			continue
		}
		fmt.Fprintf(&a.Out, "set %s: ", brief.List(alike))
		printLease(a, &seqpb.SetLeaseReply{TtlMs: all.Sets[set].TTLMS, LongestMs: all.Sets[set].LongestMS})
	}
	return err
}

func printLease(a *app.App, rep *seqpb.SetLeaseReply) {
	fmt.Fprintf(&a.Out, "leases last %v\n", time.Duration(rep.TtlMs)*time.Millisecond)
	if rep.LongestMs != rep.TtlMs {
		longest := time.Duration(rep.LongestMs) * time.Millisecond
		fmt.Fprintf(&a.Out, "until every allocsvr has the new value, some may last %v\n", longest)
	}
}
