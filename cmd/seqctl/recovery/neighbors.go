package recovery

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/seqsvr/seqsvr/cmd/internal/copies"
	"github.com/seqsvr/seqsvr/internal/growth"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// addNeighbors adds the backups that lie next to the given ones, if a counter would otherwise end
// below them.
func (r *restoring) addNeighbors(ctx context.Context) error {
	var lists []*copies.List
	for _, c := range r.files {
		g := &c.Meta.Genesis
		i := slices.IndexFunc(lists, func(l *copies.List) bool { return l.Cluster == g.Cluster && l.Set == g.Set })
		if i < 0 {
			i, lists = len(lists), append(lists, &copies.List{Cluster: g.Cluster, Set: g.Set, Exclude: r.exclude, Notes: r.Err})
		}
		if err := lists[i].Add(c); err != nil {
			return err
		}
	}
	for _, list := range lists {
		if err := r.addNeighborsOfSet(ctx, list); err != nil {
			return err
		}
	}
	return nil
}

func (r *restoring) addNeighborsOfSet(ctx context.Context, list *copies.List) error {
	given := slices.Clone(list.Copies)
	for _, c := range given {
		list.SearchBeside(ctx, c)
	}
	if err := list.Refusal(); err != nil {
		return err
	}
	// An open cluster is ahead of its own backups.
	all := slices.DeleteFunc(list.Copies, func(c *copies.Copy) bool {
		return !slices.Contains(given, c) && c.Meta.Genesis.ClusterID == r.clusterID && !r.reopens()
	})
	if len(all) == len(given) {
		return nil
	}
	copies.BySettings(all, given[0])
	merged, err := copies.Merge(ctx, io.Discard, all)
	if err != nil {
		return err
	}
	leastMargin := terms.Seq(growth.BaseMargin)
	if r.margin != 0 {
		leastMargin = terms.Seq(r.margin)
	}
	for i, c := range all {
		share := merged.Shares[i]
		if !slices.Contains(given, c) && (share.Leads || share.Excess > leastMargin || share.ForeignSpace != "") {
			fmt.Fprintf(r.Err, "also restoring %s, which may be ahead; %s leaves it out\n", c.Name, copies.Flag(c.Name))
			r.add(c)
		}
	}
	return nil
}
