package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/seqsvr/seqsvr/allocsvr"
	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/internal/daemon"
	"github.com/seqsvr/seqsvr/cmd/internal/fromtable"
	"github.com/seqsvr/seqsvr/internal/files"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/node/config"
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/recovery"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/growth"
)

// A recovering keeps these temporary files in the data directory: a backup of the node's own data, and
// the maximum of all copies.
const (
	salvageFile = ".backup-own"
	mergedFile  = ".backup-merged"
)

// recovering holds the settings of seqsvr recover, and rebuilds the data directory before the node
// starts.
type recovering struct {
	*config.Combined
	backups                      []string
	exclude                      recovery.Exclusions
	margin                       recovery.MarginFlag
	counters                     fromtable.Files
	yes, noStart, allowLoginsOff bool
	others                       survivors
}

func recoverCommand() *cobra.Command {
	r := &recovering{Combined: &config.Combined{}}
	cmd := nodeCommand("recover", "Rebuild a Set that has lost its quorum on this node, and run it", `  seqsvr recover --config /etc/seqsvr/seqsvr.yaml
  seqsvr recover --config /etc/seqsvr/seqsvr.yaml --backup chat.seqbackup
  seqsvr recover --config /etc/seqsvr/seqsvr.yaml --backup s3://backups/chat
  seqsvr recover --config /etc/seqsvr/seqsvr.yaml --backup /backups --counters chat=last.csv
  sudo -u seqsvr seqsvr recover --config /etc/seqsvr/seqsvr.yaml --no-start   # then: systemctl start seqsvr`, r, r.Combined)
	cmd.Long = `Rebuild a Set that has lost its quorum on this node, and run it. Stop the node first.

The node becomes the Set's only member. Each counter takes its maximum over all copies that the
command can see: the data directory, backup_dir, backup_url, and each --backup with its neighbors.
The command refuses while a copy that may be newer is unreadable, or another member that has
data is running. --exclude overrides that. Every counter then advances by the restore margin, which
is declared as a gap. The old files stay in the data directory, under ` + disk.AsidePrefix + `TIME.
Other nodes join when they start on empty directories; with data from before, they are refused.
The command is safe to repeat.

` + fromtable.Help + `

It accepts the same file, environment variables and flags as seqsvr run.`
	fs := cmd.Flags()
	fs.VisitAll(func(f *pflag.Flag) { f.Hidden = f.Name != "config" && f.Name != "data" })
	fs.StringArrayVar(&r.backups, "backup", nil, "a backup `FILE`, a folder of them, or the s3:// URL of either, to recover from besides the node's own copies; can be repeated")
	fs.StringArrayVar((*[]string)(&r.exclude), "exclude", nil, "leave out the file, directory, bucket or running member of this `NAME`; can be repeated")
	fs.Var(&r.margin, "margin", "amount to add to every counter (default: estimated from the data's age, as for seqctl restore)")
	r.counters.Declare(fs)
	fs.BoolVar(&r.yes, "yes", false, "do not ask for confirmation")
	fs.BoolVar(&r.allowLoginsOff, "allow-logins-off", false, "recover from data without users, although another copy has users")
	fs.BoolVar(&r.noStart, "no-start", false, "exit afterwards, so that a service manager can start the node")
	return cmd
}

var _ daemon.Preparer = (*recovering)(nil)

