package router

import (
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
)

// Delta is a route update. It holds either a whole table or the changes to a table.
type Delta struct {
	Cluster    string
	ClusterID  string
	MapVersion uint64
	// Spaces is set only in an update that carries the Set map (the assignment of key ranges to
	// Sets). Such an update has an entry for every Set.
	Spaces []terms.Space
	Sets   []SetDelta
}

// SetDelta is the part of a Delta that describes one Set.
type SetDelta struct {
	Name string
	// Ranges lists the ranges that the Set owns. It is present only if the Delta contains the Set
	// map.
	Ranges []sets.Range
	// Version is the version of the Set's routes. If it is 0, the update has no routes for this
	// Set, and only Name, Ranges and Stores are filled in.
	Version uint64
	// Since is the base version of the update. Changes lists the sections that changed after that
	// version, or all sections in order if Since is 0.
	Since uint64
	// SectionCount is the Set's total number of sections, including unchanged ones.
	SectionCount uint32
	Changes      []Change
	// Nodes, Stores and Restores replace the previous values; they are not incremental.
	Nodes    []Node
	Stores   []string
	Restores Restores
}

// Change holds the new owner and epoch of a section that has changed.
type Change struct {
	Section terms.Section
	Owner   terms.SessionID
	Epoch   terms.Epoch
}

// Whole returns the entire route table in the form of an update.
func (t *Table) Whole() Delta {
	d, _ := t.since(0, func(*SetRoutes) (uint64, bool) { return 0, true })
	return d
}

// Since returns the changes that the holder of another table lacks. It returns false if there are none.
func (t *Table) Since(held *Table) (Delta, bool) {
	return t.since(held.Map.Version, func(s *SetRoutes) (uint64, bool) { return held.VersionOf(s.Name), true })
}

// SinceOf is like Since, but includes the route changes of only the named Set.
func (t *Table) SinceOf(set string, mapVersion, setVersion uint64) (Delta, bool) {
	return t.since(mapVersion, func(s *SetRoutes) (uint64, bool) { return setVersion, s.Name == set })
}

func (t *Table) since(mapVersion uint64, known func(*SetRoutes) (version uint64, wanted bool)) (Delta, bool) {
	d := Delta{Cluster: t.Cluster, ClusterID: t.ClusterID, MapVersion: t.Map.Version}
	withMap := mapVersion < t.Map.Version
	if withMap {
		d.Spaces = t.Spaces
	}
	for _, s := range t.Sets {
		version, wanted := known(s)
		part := SetDelta{Name: s.Name}
		news := wanted && version < s.Version
		if news {
			part = s.since(version)
		}
		if withMap {
			part.Ranges = t.Map.Owned(s.Name)
			part.Stores = s.Stores
		}
		if withMap || news {
			d.Sets = append(d.Sets, part)
		}
	}
	return d, withMap || len(d.Sets) > 0
}

func (r *SetRoutes) since(version uint64) SetDelta {
	d := SetDelta{
		Name: r.Name, Version: r.Version, SectionCount: uint32(len(r.Sections)),
		Since: version, Nodes: r.Nodes, Stores: r.Stores, Restores: r.Restores,
	}
	for i, s := range r.Sections {
		if version == 0 || s.Changed > version {
			d.Changes = append(d.Changes, Change{Section: terms.Section(i), Owner: s.Owner, Epoch: s.Epoch})
		}
	}
	return d
}
