package router

import (
	"fmt"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// Route describes where a key is served according to a table.
type Route struct {
	Set     string
	Section terms.Section
	Epoch   terms.Epoch
	// Owner is the zero Node if the section is unassigned, or if the table has no routes for the
	// Set yet.
	Owner Node
	// Version is the version of the Set's routes in the table.
	Version uint64
}

// Owned reports whether the route has an owner.
func (r *Route) Owned() bool { return r.Owner.Session != 0 }

// Lookup finds the route of a key. It fails if no Set owns the key's position.
func (t *Table) Lookup(k terms.Key) (Route, error) {
	i := t.Map.Find(k.Space, k.Position())
	if i < 0 || t.entrySet[i] < 0 {
		return Route{}, fmt.Errorf("key %v belongs to no set in set map version %d: assign its range to one", k, t.Map.Version)
	}
	set := t.Sets[t.entrySet[i]]
	r := Route{Set: set.Name, Version: set.Version}
	if len(set.Sections) == 0 {
		return r, nil
	}
	r.Section = k.Section(uint32(len(set.Sections)))
	s := set.Sections[r.Section]
	r.Epoch = s.Epoch
	if s.Owner != 0 {
		r.Owner = *set.Node(s.Owner)
	}
	return r, nil
}
