package app

import (
	"bufio"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
)

func YesFlag(c *cobra.Command, yes *bool) {
	c.Flags().BoolVar(yes, "yes", false, "do not ask for confirmation")
}

// errDeclined: the operator did not say yes.
var errDeclined = errors.New("not confirmed: nothing was done")

// Confirm asks the operator on a terminal. Elsewhere nobody can answer, so the
// flag is needed.
func (a *App) Confirm(c *cobra.Command, yes bool, what string) error {
	if yes {
		return nil
	}
	if !IsTerminalReader(c.InOrStdin()) {
		return cli.Usagef("about to %s: pass --yes to do it without being asked", what)
	}
	fmt.Fprintf(a.Err, "About to %s. Continue? [y/N] ", what)
	line, _ := bufio.NewReader(c.InOrStdin()).ReadString('\n')
	switch strings.ToLower(strings.TrimSpace(line)) {
	case "y", "yes":
		return nil
	}
	return errDeclined
}
