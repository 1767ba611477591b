package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/internal/restores"
	"github.com/seqsvr/seqsvr/internal/files"
	"github.com/seqsvr/seqsvr/internal/rebuild"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/node/config"
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// salvageFile is a temporary backup of the node's own data, kept in its data directory during a
// recovery.
const salvageFile = "recovery.seqbackup"

// recovery holds the settings of seqsvr recover, and rebuilds the data directory before the node
// starts.
type recovery struct {
	*config.Combined
	backup       string
	margin       restores.MarginFlag
	yes, noStart bool
}

func recoverCommand() *cobra.Command {
	r := &recovery{Combined: &config.Combined{}}
	cmd := nodeCommand("recover", "Rebuild a Set that has lost its quorum on this node, and run it", `  seqsvr recover --config /etc/seqsvr/seqsvr.yaml
  seqsvr recover --config /etc/seqsvr/seqsvr.yaml --backup chat.seqbackup
  sudo -u seqsvr seqsvr recover --config /etc/seqsvr/seqsvr.yaml --no-start   # then: systemctl start seqsvr`, r, r.Combined)
	cmd.Long = `Rebuild a Set that has lost its quorum on this node, and run it. Stop the node first.

The node becomes the Set's only member, with its own data or that of --backup. If backup_dir
holds a newer backup, that is used instead. Every counter advances by the restore margin, which
is declared as a gap. The old files stay in the data directory, under ` + disk.AsidePrefix + `TIME.
Other nodes join when they start on empty directories; with data from before, they are refused.
The command is safe to repeat.

It accepts the same file, environment variables and flags as seqsvr run.`
	fs := cmd.Flags()
	fs.VisitAll(func(f *pflag.Flag) { f.Hidden = f.Name != "config" && f.Name != "data" })
	fs.StringVar(&r.backup, "backup", "", "recover from this backup instead of the node's data")
	fs.Var(&r.margin, "margin", "amount to add to every counter (default: estimated from the data's age, as for seqctl restore)")
	fs.BoolVar(&r.yes, "yes", false, "do not ask for confirmation")
	fs.BoolVar(&r.noStart, "no-start", false, "exit afterwards, so that a service manager can start the node")
	return cmd
}

// Prepare implements daemon.Preparer.
func (r *recovery) Prepare(cmd *cobra.Command) (start bool, err error) {
	dir, out := r.Store.Data, cmd.ErrOrStderr()
	if err := r.claimDirectory(); err != nil {
		return false, err
	}
	defer func() { _ = os.Remove(filepath.Join(dir, salvageFile)) }()
	chosen, err := r.chooseSource(out)
	if err != nil {
		return false, err
	}
	source := chosen.summary
	if err := r.checkCluster(cmd.Context(), out, source.Meta); err != nil {
		return false, err
	}
	assumed, err := r.chooseMargin(source)
	if err != nil {
		return false, err
	}
	journal, err := restores.ReadJournal(r.journalPaths())
	if err != nil {
		return false, err
	}
	plan := rebuild.Plan{
		Backup: chosen.path, Meta: source.Meta, Supersedes: r.newestBootstrapID(source),
		Self: state.StoreNode{ID: r.Store.Node, RaftAddr: r.Store.RaftAdvertise, RPCAddr: r.Store.RPCAdvertise},
	}
	assumed.Announce(out, "the data of "+source.Made.Format(time.RFC3339))
	for _, e := range journal.MissedBy([]backup.Summary{*source}) {
		fmt.Fprintf(out, "the data may predate the restore of %s: adding its margin of %d\n", time.UnixMilli(e.TimeMS).UTC().Format(time.RFC3339), e.Margin)
		plan.Reopens = append(plan.Reopens, rebuild.Reopen{TimeMS: e.TimeMS, Margin: terms.Seq(e.Margin)})
	}
	fmt.Fprintf(out, "assuming that the other nodes of Set %s are gone, and that no other machine has recovered or restored it since\n", source.Set)
	what := fmt.Sprintf("make %s the only member of Set %s, with %d counters; the skipped numbers are declared as a gap", r.Store.Node, source.Set, source.Keys)
	if err := cli.Confirm(cmd.InOrStdin(), out, r.yes, what); err != nil {
		return false, err
	}

	now, g := time.Now().UnixMilli(), source.Meta.Genesis
	plan.Reopens = append(plan.Reopens, rebuild.Reopen{TimeMS: now, Margin: terms.Seq(assumed.Margin)})
	plan.Event = state.Event{
		TimeMS: now, Kind: "recover", Set: g.Set, About: r.Store.Node,
		Detail: fmt.Sprintf("from the data of %s, with a margin of %d", source.Made.Format(time.RFC3339), assumed.Margin),
	}
	aside, err := disk.Replace(dir, func(empty string) error {
		if err := plan.Build(empty); err != nil {
			return err
		}
		// Record this recovery in the journal before the new data is committed, so that no number
		// is issued without that record.
		journal.Put(restores.Entry{TimeMS: now, Cluster: g.Cluster, TargetID: g.ClusterID, Margin: assumed.Margin, Reopened: true})
		if err := journal.Write(); err != nil {
			fmt.Fprintf(out, "warning: the restore journal was not written, so restoring an earlier backup can repeat numbers and IDs: %v\n", err)
		}
		return nil
	})
	if err != nil {
		return false, fmt.Errorf("the recovery is incomplete: %w: nothing is lost: run it again", err)
	}
	fmt.Fprintf(out, "Set %s is recovered; the old data is in %s\n", source.Set, aside)
	return !r.noStart, nil
}

