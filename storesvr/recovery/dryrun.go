package recovery

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/storesvr/state"
)

// ClusterNames returns the names of the clusters that have backups in the survey, in alphabetical order.
func (s *Survey) ClusterNames() (names []string) {
	for _, c := range s.Copies {
		if c.Meta != nil && c.HasServed() {
			names = append(names, c.Meta.Genesis.Cluster)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// DryRun goes through the recovery of the cluster q.Cluster after the loss of all its stores, and writes nothing. It
// recovers the first Set without the others, and then each further Set from the directory that results. If the survey
// has a named file, it recovers only that file's Set. It calls done for each Set that a recovery would accept.
func (s *Survey) DryRun(ctx context.Context, q Request, scratch string, done func(*Plan, *Outcome)) error {
	named := first(s.Copies, func(c *Copy) bool { return c.Origin == Named })
	known := filter(s.Copies, func(c *Copy) bool {
		return c.Meta != nil && c.Meta.Genesis.Cluster == q.Cluster && (named == nil || c.ID() == named.ID())
	})
	if len(known) == 0 {
		_, err := Prepare(ctx, s, q, scratch) // It says why there is nothing to recover.
		return err
	}
	latest := slices.MaxFunc(known, func(a, b *Copy) int { return cmp.Compare(a.Meta.Published.Map.Version, b.Meta.Published.Map.Version) })
	home := cmp.Or(latest.Meta.Published.Home, latest.Set)
	isOffered := func(set string) bool {
		return slices.ContainsFunc(s.Copies, func(c *Copy) bool {
			return c.Set == set && c.Origin != Nearby && (c.Meta == nil || slices.Contains(known, c))
		})
	}
	q.Recover, q.Sections = home, latest.Meta.Genesis.Sections
	hasFirst := isOffered(home) || named == nil && q.LacksBackup()

	var directory *state.Meta
	if hasFirst {
		alone := q
		alone.Exclude = slices.Clone(q.Exclude)
		for _, c := range known {
			alone.Exclude = append(alone.Exclude, slices.DeleteFunc(slices.Clone(c.Sets), func(set string) bool { return set == home })...)
		}
		var err error
		if directory, err = s.dryRunSet(ctx, alone, nil, scratch, done); err != nil {
			return err
		}
	} else {
		directory = EmptyCopy(latest.Meta, home, q.Sections).Meta
		if named == nil {
			fmt.Fprintf(s.Notes, "warning: the first Set of %s is assumed to run: verify its backups and those of any other Sets too\n", latest.Whose())
		}
	}
	for _, q.Recover = range directory.Published.Map.Sets {
		// A Set without keys needs no recovery, because it can start empty.
		needed := hasFirst && named == nil && len(directory.Published.Map.Owned(q.Recover)) > 0
		if q.Recover != home && (needed || isOffered(q.Recover)) {
			if _, err := s.dryRunSet(ctx, q, []*state.Meta{directory}, scratch, done); err != nil {
				return err
			}
		}
	}
	return nil
}

// dryRunSet returns the metadata of the recovered Set.
func (s *Survey) dryRunSet(ctx context.Context, q Request, running []*state.Meta, scratch string, done func(*Plan, *Outcome)) (*state.Meta, error) {
	q.Survivors = func(*Copy, []*Copy) []*state.Meta { return running }
	p, err := Prepare(ctx, s, q, scratch)
	if err != nil {
		return nil, err
	}
	o, err := p.Merge(ctx, io.Discard)
	if err != nil {
		return nil, err
	}
	st := state.New(state.NewMapKeys())
	st.Meta, st.Applied = o.Meta.Clone(), p.Base.Applied
	rebuild := Rebuild{Self: state.StoreNode{ID: "verify"}, Reopens: append(p.Missed(), Reopen{TimeMS: time.Now().UnixMilli(), Margin: o.Margin()})}
	if err := rebuild.advance(st); err != nil {
		return nil, err
	}
	done(p, o)
	return &st.Meta, nil
}
