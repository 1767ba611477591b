package daemon

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/seqsvr/seqsvr/internal/files"
	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/node/config"
)

// Create returns the create command of a server, which the command line start runs. The store's settings are
// a part of s.
func Create(start, example string, s Settings, store *config.StoreSvr) *cobra.Command {
	c := &cobra.Command{
		Use:   "create {--config FILE | --data DIR}",
		Short: "Allow this node to bootstrap a new cluster, once",
		Long: `Allow this node to bootstrap a new cluster, once. Its counters start at 1.

Run it for each initial node, at most a day before the first start. Never run it from a unit file
or a start script: a node that has lost its volume would then repeat its numbers. Joining nodes,
replaced disks and further Sets do not need it.

It changes nothing if the data directory has data or is in use. It also refuses beside backups
or another node's data, which show that the cluster has existed before.

It accepts the same file, environment variables and flags as ` + start + ".",
		Example: example,
		Args:    cobra.NoArgs,
	}
	file := c.Flags().String("config", "", "configuration file (YAML)")
	keys := config.NewKeys(c.Flags(), s.Declare)
	c.Flags().VisitAll(func(f *pflag.Flag) { f.Hidden = f.Name != "config" && f.Name != "data" })
	c.RunE = func(c *cobra.Command, _ []string) error {
		if err := load(s, keys, *file, false); err != nil {
			return err
		}
		for _, w := range keys.Warnings(os.Environ()) {
			fmt.Fprintln(c.ErrOrStderr(), "warning:", w)
		}
		files.KeepOwnerOf(store.Data)
		whyNeedless, err := node.CreateStoreSvr(c.Context(), store)
		if err != nil {
			return fmt.Errorf("nothing was created: %w", err)
		}
		if whyNeedless != "" {
			fmt.Fprintf(c.OutOrStdout(), "nothing to create: %s\n", whyNeedless)
			return nil
		}
		fmt.Fprintf(c.OutOrStdout(), "%s is ready for a new cluster: now start the node with the same settings, within a day\n", store.Data)
		return nil
	}
	return c
}