// claimDirectory checks that the node is stopped, and that the current user owns the data
// directory.
func (r *recovery) claimDirectory() error {
	dir := r.Store.Data
	if err := files.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	info, err := os.Stat(dir)
	if err != nil {
		return err
	}
	if stat, ok := info.Sys().(*syscall.Stat_t); ok && int(stat.Uid) != os.Geteuid() {
		return fmt.Errorf("%s belongs to user %d, who could not read the recovered files: run this command as that user", dir, stat.Uid)
	}
	if err := disk.FinishReplace(dir); err != nil {
		return fmt.Errorf("%w: stop this node before you recover it", err)
	}
	// Remove any temporary backup files that an interrupted recovery left behind.
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), ".backup-") || strings.HasPrefix(e.Name(), "."+salvageFile) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
		}
	}
	return err
}

func (r *recovery) chooseMargin(source *backup.Summary) (restores.Assumption, error) {
	if r.margin != 0 {
		return restores.Assumption{Margin: int64(r.margin)}, nil
	}
	if source.Meta.Closed != "" || source.Made.IsZero() {
		return restores.Assumption{}, errors.New("the age of the data is unknown, because the Set was closed or its log is empty: " +
			"pass a newer --backup, or a --margin above the largest growth of any key")
	}
	age, err := restores.AgeOf(source.Made, time.Now())
	return restores.Estimate(source.PeakRate(), age), err
}

// journalPaths returns the backup paths next to which the log of earlier restores may be stored.
func (r *recovery) journalPaths() (paths []string) {
	if r.backup != "" {
		paths = append(paths, r.backup)
	}
	if dir := r.Store.BackupDir; dir != "" && files.MkdirAll(dir, 0o700) == nil {
		paths = append(paths, filepath.Join(dir, salvageFile))
	}
	return paths
}

// newestBootstrapID returns the latest ID under which this Set was created or recovered, according
// to the backup and the data directory. The recovery must pick a later ID, even if the clock was
// set back.
func (r *recovery) newestBootstrapID(source *backup.Summary) string {
	old := cmp.Or(source.Meta.Genesis.Founding, source.Meta.Genesis.ClusterID)
	if id, _, _ := disk.LoadIdentity(r.Store.Data); status.Supersedes(id.Founding, old) {
		return id.Founding
	}
	return old
}
