package recovery

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/internal/copies"
	"github.com/seqsvr/seqsvr/cmd/seqctl/app"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// closedForRestore is the reason that --close gives. Such a Set has lost nothing.
const closedForRestore = "a backup is being restored"

// makePlan decides what to load, and verifies it. It runs before any counter is advanced.
func (r *restoring) makePlan(ctx context.Context, survey *copies.Survey, table *client.Table) (err error) {
	q := copies.Request{Cluster: table.Cluster, Margin: terms.Seq(r.margin), Exclude: r.exclude}
	if !r.replacement {
		q.ClusterID = table.ClusterID
	}
	for i := range r.sets {
		s := &r.sets[i]
		q.Sets = append(q.Sets, copies.TargetSet{
			Name: s.Name, Ranges: copies.RangesOf(table.Map.Owned(s.Name), table.Spaces),
			Closed: r.close || s.Closed != "", Lost: s.Closed != "" && s.Closed != closedForRestore,
		})
	}
	survey.WarnOfUnmatched(table.Map.Sets...)
	if r.plan, err = copies.Prepare(ctx, survey, q, os.TempDir()); err != nil {
		return err
	}
	r.plan.Print(r.Err)
	r.spared = map[string]bool{}
	for i, s := range q.Sets {
		if !s.Closed && r.plan.Base.ID() == r.clusterID && r.needsNothing(ctx, &r.sets[i], s.Ranges) {
			r.spared[s.Name] = true
			fmt.Fprintf(r.Err, "Set %s is open and ahead of these backups, so it stays as it is\n", s.Name)
		}
	}
	for _, c := range r.plan.Load {
		feeds := func(s copies.TargetSet) bool { return !r.spared[s.Name] && s.Ranges.Overlaps(c.Ranges()) }
		if c.Origin != copies.Nearby || len(r.spared) == 0 || slices.ContainsFunc(q.Sets, feeds) {
			r.add(c)
		}
	}
	return nil
}

// needsNothing reports whether only backups that the operator has not named hold keys of an open Set, and
// the Set is ahead of them. The restore of one Set then causes no gaps in the others.
func (r *restoring) needsNothing(ctx context.Context, s *answers.Set, owned copies.Ranges) bool {
	concerning := slices.DeleteFunc(slices.Clone(r.plan.Load), func(c *copies.Copy) bool { return !owned.Overlaps(c.Ranges()) })
	if len(concerning) == 0 || slices.ContainsFunc(concerning, func(c *copies.Copy) bool { return c.Origin != copies.Nearby }) {
		return false
	}
	behind, err := r.isBehind(ctx, s, concerning)
	if err != nil {
		fmt.Fprintf(r.Err, "warning: Set %s is advanced too, because it could not be compared with the backups: %v\n", s.Name, app.OneLine(err))
	}
	return err == nil && !behind
}

func (r *restoring) isBehind(ctx context.Context, s *answers.Set, backups []*copies.Copy) (bool, error) {
	f, err := os.CreateTemp("", "seqctl-restore-")
	if err != nil {
		return false, err
	}
	defer func() { _ = os.Remove(f.Name()) }()
	if err := errors.Join(fetchBackup(ctx, r.App, s, &seqpb.BackupRequest{Transient: true}, f), f.Close()); err != nil {
		return false, err
	}
	live, err := copies.ReadNamed(ctx, f.Name(), r.Err)
	if err != nil {
		return false, err
	}
	for _, c := range backups {
		if ahead, err := r.plan.IsAhead(ctx, c, live); ahead || err != nil {
			return ahead, err
		}
	}
	return false, nil
}
