package recovercmd

import (
	"context"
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
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/recovery"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// A recovery keeps these temporary files in the data directory: a backup of the node's own data, and
// the maximum of all copies.
const (
	salvageFile = ".backup-own"
	mergedFile  = ".backup-merged"
)

// Prepare implements daemon.Preparer. It changes nothing before the operator has confirmed the plan.
func (r *Recovery) Prepare(cmd *cobra.Command) (start bool, err error) {
	ctx, out := cmd.Context(), cmd.ErrOrStderr()
	defer r.counters.Close()
	if err := r.counters.Open(); err != nil {
		return false, err
	}
	interrupted := disk.Uncommitted(r.store.Data)
	if err := r.claimDirectory(); err != nil {
		return false, err
	}
	defer func() { _ = r.removeTemporaryFiles() }()
	survey := &recovery.Survey{Exclude: r.exclude, Notes: out}
	defer survey.Close()
	plan, err := r.plan(ctx, survey, interrupted)
	if err != nil {
		return false, err
	}
	plan.Print(out)
	if err := r.checkMembers(ctx, out, plan); err != nil {
		return false, err
	}
	outcome, err := r.merge(ctx, out, plan)
	if err != nil {
		return false, err
	}
	survey.Close() // only to make room
	fmt.Fprintf(out, "assuming that the other nodes of Set %s are gone, and that no other machine has recovered it since\n", r.store.Set)
	what := fmt.Sprintf("make %s the only member of Set %s, with %d counters; the skipped numbers are declared as a gap%s",
		r.store.Node, r.store.Set, outcome.Keys, r.counters.Exception())
	if err := cli.Confirm(cmd.InOrStdin(), out, r.yes, what); err != nil {
		return false, err
	}
	if err := r.carryOut(ctx, out, survey, plan, outcome); err != nil {
		return false, err
	}
	return !r.noStart, nil
}

// merge writes each key's maximum to mergedFile, and checks the files of counters against the copies.
func (r *Recovery) merge(ctx context.Context, out io.Writer, plan *recovery.Plan) (outcome *recovery.Outcome, err error) {
	dir := r.store.Data
	if err := r.counters.Read(ctx, out, plan.Settings(), dir); err != nil {
		return nil, err
	}
	if err := backup.File(filepath.Join(dir, mergedFile), func(w io.Writer) error {
		// A rebuild skips the header line.
		if _, err = fmt.Fprintln(w, "merged copies"); err == nil {
			outcome, err = plan.Merge(ctx, w, r.counters.Tables()...)
		}
		return err
	}); err != nil {
		return nil, err
	}
	_ = os.Remove(filepath.Join(dir, salvageFile)) // only to make room
	fmt.Fprintf(out, "taking each key's maximum; copies read: %d\n", len(plan.Load))
	for _, c := range outcome.Used {
		if !c.AsOf().IsZero() {
			fmt.Fprintf(out, "using counters of %s, as of %s\n", c.Name, c.AsOf().Format(time.RFC3339))
		}
	}
	outcome.Assumed.Announce(out, outcome.Data)
	r.counters.Offer(out, outcome.Meta)
	return outcome, r.counters.Check(out, outcome.Margin(), plan.Earlier())
}

// carryOut replaces the node's data, and settles the unfinished migration chunks of the other Sets.
func (r *Recovery) carryOut(ctx context.Context, out io.Writer, survey *recovery.Survey, plan *recovery.Plan, outcome *recovery.Outcome) error {
	if plan.Ownership != nil {
		if err := r.others.deliver(ctx, plan.Ownership); err != nil {
			return err
		}
	}
	now := time.Now()
	rebuild := recovery.Rebuild{
		Backup: filepath.Join(r.store.Data, mergedFile), Meta: outcome.Meta, Predecessors: r.predecessors(plan),
		Self:    state.StoreNode{ID: r.store.Node, RaftAddr: r.store.RaftAdvertise, RPCAddr: r.store.RPCAdvertise},
		Reopens: append(plan.Missed(), recovery.Reopen{TimeMS: now.UnixMilli(), Margin: outcome.Margin(), Exempt: r.counters.SpaceIDs()}),
		Event: state.Event{
			TimeMS: now.UnixMilli(), Kind: "recover", Set: r.store.Set, About: r.store.Node,
			Detail: fmt.Sprintf("from %s, with a margin of %d%s", outcome.Data, outcome.Margin(), r.counters.Exception()),
		},
	}
	result := recovery.Result{Node: r.store.Node, Made: now, PeakRate: outcome.PeakRate, Margin: outcome.Margin(), Exports: r.counters.Exports()}
	r.counters.Close() // only to make room
	var saved []string
	aside, err := disk.Replace(r.store.Data, func(empty string) (err error) {
		if err := rebuild.Build(empty); err != nil {
			return err
		}
		_ = os.Remove(rebuild.Backup) // only to make room
		// The backup must exist before the new data is committed, so that no number is issued without it.
		result.Dir = empty
		saved, err = survey.Save(ctx, result)
		return err
	})
	if _, unsaved := errors.AsType[*recovery.SaveError](err); unsaved {
		return err
	} else if err != nil {
		return fmt.Errorf("the recovery is incomplete: %w: nothing is lost: run it again", err)
	}
	if r.alloc != nil {
		if err := allocsvr.ForgetRoutes(r.alloc.Data); err != nil {
			fmt.Fprintln(out, "warning:", err)
		}
	}
	for _, name := range saved {
		fmt.Fprintf(out, "a backup of the result is in %s: keep it with the others\n", name)
	}
	fmt.Fprintf(out, "Set %s is recovered; the old data is in %s\n", r.store.Set, aside)
	if plan.Ownership != nil {
		return r.others.abortUnserved(ctx, plan.Ownership)
	}
	return nil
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