// Prepare implements daemon.Preparer.
func (r *recovering) Prepare(cmd *cobra.Command) (start bool, err error) {
	ctx, dir, out := cmd.Context(), r.Store.Data, cmd.ErrOrStderr()
	defer r.counters.Close()
	if err := r.counters.Open(); err != nil {
		return false, err
	}
	var unopened []string
	if disk.ReplaceIsUnfinished(dir) {
		unopened = []string{r.Store.Node}
	}
	if err := r.claimDirectory(); err != nil {
		return false, err
	}
	defer func() { _ = r.removeTemporaryFiles() }()
	survey := &recovery.Survey{Exclude: r.exclude, Notes: out}
	defer survey.Close()
	chosen, err := r.plan(ctx, survey)
	if err != nil {
		return false, err
	}
	chosen.Print(out)
	all := chosen.ForMerge()
	if err := r.checkCluster(ctx, out, chosen); err != nil {
		return false, err
	}
	if backups := r.Store.BackupDir; backups != "" && !r.exclude.Has(backups) {
		_ = files.MkdirAll(backups, 0o700) // Writing the journal reports a failure.
	}
	journal, err := recovery.ReadJournal(survey.Journals)
	if err != nil {
		return false, err
	}
	earlier, err := carryEarlier(out, &journal, all)
	if err != nil {
		return false, err
	}
	if margin := chosen.CarrySurvivorMargins(); margin > 0 {
		fmt.Fprintf(out, "a migration may have brought keys from a restored Set: adding its margin of %d\n", margin)
	}
	exempt, err := r.readTables(ctx, out, chosen.Settings())
	if err != nil {
		return false, err
	}
	merged, err := r.merge(ctx, out, chosen.Settings(), all)
	if err != nil {
		return false, err
	}
	_ = os.Remove(filepath.Join(dir, salvageFile)) // only to make room
	survey.Close()
	since, peak := dataAge(all, chosen.Sources, merged)
	assumed, err := r.chooseMargin(since, peak)
	if err != nil {
		return false, err
	}
	data, g := "the data of "+cmp.Or(since, all[0].AsOf()).Format(time.RFC3339), merged.Meta.Genesis
	assumed.Announce(out, data)
	r.counters.Offer(out, merged.Meta)
	if err := r.counters.Check(out, terms.Seq(assumed.Margin), 0, journal.Served(g.Cluster, g.ClusterID, []string{g.Set}, unopened)); err != nil {
		return false, err
	}
	exception, exports := r.counters.Exception(), r.counters.Exports()
	r.counters.Close() // only to make room
	fmt.Fprintf(out, "assuming that the other nodes of Set %s are gone, and that no other machine has recovered or restored it since\n", g.Set)
	what := fmt.Sprintf("make %s the only member of Set %s, with %d counters; the skipped numbers are declared as a gap%s",
		r.Store.Node, g.Set, merged.Keys, exception)
	if c := chosen.LosesLogins(); c != nil && !r.allowLoginsOff {
		return false, fmt.Errorf("logins will be off, so that anybody who reaches a node is served: %s has no users, although %s has: "+
			"nothing was changed: name a backup with users, or pass --allow-logins-off", all[0].Name, c.Name)
	}
	if err := cli.Confirm(cmd.InOrStdin(), out, r.yes, what); err != nil {
		return false, err
	}
	if err := journal.CheckWritable(); err != nil {
		return false, err
	}
	if chosen.Ownership != nil {
		if err := r.others.deliver(ctx, chosen.Ownership); err != nil {
			return false, err
		}
	}

	now := time.Now().UnixMilli()
	plan := recovery.Rebuild{
		Backup: filepath.Join(dir, mergedFile), Meta: merged.Meta, Supersedes: r.newestBootstrapID(all),
		Self:    state.StoreNode{ID: r.Store.Node, RaftAddr: r.Store.RaftAdvertise, RPCAddr: r.Store.RPCAdvertise},
		Reopens: append(earlier, recovery.Reopen{TimeMS: now, Margin: terms.Seq(assumed.Margin), Exempt: exempt}),
		Event: state.Event{
			TimeMS: now, Kind: "recover", Set: g.Set, About: r.Store.Node,
			Detail: fmt.Sprintf("from %s, with a margin of %d%s", data, assumed.Margin, exception),
		},
	}
	entry := recovery.JournalEntry{
		TimeMS: now, Cluster: g.Cluster, TargetID: g.ClusterID, Margin: assumed.Margin, Reopened: true,
		Sets: []string{g.Set}, Exports: exports, Pending: []string{r.Store.Node},
	}
	aside, err := disk.Replace(dir, func(empty string) error {
		if err := plan.Build(empty); err != nil {
			return err
		}
		// Record this recovery in the journal before the new data is committed, so that no number
		// is issued without that record.
		journal.Put(entry)
		return journal.Write()
	})
	if err == nil {
		entry.Pending = nil
		journal.Put(entry)
		err = journal.Write()
	}
	if err != nil {
		return false, fmt.Errorf("the recovery is incomplete: %w: nothing is lost: run it again", err)
	}
	if err := allocsvr.ForgetRoutes(r.Alloc.Data); err != nil {
		fmt.Fprintln(out, "warning:", err)
	}
	fmt.Fprintf(out, "Set %s is recovered; the old data is in %s\n", g.Set, aside)
	if chosen.Ownership != nil {
		if err := r.others.abortUnserved(ctx, chosen.Ownership); err != nil {
			return false, err
		}
	}
	return !r.noStart, nil
}

