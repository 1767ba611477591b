package router

import (
	"fmt"
	"slices"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
)

// FromDelta builds a table from a Delta that contains the Set map.
func FromDelta(d Delta) (*Table, error) { return (&Table{}).Merge(d) }

// Merge returns a table that includes the newer parts of d. Parts that are not newer are ignored;
// if nothing is newer, Merge returns t itself. On an error (InvalidError, ForeignError, GapError or
// ConflictError), no part of d is applied.
func (t *Table) Merge(d Delta) (*Table, error) {
	if d.ClusterID == "" {
		return nil, &InvalidError{Reason: "no cluster id"}
	}
	if t.Known() && (d.ClusterID != t.ClusterID || d.Cluster != t.Cluster) {
		return nil, &ForeignError{Cluster: t.Cluster, ClusterID: t.ClusterID, GotCluster: d.Cluster, GotClusterID: d.ClusterID}
	}
	m, spaces, err := t.mergeMap(d)
	if err != nil {
		return nil, err
	}
	changed := m.Version != t.Map.Version
	parts := make([]*SetRoutes, 0, len(m.Sets))
	for _, name := range m.Sets {
		held := t.Set(name)
		if held == nil {
			held = &SetRoutes{Name: name}
		}
		part := held
		if i := slices.IndexFunc(d.Sets, func(s SetDelta) bool { return s.Name == name }); i >= 0 {
			if part, err = held.merge(&d.Sets[i]); err != nil {
				return nil, err
			}
			if len(d.Spaces) > 0 && d.MapVersion == m.Version {
				part = part.withStores(&d.Sets[i], m.Version > t.Map.Version)
			}
		}
		changed = changed || part != held
		parts = append(parts, part)
	}
	if !changed {
		return t, nil
	}
	return New(d.Cluster, d.ClusterID, spaces, m, parts...)
}

func (t *Table) mergeMap(d Delta) (sets.Map, []terms.Space, error) {
	if len(d.Spaces) == 0 {
		if d.MapVersion > t.Map.Version || !t.Known() {
			return sets.Map{}, nil, &GapError{Held: t.Map.Version, Since: d.MapVersion}
		}
		return t.Map, t.Spaces, nil
	}
	if d.MapVersion == 0 {
		return sets.Map{}, nil, &InvalidError{Reason: "a set map without a version"}
	}
	if d.MapVersion < t.Map.Version {
		return t.Map, t.Spaces, nil
	}
	owned := make(map[string][]sets.Range, len(d.Sets))
	for _, s := range d.Sets {
		if _, twice := owned[s.Name]; twice {
			return sets.Map{}, nil, &InvalidError{Reason: fmt.Sprintf("set %q is listed twice", s.Name)}
		}
		owned[s.Name] = s.Ranges
	}
	m, err := sets.Assemble(d.MapVersion, owned, d.Spaces)
	if err != nil {
		return sets.Map{}, nil, &InvalidError{Reason: err.Error()}
	}
	if d.MapVersion > t.Map.Version {
		return m, d.Spaces, nil
	}
	if !slices.Equal(m.Sets, t.Map.Sets) || !slices.Equal(m.Entries, t.Map.Entries) || !slices.Equal(d.Spaces, t.Spaces) {
		return sets.Map{}, nil, &ConflictError{Reason: fmt.Sprintf("two different set maps of version %d", d.MapVersion)}
	}
	return t.Map, t.Spaces, nil
}

func (r *SetRoutes) merge(d *SetDelta) (*SetRoutes, error) {
	if d.Version <= r.Version {
		return r, nil
	}
	if d.Since > r.Version {
		return nil, &GapError{Set: r.Name, Held: r.Version, Since: d.Since}
	}
	if err := d.validate(); err != nil {
		return nil, err
	}
	if r.Version > 0 && int(d.SectionCount) != len(r.Sections) {
		return nil, &ConflictError{Reason: fmt.Sprintf("set %q with %d sections, which had %d", r.Name, d.SectionCount, len(r.Sections))}
	}
	next := &SetRoutes{Name: r.Name, Version: d.Version, Nodes: d.Nodes, Stores: d.Stores, Restores: d.Restores}
	if r.Version == 0 {
		next.Sections = make([]Section, d.SectionCount)
	} else {
		next.Sections = slices.Clone(r.Sections)
	}
	for _, c := range d.Changes {
		s := &next.Sections[c.Section]
		if c.Epoch < s.Epoch {
			return nil, &ConflictError{Reason: fmt.Sprintf("set %q section %d: epoch %d at version %d, after epoch %d at version %d",
				r.Name, c.Section, c.Epoch, d.Version, s.Epoch, r.Version)}
		}
		// Every reassignment increases the epoch, so an equal owner and epoch mean no change.
		if s.Owner != c.Owner || s.Epoch != c.Epoch {
			*s = Section{Owner: c.Owner, Epoch: c.Epoch, Changed: d.Version}
		}
	}
	return next, nil
}

// withStores fills in a Set's store addresses from the Set map. Once the Set has sent its own routes, which
// include the addresses, only a newer map adds to them. Either list may then be the stale one, so both are kept
// until the Set sends routes again. That is how a client finds a Set whose addresses have all changed.
func (r *SetRoutes) withStores(d *SetDelta, newerMap bool) *SetRoutes {
	switch {
	case len(d.Stores) == 0 || slices.Equal(r.Stores, d.Stores):
		return r
	case r.Version == 0:
		return &SetRoutes{Name: r.Name, Stores: d.Stores}
	case !newerMap || d.Version > 0:
		return r
	}
	next := *r
	others := slices.DeleteFunc(slices.Clone(r.Stores), func(addr string) bool { return slices.Contains(d.Stores, addr) })
	next.Stores = slices.Concat(d.Stores, others[:min(len(others), sets.StoresMax)])
	return &next
}

func (d *SetDelta) validate() error {
	bad := func(format string, args ...any) error {
		return &InvalidError{Reason: fmt.Sprintf("set %q: ", d.Name) + fmt.Sprintf(format, args...)}
	}
	if d.SectionCount == 0 || d.SectionCount > SectionsMax {
		return bad("%d sections, want 1 to %d", d.SectionCount, SectionsMax)
	}
	if d.Since >= d.Version {
		return bad("a delta from version %d to %d", d.Since, d.Version)
	}
	if d.Since == 0 && len(d.Changes) != int(d.SectionCount) {
		return bad("a whole table that lists %d of %d sections", len(d.Changes), d.SectionCount)
	}
	for i, c := range d.Changes {
		if c.Section >= terms.Section(d.SectionCount) || d.Since == 0 && c.Section != terms.Section(i) {
			return bad("section %d out of place", c.Section)
		}
	}
	return nil
}
