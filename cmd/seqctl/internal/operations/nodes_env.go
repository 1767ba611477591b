package operations

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/allsets"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/wire/nodeaddr"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func pruneEnvCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "prune-env FILE",
		Short: "Drop former members from the admin/env file of seqsvr init",
		Long: `Drop the addresses that no member of the cluster advertises from SEQ_SERVER in the admin/env
file of seqsvr init. A member that is down stays. seqsvr init --set gives the first Set's to new nodes.`,
		Example: `  seqctl nodes prune-env cluster/admin/env`,
		Args:    app.One("the name of one file"),
		RunE: func(c *cobra.Command, args []string) error {
			servers, err := cli.ReadAdminEnv(args[0])
			if err != nil {
				return err
			}
			status, err := allsets.Ask(c.Context(), a)
			if err != nil {
				return err
			}
			if err := status.Incomplete(); err != nil {
				return fmt.Errorf("%s was not changed, because not all members are known: %w", args[0], err)
			}
			kept, dropped := []string{}, []string{}
			for _, server := range servers.All {
				if isMember(status.Status, server) {
					kept = append(kept, server)
				} else {
					dropped = append(dropped, server)
				}
			}
			if len(kept) == 0 {
				return fmt.Errorf("%s names no member of this cluster, so it was not changed: see seqctl nodes", args[0])
			}
			servers.All = kept
			servers.FirstSet = slices.DeleteFunc(servers.FirstSet, func(s string) bool { return !isMember(status.Status, s) })
			if err := cli.WriteAdminEnv(args[0], servers); err != nil {
				return err
			}
			a.Result(map[string][]string{"servers": kept, "dropped": dropped},
				"kept %s; dropped %s\n", strings.Join(kept, ","), cmp.Or(strings.Join(dropped, ","), "none"))
			return nil
		},
	}
}

// isMember reports whether a member or a pool has this address. A node that is down is known only by
// its store's address.
func isMember(status *answers.Status, server string) bool {
	addr, err := nodeaddr.Parse(server)
	return err == nil && slices.ContainsFunc(status.Sets, func(s answers.Set) bool {
		return slices.ContainsFunc(s.Said.Stores, func(n *seqpb.StoreStatus) bool { return n.Addr == addr.Store() || n.Addr == server }) ||
			slices.ContainsFunc(s.Said.Allocs, func(n *seqpb.AllocStatus) bool {
				return n.Addr == addr.String() || terms.PoolOf(n.Id) == addr.Host
			})
	})
}
