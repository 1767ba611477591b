// Command seqchaos runs a cluster of processes, injects faults into it, and checks what its clients
// observed against the guarantees.
package main

import (
	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/internal/buildinfo"
)

func main() { cli.Main(command()) }

func command() *cobra.Command {
	root := &cobra.Command{
		Use:     "seqchaos",
		Short:   "Inject faults into a cluster and check what its clients saw",
		Version: buildinfo.Get().String(),
	}
	drive(root)
	root.AddCommand(checkCommand())
	return root
}
