package recovercmd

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

	"github.com/seqsvr/seqsvr/allocsvr"
	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/internal/files"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/recovery"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/growth"
)

// A recovery keeps these temporary files in the data directory: a backup of the node's own data, and
// the maximum of all copies.
const (
	salvageFile = ".backup-own"
	mergedFile  = ".backup-merged"
)

// Prepare implements daemon.Preparer.
func (r *Recovery) Prepare(cmd *cobra.Command) (start bool, err error) {
	ctx, dir, out := cmd.Context(), r.store.Data, cmd.ErrOrStderr()
	defer r.counters.Close()
	if err := r.counters.Open(); err != nil {
		return false, err
	}
	var unopened []string
	if disk.ReplaceIsUnfinished(dir) {
		unopened = []string{r.store.Node}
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
	if err := r.checkMembers(ctx, out, chosen); err != nil {
		return false, err
	}
	if backups := r.store.BackupDir; backups != "" && !r.exclude.Has(backups) {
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
	if err := r.counters.Read(ctx, out, chosen.Settings(), dir); err != nil {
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
	data, g := "the bootstrap", merged.Meta.Genesis
	if asOf := cmp.Or(since, all[0].AsOf()); !asOf.IsZero() {
		data = "the data of " + asOf.Format(time.RFC3339)
	}
	assumed.Announce(out, data)
	r.counters.Offer(out, merged.Meta)
	if err := r.counters.Check(out, terms.Seq(assumed.Margin), journal.Served(g.Cluster, g.ClusterID, []string{g.Set}, unopened)); err != nil {
		return false, err
	}
	exception, exports, exempt := r.counters.Exception(), r.counters.Exports(), r.counters.SpaceIDs()
	r.counters.Close() // only to make room
	fmt.Fprintf(out, "assuming that the other nodes of Set %s are gone, and that no other machine has recovered it since\n", g.Set)
	what := fmt.Sprintf("make %s the only member of Set %s, with %d counters; the skipped numbers are declared as a gap%s",
		r.store.Node, g.Set, merged.Keys, exception)
	if c := chosen.LosesLogins(); c != nil && !r.allowLoginsOff {
		return false, fmt.Errorf("logins will be off, so that anybody who reaches a node is served: %s has no users, although %s has: "+
			"nothing was changed: name a backup with users, or pass --allow-logins-off", all[0].Name, c.Name)
	}
	if r.others.wantLogin.Load() && len(chosen.Settings().Users.List) == 0 && !r.allowLoginsOff {
		return false, fmt.Errorf("logins will be off, so that anybody who reaches a node is served: %s has no users, although another Set "+
			"wants a login: nothing was changed: add a later backup of any Set to its folder, or pass --allow-logins-off", all[0].Name)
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
		Backup: filepath.Join(dir, mergedFile), Meta: merged.Meta, Predecessors: r.predecessors(chosen),
		Self:    state.StoreNode{ID: r.store.Node, RaftAddr: r.store.RaftAdvertise, RPCAddr: r.store.RPCAdvertise},
		Reopens: append(earlier, recovery.Reopen{TimeMS: now, Margin: terms.Seq(assumed.Margin), Exempt: exempt}),
		Event: state.Event{
			TimeMS: now, Kind: "recover", Set: g.Set, About: r.store.Node,
			Detail: fmt.Sprintf("from %s, with a margin of %d%s", data, assumed.Margin, exception),
		},
	}
	entry := recovery.JournalEntry{
		TimeMS: now, Cluster: g.Cluster, TargetID: g.ClusterID, Margin: assumed.Margin, Reopened: true,
		Sets: []string{g.Set}, Exports: exports, Pending: []string{r.store.Node},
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
	if r.alloc != nil {
		if err := allocsvr.ForgetRoutes(r.alloc.Data); err != nil {
			fmt.Fprintln(out, "warning:", err)
		}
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
func (r *Recovery) claimDirectory() error {
	dir := r.store.Data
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
func (r *Recovery) removeTemporaryFiles() error {
	dir := r.store.Data
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		// A file that is still being written has another leading dot.
		if strings.HasPrefix(e.Name(), ".backup-") || strings.HasPrefix(e.Name(), "..backup-") {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
		}
	}
	return err
}

func (r *Recovery) chooseMargin(since time.Time, peak uint64) (recovery.RateAssumption, error) {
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
