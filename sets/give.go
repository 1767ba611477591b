package sets

import (
	"slices"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// Give returns the next version of the map, in which r is transferred from one Set to another. It
// splits and merges entries as needed, and fails unless the source Set owns all of r.
func (m *Map) Give(r Range, from, to string) (Map, error) {
	if from == to {
		return Map{}, refuseSameSet(from)
	}
	if !m.Has(to) {
		return Map{}, refuseUnknownSet(to)
	}
	if r.Lo > r.Last {
		return Map{}, refuseEmpty(r)
	}
	next := Map{Version: m.Version + 1, Sets: m.Sets}
	for _, e := range m.Entries {
		if !e.Overlaps(r) {
			next.Entries = append(next.Entries, e)
			continue
		}
		if e.Set != from {
			return Map{}, refuseNotOwned(r, from, e)
		}
		for _, rest := range Without([]Range{e.Range}, r) {
			next.Entries = append(next.Entries, Entry{Range: rest, Set: e.Set})
		}
	}
	next.Entries = append(next.Entries, Entry{Range: r, Set: to})
	next.sort()
	next.merge()
	// Reject a range that extends past the end of its space.
	if err := next.Validate(m.spaces()); err != nil {
		return Map{}, err
	}
	return next, nil
}

// merge joins adjacent entries of the same Set. The entries must be sorted.
func (m *Map) merge() {
	merged := make([]Entry, 0, len(m.Entries))
	for _, e := range m.Entries {
		if n := len(merged); n > 0 && merged[n-1].Set == e.Set && merged[n-1].adjoins(e.Range) {
			merged[n-1].Last = e.Last
			continue
		}
		merged = append(merged, e)
	}
	m.Entries = slices.Clip(merged)
}

// spaces reconstructs the list of key spaces from the map, with just enough detail to validate it.
func (m *Map) spaces() []terms.Space {
	var out []terms.Space
	for _, e := range m.Entries {
		if n := len(out); n > 0 && out[n-1].ID == e.Space {
			out[n-1].MaxUID = max(out[n-1].MaxUID, uint64(e.Last))
			continue
		}
		out = append(out, terms.Space{ID: e.Space, Kind: terms.KindUID, MaxUID: uint64(e.Last), Unhashed: true})
	}
	return out
}
