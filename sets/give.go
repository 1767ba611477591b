package sets

import "github.com/seqsvr/seqsvr/internal/terms"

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
	for _, e := range m.Entries {
		if e.Overlaps(r) && e.Set != from {
			return Map{}, refuseNotOwned(r, from, e)
		}
	}
	owned := map[string][]Range{}
	for _, set := range m.Sets {
		owned[set] = Without(Normal(m.Owned(set)), r)
	}
	owned[to] = With(owned[to], r)
	// This also rejects a range that extends past the end of its space.
	return Assemble(m.Version+1, owned, m.spaces())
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
