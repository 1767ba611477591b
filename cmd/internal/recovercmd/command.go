// Package recovercmd implements the recover command of seqsvr and storesvr, which brings a Set back on one stopped
// store. Package storesvr/recovery has the rules. This package asks the other stores, and runs the steps in order.
package recovercmd

import (
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/seqsvr/seqsvr/cmd/internal/daemon"
	"github.com/seqsvr/seqsvr/cmd/internal/fromtable"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/node/config"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/recovery"
)

// Short is the command's summary.
const Short = "Bring back a Set that has lost its data on this node, and run it"

// Recovery is the settings of a server whose data directory is rebuilt before it starts.
type Recovery struct {
	daemon.Settings
	store *config.StoreSvr
	// alloc is nil for a separate store.
	alloc *config.AllocSvr

	backups                      []string
	exclude                      recovery.Exclusions
	margin                       recovery.MarginFlag
	counters                     fromtable.Files
	yes, noStart, allowLoginsOff bool
	others                       survivors
}

var _ daemon.Preparer = (*Recovery)(nil)

// OfNode returns the recovery of a node of seqsvr run.
func OfNode(c *config.Combined) *Recovery {
	return &Recovery{Settings: c, store: &c.Store, alloc: &c.Alloc}
}

// OfStore returns the recovery of a separate store.
func OfStore(c *config.StoreSvr) *Recovery { return &Recovery{Settings: c, store: c} }

// Describe gives a server's command the help and the flags of a recovery by the named binary.
func (r *Recovery) Describe(cmd *cobra.Command, binary string) *cobra.Command {
	cmd.Use = "recover {--config FILE | --data DIR}"
	cmd.Example = fmt.Sprintf(`  %[1]s recover --config /etc/seqsvr/%[1]s.yaml
  %[1]s recover --config /etc/seqsvr/%[1]s.yaml --backup s3://backups/chat
  %[1]s recover --config /etc/seqsvr/%[1]s.yaml --backup /backups --counters chat=last.csv
  sudo -u seqsvr %[1]s recover --config /etc/seqsvr/%[1]s.yaml --no-start   # then start the service`, binary)
	cmd.Long = Short + `.
Stop the Set's stores first, and follow ` + status.RecoveryRunbook + `.

The node becomes the Set's only member. Each counter takes its maximum over all copies that the
command can see: the data directory, backup_dir, backup_url, and each --backup with its neighbors.
The command refuses while a copy that may be newer is unreadable, or another member that has
data is running. --exclude overrides that. Every counter then advances by the restore margin, which
is declared as a gap. The old files stay in the data directory, under ` + disk.AsidePrefix + `TIME.
Other stores join when they start on empty directories; with data from before, they are refused.
A backup of the result is written to backup_dir, to backup_url and next to each --backup, so those
places must be writable. The command is safe to repeat.

` + fromtable.Help + `

It accepts the same file, environment variables and flags as the node itself.`
	fs := cmd.Flags()
	fs.VisitAll(func(f *pflag.Flag) { f.Hidden = f.Name != "config" && f.Name != "data" })
	fs.StringArrayVar(&r.backups, "backup", nil, "a backup `FILE`, a folder of them, or the s3:// URL of either, to recover from besides the node's own copies; can be repeated")
	fs.StringArrayVar((*[]string)(&r.exclude), "exclude", nil, "do without the file, directory, bucket, running member or lost Set of this `NAME`; can be repeated")
	fs.Var(&r.margin, "margin", "amount to add to every counter (default: estimated from the data's age)")
	r.counters.Declare(fs)
	fs.BoolVar(&r.yes, "yes", false, "do not ask for confirmation")
	fs.BoolVar(&r.allowLoginsOff, "allow-logins-off", false, "recover from data without users, although another copy has users")
	fs.BoolVar(&r.noStart, "no-start", false, "exit afterwards, so that a service manager can start the node")
	return cmd
}
