package httpapi

import (
	"slices"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/router"
)

// This file tells HTTP clients which node serves each key.

// routeTable is the response to GET /v1/routes.
type routeTable struct {
	MapVersion uint64       `json:"map_version"`
	Spaces     []routeSpace `json:"spaces"`
	Sets       []routeSet   `json:"sets"`
}

// routeSpace says how a space's keys map to positions, and its positions to Sets.
type routeSpace struct {
	Name     string `json:"name"`
	Kind     string `json:"kind"`
	Exact    bool   `json:"exact"`
	Unhashed bool   `json:"unhashed"`
	// Ranges ascend from position 0. Each ends where the next begins.
	Ranges []routeRange `json:"ranges"`
}

// routeRange assigns positions to a Set, or to none if the name is empty.
type routeRange struct {
	From uint64 `json:"from,string"`
	Set  string `json:"set"`
}

// routeSet has version 0, and no nodes or owners, if it has never answered this node.
type routeSet struct {
	Name    string `json:"name"`
	Version uint64 `json:"version"`
	// Nodes are HTTP addresses.
	Nodes []string `json:"nodes"`
	// Owners has an index in Nodes for each section, or -1 if it has no owner with an HTTP port.
	Owners []int `json:"owners"`
}

// tableOf combines the Set map of a table with the routes of its Sets.
func tableOf(t *router.Table, sets []*router.SetRoutes) *routeTable {
	out := &routeTable{MapVersion: t.Map.Version}
	for _, s := range t.Spaces {
		space := routeSpace{Name: s.Name, Kind: s.Kind.String(), Exact: s.Exact, Unhashed: s.Unhashed}
		for _, e := range t.Map.Entries {
			if e.Space == s.ID {
				space.Ranges = append(space.Ranges, routeRange{uint64(e.Lo), e.Set})
			}
		}
		space.Ranges = slices.CompactFunc(space.Ranges, func(a, b routeRange) bool { return a.Set == b.Set })
		out.Spaces = append(out.Spaces, space)
	}
	for _, routes := range sets {
		out.Sets = append(out.Sets, routeSetOf(routes))
	}
	return out
}

func routeSetOf(routes *router.SetRoutes) routeSet {
	set := routeSet{Name: routes.Name, Version: routes.Version, Nodes: []string{}, Owners: []int{}}
	indices := map[terms.SessionID]int{0: -1}
	for _, n := range routes.Nodes {
		// A node that has lost its arena has two sessions until the first expires.
		if n.HTTPAddr != "" && !slices.Contains(set.Nodes, n.HTTPAddr) {
			set.Nodes = append(set.Nodes, n.HTTPAddr)
		}
		indices[n.Session] = slices.Index(set.Nodes, n.HTTPAddr)
	}
	for _, section := range routes.Sections {
		set.Owners = append(set.Owners, indices[section.Owner])
	}
	return set
}
