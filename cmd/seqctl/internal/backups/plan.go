package backups

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/operations"
	"github.com/seqsvr/seqsvr/internal/brief"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/recovery"
)

// makePlan decides what to load, and verifies it. It runs before any counter is advanced.
func (r *restoring) makePlan(ctx context.Context, survey *recovery.Survey, table *client.Table) (err error) {
	q := recovery.Request{
		Cluster: table.Cluster, ClusterID: table.ClusterID, Spaces: table.Spaces, Margin: terms.Seq(r.margin), Exclude: r.exclude,
		PeakRate: peakRate(r.sets), Clock: latestClock(r.sets),
	}
	for i := range r.sets {
		name := r.sets[i].Name
		q.Sets = append(q.Sets, recovery.TargetSet{Name: name, Ranges: recovery.RangesOf(table.Map.Owned(name), table.Spaces)})
	}
	r.describeUse(ctx, &q, table)
	survey.WarnOfUnmatched(table.Map.Sets...)
	if r.plan, err = recovery.Prepare(ctx, survey, q, os.TempDir()); err != nil {
		return err
	}
	r.plan.Print(r.Err)
	r.spared = map[string]bool{}
	var spared []string
	for i, s := range q.Sets {
		if r.spared[s.Name], err = r.spares(ctx, &r.sets[i], s); err != nil {
			return fmt.Errorf("set %s could not be compared with the backups: %w: nothing was changed: repeat the command when that Set can be backed up", s.Name, app.OneLine(err))
		}
		if r.spared[s.Name] {
			spared = append(spared, s.Name)
		}
	}
	if len(spared) > brief.Few {
		fmt.Fprintf(r.Err, "%d Sets are open and ahead of these backups, so they stay as they are: %s\n", len(spared), brief.Names(spared))
	} else {
		for _, name := range spared {
			fmt.Fprintf(r.Err, "Set %s is open and ahead of these backups, so it stays as it is\n", name)
		}
	}
	r.listChanges(q.Sets)
	// The age of a backup that concerns only spared Sets must not enlarge the margin.
	sparesSome := len(spared) > 0
	for _, c := range r.plan.Load {
		feeds := func(s recovery.TargetSet) bool { return !r.spared[s.Name] && s.Ranges.Overlaps(c.Ranges()) }
		fills := func(s terms.Space) bool { return len(c.Ranges()[s.Name]) > 0 }
		fillsAddedSpace := slices.ContainsFunc(r.plan.Spaces[len(table.Spaces):], fills)
		if !sparesSome || c.Origin == recovery.Named || fillsAddedSpace || slices.ContainsFunc(q.Sets, feeds) {
			r.add(c)
		}
	}
	if len(r.files) == 0 { // Every Set is spared.
		r.add(r.plan.Base)
	}
	return nil
}

// listChanges records and names every Set that the restore changes, however many there are.
func (r *restoring) listChanges(targets []recovery.TargetSet) {
	for _, s := range targets {
		loads := func(c *recovery.Copy) bool { return s.Ranges.Overlaps(c.Ranges()) }
		if !r.spared[s.Name] && slices.ContainsFunc(r.plan.Load, loads) {
			r.changed = append(r.changed, s.Name)
		}
	}
	slices.Sort(r.changed)
	if len(r.changed) > 0 {
		fmt.Fprintf(r.Err, "Sets whose keys in these backups jump by the margin: %s\n", strings.Join(r.changed, ", "))
	}
}

// spares asks the plan whether a Set stays as it is. The restore of one Set then causes no gaps in the others.
func (r *restoring) spares(ctx context.Context, s *answers.Set, target recovery.TargetSet) (bool, error) {
	var path string
	defer func() { _ = os.Remove(path) }()
	return r.plan.Spares(ctx, target, func() (*recovery.Copy, error) {
		f, err := os.CreateTemp("", "seqctl-restore-")
		if err != nil {
			return nil, fmt.Errorf("%w: set TMPDIR to a writable directory", err)
		}
		path = f.Name()
		if err := errors.Join(operations.FetchBackup(ctx, r.App, s, &seqpb.BackupRequest{Transient: true}, f), f.Close()); err != nil {
			return nil, err
		}
		return recovery.ReadNamed(ctx, path, r.Err)
	})
}
