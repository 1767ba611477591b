package main

import (
	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/seqctl/app"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/outage"
	"github.com/seqsvr/seqsvr/cmd/seqctl/numbers"
	"github.com/seqsvr/seqsvr/cmd/seqctl/operations"
	"github.com/seqsvr/seqsvr/cmd/seqctl/recovery"
	"github.com/seqsvr/seqsvr/cmd/seqctl/security"
)

// addCommands adds all commands, in the groups that the help shows.
func addCommands(root *cobra.Command, a *app.App) {
	group := func(title string, commands ...*cobra.Command) {
		root.AddGroup(&cobra.Group{ID: title, Title: title + ":"})
		for _, c := range commands {
			c.GroupID = title
			root.AddCommand(c)
			if c.Name() != "status" { // It reports an outage itself.
				explainOutages(c, a)
			}
		}
	}
	group("Allocate and read",
		numbers.AllocCommand(a), numbers.CurrentCommand(a), numbers.DiffCommand(a), numbers.GapsCommand(a), numbers.WatchKeysCommand(a), numbers.IDCommand(a))
	group("Import and export",
		numbers.AdvanceCommand(a), numbers.ImportCommand(a), numbers.ExportCommand(a), operations.CutoverCommand(a))
	group("Inspect the cluster",
		operations.StatusCommand(a), operations.TopCommand(a), operations.VersionCommand(a), numbers.RouteCommand(a), operations.WatchCommand(a), security.AuditCommand(a))
	group("Change the cluster",
		operations.NodesCommand(a), operations.DrainCommand(a), operations.UndrainCommand(a), operations.RestartCommand(a),
		operations.RebalanceCommand(a), operations.LeaseCommand(a), operations.SpaceCommand(a), operations.SetCommand(a))
	group("Back up and recover",
		recovery.BackupCommand(a), recovery.VerifyCommand(a), recovery.RestoreCommand(a), recovery.ReopenCommand(a))
	group("Control access",
		security.UserCommand(a), security.CertsCommand(a))
}

// explainOutages makes a command and its subcommands name a lost quorum when they fail.
func explainOutages(c *cobra.Command, a *app.App) {
	for _, sub := range c.Commands() {
		explainOutages(sub, a)
	}
	if run := c.RunE; run != nil {
		c.RunE = func(c *cobra.Command, args []string) error { return outage.Explain(c.Context(), a, run(c, args)) }
	}
}
