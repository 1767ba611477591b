package backups

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/storesvr/recovery"
)

// eachCluster verifies a folder once for each cluster name in it, because a restore takes the backups that have
// the name of its target. It fails if any of those restores would.
func (v *verifying) eachCluster(ctx context.Context, survey *recovery.Survey, q recovery.Request) error {
	q.FirstSetMayRun = true
	names := survey.ClusterNames()
	if len(names) <= 1 {
		return v.folder(ctx, survey, q)
	}
	fmt.Fprintf(v.Err, "the folder has backups of %d clusters, so each is verified: %s\n", len(names), strings.Join(names, ", "))
	var failures []error
	for _, name := range names {
		q.Cluster = name
		if err := v.folder(ctx, survey, q); ctx.Err() != nil {
			return ctx.Err()
		} else if err != nil {
			failures = append(failures, fmt.Errorf("cluster %s cannot be restored: %w", name, err))
		}
	}
	if failures == nil {
		return nil
	}
	return app.OneLine(errors.Join(failures...))
}
