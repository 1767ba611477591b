package backups

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/internal/fromtable"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/numbers"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/recovery"
)

// This file has what a restore does for the spaces of --counters.

// checkSetsTakeTables refuses unless every closed Set is empty. A Set with data of its own has reserved ranges,
// which a restore cannot take back.
func (r *restoring) checkSetsTakeTables() error {
	if len(r.counters.Spaces()) == 0 {
		return nil
	}
	const rebuild = "use seqsvr recover, or start its nodes on empty directories with found_closed"
	if r.close {
		return errors.New("--counters cannot be combined with --close: nothing was changed: " +
			"for a Set that has lost data, " + rebuild)
	}
	for i := range r.sets {
		switch s := &r.sets[i]; {
		case s.Closed == "":
		case !status.AwaitsRestore(s.Closed):
			return fmt.Errorf("--counters needs an empty Set, but set %s has data: nothing was changed: %s", s.Name, rebuild)
		}
	}
	if !r.reopens() {
		return errors.New("--counters needs a Set that waits for a restore, but all Sets are open: nothing was changed: " +
			"if this restore has finished already, nothing is left to do; to advance counters from a file, use seqctl import")
	}
	return nil
}

// compareTables reads the files, and compares them with the backups. It changes nothing.
func (r *restoring) compareTables(ctx context.Context, routes *client.Table) error {
	// The rows are compared in the order of the backups, so a space that they define keeps their definition.
	settings := r.settings().Clone()
	settings.Published.Spaces = slices.Clone(r.plan.Spaces)
	for i, space := range r.plan.Spaces {
		if !r.counters.Has(space.Name) {
			continue
		}
		space.Dropped = r.plan.Drops(space.Name)
		if err := fromtable.CheckSpace(space, &settings); err != nil {
			return fmt.Errorf("--counters %s: %w: nothing was changed", space.Name, err)
		}
		saved := r.settings().Spaces()
		if at := slices.IndexFunc(saved, func(s terms.Space) bool { return s.Name == space.Name }); at >= 0 {
			settings.Published.Spaces[i] = saved[at]
			settings.Published.Spaces[i].MaxUID = space.MaxUID
		}
	}
	if err := r.counters.Read(ctx, r.Err, &settings, ""); err != nil {
		return err
	}
	for _, t := range r.counters.Tables() {
		if err := t.Compare(ctx, r.files, r.isRestored(routes, t), nil); err != nil {
			return fmt.Errorf("compare space %s with the backups: %w: nothing was changed", t.Space.Name, err)
		}
		if r.Counters == nil {
			r.Counters = map[string]recovery.Tally{}
		}
		r.Counters[t.Space.Name] = t.Tally
		r.tableRows += t.Tally.New + t.Tally.Ahead
	}
	served := r.journal.Served(settings.Genesis.Cluster, r.clusterID, r.changed, r.closedBootstrapIDs())
	return r.counters.Check(r.Err, terms.Seq(r.assumed.Margin), terms.Seq(r.carried), served)
}

// isRestored returns a function that reports whether the restore changes a key of a table.
func (r *restoring) isRestored(routes *client.Table, t *recovery.Table) func(terms.Key) bool {
	if _, exists := routes.Space(t.Space.Name); !exists || slices.Contains(r.Spaces, t.Space.Name) {
		return func(terms.Key) bool { return true } // The restore adds the space.
	}
	return func(key terms.Key) bool {
		own, err := recovery.Locate(routes.Spaces, backup.Counter{Space: t.Space, Key: key})
		if err != nil {
			return true // Advancing the key reports the error.
		}
		route, _ := routes.Lookup(own)
		return !r.spared[route.Set]
	}
}

// advanceFromTables follows the backups, so that the keys keep the gaps that those record.
func (r *restoring) advanceFromTables(ctx context.Context, to *numbers.Advancer) error {
	routes := to.Cl.Routes()
	for _, t := range r.counters.Tables() {
		space, known := routes.Space(t.Space.Name)
		if !known {
			return fmt.Errorf("the cluster has no space %s yet", t.Space.Name)
		}
		r.exempt = append(r.exempt, uint32(space.ID))
		if err := t.Compare(ctx, r.files, r.isRestored(routes, t), func(key terms.Key, last terms.Seq) error {
			target, _, err := locate(routes, backup.Counter{Space: t.Space, Key: key})
			if err != nil {
				return fmt.Errorf("key %v of space %s: %w", key, t.Space.Name, err)
			}
			target.To, target.Issued, target.Force = int64(last), true, true
			return to.Add(ctx, target)
		}); err != nil {
			return err
		}
	}
	return nil
}
