package app

import (
	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
)

func YesFlag(c *cobra.Command, yes *bool) {
	c.Flags().BoolVar(yes, "yes", false, "do not ask for confirmation")
}

// Confirm asks the operator for confirmation, unless --yes was passed; see cli.Confirm.
func (a *App) Confirm(c *cobra.Command, yes bool, what string) error {
	return cli.Confirm(c.InOrStdin(), a.Err, yes, what)
}
