package sets

import (
	"slices"
	"sort"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// Unassigned is the Set name of an entry whose range no Set serves.
const Unassigned = ""

// Entry assigns a range to a Set, or declares it Unassigned.
type Entry struct {
	Range
	Set string
}

// Map is one version of the assignment of ranges to Sets. It is immutable; a change produces a new
// Map with a higher Version.
type Map struct {
	// Version increases with each change. It is 0 if the node has not received a map yet.
	Version uint64
	// Sets are the names of all Sets, sorted; a Set may own nothing.
	Sets []string
	// Entries are sorted by space and position, and cover each space completely without overlap.
	Entries []Entry
}

// Single returns the map of a cluster with one Set, which owns all positions.
func Single(name string, spaces []terms.Space) Map {
	m := Map{Version: 1, Sets: []string{name}}
	for _, s := range spaces {
		m.Entries = append(m.Entries, Entry{Range: Whole(s), Set: name})
	}
	m.sort()
	return m
}

// Assemble builds and validates a map from the ranges that each Set owns. Positions that no Set
// owns are declared unassigned.
func Assemble(version uint64, owned map[string][]Range, spaces []terms.Space) (Map, error) {
	m := Map{Version: version}
	for name, ranges := range owned {
		m.Sets = append(m.Sets, name)
		for _, r := range ranges {
			m.Entries = append(m.Entries, Entry{Range: r, Set: name})
		}
	}
	m.sort()
	m.Entries = append(m.Entries, uncovered(m.Entries, spaces)...)
	m.sort()
	if err := m.Validate(spaces); err != nil {
		return Map{}, err
	}
	return m, nil
}

func (m *Map) sort() {
	slices.Sort(m.Sets)
	slices.SortFunc(m.Entries, func(a, b Entry) int { return a.compare(b.Range) })
}

// uncovered returns an unassigned entry for each range that the given entries leave out. The
// entries must be sorted. It does not check for overlapping or out-of-range entries.
func uncovered(sorted []Entry, spaces []terms.Space) []Entry {
	var out []Entry
	for _, s := range spaces {
		whole := Whole(s)
		next, full := whole.Lo, false
		first := sort.Search(len(sorted), func(i int) bool { return sorted[i].Space >= s.ID })
		for _, e := range sorted[first:] {
			if e.Space != s.ID || full {
				break
			}
			if e.Lo > next {
				out = append(out, Entry{Space: s.ID, Lo: next, Last: min(e.Lo-1, whole.Last)})
			}
			if e.Last >= whole.Last {
				full = true
			} else if e.Last >= next {
				next = e.Last + 1
			}
		}
		if !full && next <= whole.Last {
			out = append(out, Entry{Space: s.ID, Lo: next, Last: whole.Last})
		}
	}
	return out
}

// Lookup returns the name of the Set that owns a position. It returns false if the position is
// unassigned or outside every space of the map.
func (m *Map) Lookup(space terms.SpaceID, p terms.Position) (string, bool) {
	i := m.Find(space, p)
	if i < 0 || m.Entries[i].Set == Unassigned {
		return "", false
	}
	return m.Entries[i].Set, true
}

// Find returns the index of the entry that contains a position, or -1 if there is none.
func (m *Map) Find(space terms.SpaceID, p terms.Position) int {
	// The last entry that starts at or before the position is the only candidate.
	i := sort.Search(len(m.Entries), func(i int) bool {
		e := &m.Entries[i]
		return e.Space > space || e.Space == space && e.Lo > p
	}) - 1
	if i < 0 || !m.Entries[i].Contains(space, p) {
		return -1
	}
	return i
}

// Owned lists the ranges of a Set in order.
func (m *Map) Owned(set string) []Range {
	var out []Range
	for _, e := range m.Entries {
		if e.Set == set {
			out = append(out, e.Range)
		}
	}
	return out
}

// Has reports whether the map contains the named Set.
func (m *Map) Has(set string) bool {
	_, ok := slices.BinarySearch(m.Sets, set)
	return ok
}
