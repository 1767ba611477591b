package sets

import (
	"slices"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// String formats the entry as SPACE:LO-HI=SET, where SPACE is the space's ID.
func (e Entry) String() string { return e.in(nil) }

func (e Entry) in(spaces []terms.Space) string {
	if e.Set == Unassigned {
		return e.In(spaces) + "=(unassigned)"
	}
	return e.In(spaces) + "=" + e.Set
}

// Validate checks that every position of every space belongs to exactly one known Set or is
// declared unassigned. The error names the offending entries.
func (m *Map) Validate(spaces []terms.Space) error {
	if err := m.validateForm(); err != nil {
		return err
	}
	byID := make(map[terms.SpaceID]terms.Space, len(spaces))
	for _, s := range spaces {
		if _, twice := byID[s.ID]; twice {
			return refuse("set map: space id %d is listed twice", s.ID)
		}
		byID[s.ID] = s
	}
	for i, e := range m.Entries {
		if e.Lo > e.Last {
			return refuse("set map: an entry of space %d ends at %d before it starts at %d", e.Space, e.Last, e.Lo)
		}
		s, ok := byID[e.Space]
		if !ok || !Whole(s).Covers(e.Range) {
			return refuseOutside(e.Range, s)
		}
		if e.Set != Unassigned && !m.Has(e.Set) {
			return refuse("set map: %s names an unknown set: create it first", e)
		}
		if i > 0 && m.Entries[i-1].Overlaps(e.Range) {
			return refuse("set map: %s and %s overlap: give the shared positions to one of them", m.Entries[i-1], e)
		}
	}
	if missing := uncovered(m.Entries, spaces); len(missing) > 0 {
		return m.uncoveredError(missing[0].Range)
	}
	return nil
}

// validateForm checks that the map is sorted and its Set names are unique, as Map.Lookup requires.
func (m *Map) validateForm() error {
	for i, name := range m.Sets {
		switch {
		case name == Unassigned:
			return refuse("set map: a set has an empty name")
		case i > 0 && m.Sets[i-1] == name:
			return refuse("set map: set %q is listed twice", name)
		case i > 0 && m.Sets[i-1] > name:
			return refuse("set map: set names are not sorted: %q before %q", m.Sets[i-1], name)
		}
	}
	for i := 1; i < len(m.Entries); i++ {
		if m.Entries[i-1].compare(m.Entries[i].Range) > 0 {
			return refuse("set map: entries are not sorted: %s before %s", m.Entries[i-1], m.Entries[i])
		}
	}
	return nil
}

func refuseOutside(r Range, s terms.Space) error {
	if s.ID == 0 {
		return refuse("%s belongs to an unknown space: add the space first", r)
	}
	return refuse("%s reaches outside space %q, which is %s", r, s.Name, Whole(s))
}

// uncoveredError returns the error for a range that no entry covers. It names the entries on both
// sides.
func (m *Map) uncoveredError(uncovered Range) error {
	var before, after any = "the start of the space", "the end of the space"
	for _, e := range slices.Backward(m.Entries) {
		if e.Space == uncovered.Space && e.Lo > uncovered.Last {
			after = e
		}
	}
	for _, e := range m.Entries {
		if e.Space == uncovered.Space && e.Last < uncovered.Lo {
			before = e
		}
	}
	return refuse("set map: %s between %s and %s belongs to no set: assign it or declare it unassigned", uncovered, before, after)
}