// claimDirectory checks that the node is stopped, and that the current user owns the data
// directory.
func (r *recovering) claimDirectory() error {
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
	return r.removeTemporaryFiles()
}

// removeTemporaryFiles also removes those that an interrupted recovery left behind.
func (r *recovering) removeTemporaryFiles() error {
	dir := r.Store.Data
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		// A file that is still being written has another leading dot.
		if strings.HasPrefix(e.Name(), ".backup-") || strings.HasPrefix(e.Name(), "..backup-") {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
		}
	}
	return err
}

func (r *recovering) chooseMargin(since time.Time, peak uint64) (recovery.RateAssumption, error) {
	age, err := recovery.AgeOf(since, time.Now())
	if since.IsZero() {
		age = 0
		err = fmt.Errorf("the age of the data is unknown, because the Set was closed or its log is empty: "+
			"pass a newer --backup, or a --margin of at least %d that covers the growth of every key", growth.BaseMargin)
	}
	if err != nil && r.margin == 0 {
		return recovery.RateAssumption{}, err
	}
	return recovery.MarginEstimate(peak, age).Override(r.margin), nil
}

// carryEarlier gives each copy the margins of the restores that it does not include. It returns the
// restores that the first copy has missed. Their margins are left out, because the merge adds them.
func carryEarlier(out io.Writer, journal *recovery.Journal, all []*recovery.Copy) (missed []recovery.Reopen, err error) {
	for i, c := range all {
		summary := c.Summary
		summary.Made = c.AsOf()
		for _, e := range journal.MissedBy([]backup.Summary{summary}) {
			if terms.Seq(e.Margin) >= terms.MaxSeq-c.Missed { // The recovery adds a margin of its own.
				return nil, fmt.Errorf("the margins in the restore journal exceed the largest number: nothing was changed: %s",
					journal.RepairAdvice())
			}
			c.Missed += terms.Seq(e.Margin)
			if i == 0 {
				fmt.Fprintf(out, "the data may predate the restore of %s: adding its margin of %d\n", time.UnixMilli(e.TimeMS).UTC().Format(time.RFC3339), e.Margin)
				missed = append(missed, recovery.Reopen{TimeMS: e.TimeMS})
			}
		}
	}
	return missed, nil
}

// newestBootstrapID returns the latest ID under which this Set was created or recovered, according
// to the copies and the data directory. The recovery must pick a later ID, even if the clock was
// set back.
func (r *recovering) newestBootstrapID(all []*recovery.Copy) string {
	newest := all[0].Progress().BootstrapID
	for _, c := range all {
		if id := c.Progress().BootstrapID; status.Supersedes(id, newest) {
			newest = id
		}
	}
	if id, _, _ := disk.LoadIdentity(r.Store.Data); status.Supersedes(id.BootstrapID, newest) {
		return id.BootstrapID
	}
	return newest
}
