package router

import (
	"cmp"
	"fmt"
	"slices"
	"sort"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
)

// SectionsMax limits the sections of one Set, which bounds the size of a table received from the
// network.
const SectionsMax = 1 << 20

// Node holds the identity and the client addresses of an AllocSvr.
type Node struct {
	// Session is the ID of the node's session, and is never 0.
	Session terms.SessionID
	// ID is the node's configured name. It stays the same when the node starts a new session.
	ID        string
	Addr      string
	RedisAddr string
	HTTPAddr  string
}

// Section records the owner and the epoch of a section.
type Section struct {
	// Owner is the session that owns the section, or 0 if there is none.
	Owner terms.SessionID
	Epoch terms.Epoch
	// Changed is the Set's version when the section was last reassigned, or 0 if it never was
	// assigned. It may be an overestimate, up to the current version. It is used to select the
	// sections for an incremental update.
	Changed uint64
}

// SetRoutes holds the routes of one Set: its nodes and the owner of each section.
type SetRoutes struct {
	Name string
	// Version is the version of these routes. It is 0 until the Set's first route update arrives.
	Version uint64
	// Sections is indexed by section number. It is empty only if Version is 0.
	Sections []Section
	// Nodes are sorted by session, and include every section's owner.
	Nodes []Node
	// Stores are the client addresses of the Set's StoreSvrs. A client that has no routes for the
	// Set yet can fetch them from these addresses.
	Stores []string
	// Restores records when the Set was restored from a backup. It is zero if that never happened.
	Restores Restores
}

// Restores describes when a Set was recently restored from a backup.
type Restores struct {
	// TimesMS lists the times of the restores in Unix milliseconds, in ascending order.
	TimesMS []int64
	// Floor is the counter value that the last restore gave to all unused keys.
	Floor uint64
}

// Table is one version of the routes. It must not be modified after it is created. The zero Table
// is the table of a node that has not received any routes.
type Table struct {
	Cluster   string
	ClusterID string
	Spaces    []terms.Space
	Map       sets.Map
	// Sets has one entry for each of Map.Sets, in the same order.
	Sets []*SetRoutes

	// entrySet[i] is the index in Sets of the owner of Map.Entries[i], or -1 if it has no owner.
	entrySet []int
}

// New builds a route table, and retains its arguments. A Set that is in the map but has no
// SetRoutes argument gets empty routes.
func New(cluster, clusterID string, spaces []terms.Space, m sets.Map, parts ...*SetRoutes) (*Table, error) {
	t := &Table{Cluster: cluster, ClusterID: clusterID, Spaces: spaces, Map: m}
	if clusterID == "" {
		return nil, &InvalidError{Reason: "no cluster id"}
	}
	if err := cmp.Or(sets.CheckSpaces(spaces), m.Validate(spaces)); err != nil {
		return nil, &InvalidError{Reason: err.Error()}
	}
	byName := make(map[string]*SetRoutes, len(parts))
	for _, p := range parts {
		if !m.Has(p.Name) {
			return nil, &InvalidError{Reason: fmt.Sprintf("routes of set %q, which the set map does not have", p.Name)}
		}
		if err := p.validate(); err != nil {
			return nil, err
		}
		byName[p.Name] = p
	}
	for _, name := range m.Sets {
		p := byName[name]
		if p == nil {
			p = &SetRoutes{Name: name}
		}
		t.Sets = append(t.Sets, p)
	}
	t.entrySet = make([]int, len(m.Entries))
	for i, e := range m.Entries {
		t.entrySet[i] = -1
		if e.Set != sets.Unassigned {
			t.entrySet[i], _ = slices.BinarySearch(m.Sets, e.Set)
		}
	}
	return t, nil
}

func (r *SetRoutes) validate() error {
	bad := func(format string, args ...any) error {
		return &InvalidError{Reason: fmt.Sprintf("set %q: ", r.Name) + fmt.Sprintf(format, args...)}
	}
	if r.Version == 0 && (len(r.Sections) > 0 || len(r.Nodes) > 0) {
		return bad("owners without a version")
	}
	if r.Version > 0 && len(r.Sections) == 0 || len(r.Sections) > SectionsMax {
		return bad("%d sections, want 1 to %d", len(r.Sections), SectionsMax)
	}
	for i, n := range r.Nodes {
		if n.Session == 0 || n.Addr == "" {
			return bad("node %q has session %d and address %q, want both", n.ID, n.Session, n.Addr)
		}
		if i > 0 && r.Nodes[i-1].Session >= n.Session {
			return bad("nodes are not in ascending order of sessions: %d, %d", r.Nodes[i-1].Session, n.Session)
		}
	}
	for i, s := range r.Sections {
		if s.Changed > r.Version {
			return bad("section %d changed at version %d, above the table's %d", i, s.Changed, r.Version)
		}
		if s.Owner != 0 && r.Node(s.Owner) == nil {
			return bad("section %d is owned by session %d, which is no listed node", i, s.Owner)
		}
	}
	return nil
}

// SortNodes sorts nodes by session, as SetRoutes.Nodes requires.
func SortNodes(nodes []Node) {
	slices.SortFunc(nodes, func(a, b Node) int { return cmp.Compare(a.Session, b.Session) })
}

// Node finds a node by its session; nil if it is not listed.
func (r *SetRoutes) Node(s terms.SessionID) *Node {
	i := sort.Search(len(r.Nodes), func(i int) bool { return r.Nodes[i].Session >= s })
	if i == len(r.Nodes) || r.Nodes[i].Session != s {
		return nil
	}
	return &r.Nodes[i]
}

// Set returns the routes of the named Set, or nil if there is no such Set.
func (t *Table) Set(name string) *SetRoutes {
	i, ok := slices.BinarySearch(t.Map.Sets, name)
	if !ok {
		return nil
	}
	return t.Sets[i]
}

// Space finds a space by name.
func (t *Table) Space(name string) (terms.Space, bool) { return terms.SpaceNamed(t.Spaces, name) }

// Known reports whether the table has been populated with a map from key ranges to Sets.
func (t *Table) Known() bool { return t.Map.Version > 0 }

// LastRestore returns the time of the latest restore of any Set in Unix milliseconds, or 0 if there was none.
func (t *Table) LastRestore() (ms int64) {
	for _, s := range t.Sets {
		for _, at := range s.Restores.TimesMS {
			ms = max(ms, at)
		}
	}
	return ms
}

// VersionOf returns the version of the named Set's routes, or 0 if the table has none.
func (t *Table) VersionOf(set string) uint64 {
	if s := t.Set(set); s != nil {
		return s.Version
	}
	return 0
}
