// seqsvr sets up and runs production nodes, and runs a whole cluster for development.
package main

import (
	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/internal/buildinfo"
)

func main() { cli.Main(rootCommand()) }

func rootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:     "seqsvr",
		Short:   "A two-tier, per-key sequence service in one process",
		Example: "  seqsvr dev\n  seqsvr create --data ./seq-data && seqsvr run --data ./seq-data\n  seqsvr init --chat --nodes n1=10.0.0.1,n2=10.0.0.2,n3=10.0.0.3 --out cluster",
		Version: buildinfo.Get().String(),
	}
	root.AddCommand(devCommand(), initCommand(), createCommand(), runCommand(), recoverCommand(), healthCommand())
	return root
}
