package recovery

import (
	"maps"
	"slices"

	"github.com/seqsvr/seqsvr/internal/brief"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Ranges holds key ranges by the name of their space, because its ID can differ between clusters. No
// space has an empty list.
type Ranges map[string][]sets.Range

// RangesOf converts a cluster's ranges.
func RangesOf(list []sets.Range, spaces []terms.Space) Ranges {
	out := Ranges{}
	for _, r := range list {
		if i := slices.IndexFunc(spaces, func(s terms.Space) bool { return s.ID == r.Space }); i >= 0 {
			out[spaces[i].Name] = append(out[spaces[i].Name], sets.Range{Lo: r.Lo, Last: r.Last})
		}
	}
	return out
}

// Ranges returns the keys that the copy's Set owned. It owned none of a space that it had dropped.
func (c *Copy) Ranges() Ranges { return ownedBy(c.Meta) }

func ownedBy(m *state.Meta) Ranges { return RangesOf(sets.Live(m.Ranges, m.Spaces()), m.Spaces()) }

func (r Ranges) without(other Ranges) Ranges {
	rest := Ranges{}
	for space, list := range r {
		list = sets.Without(list, other[space]...)
		if len(list) > 0 {
			rest[space] = list
		}
	}
	return rest
}

// Overlaps reports whether the two have a key in common.
func (r Ranges) Overlaps(other Ranges) bool { return len(r.without(r.without(other))) > 0 }

func (r Ranges) String() string {
	var texts []string
	for _, space := range slices.Sorted(maps.Keys(r)) {
		for _, one := range r[space] {
			texts = append(texts, space+":"+one.Text())
		}
	}
	return brief.Ranges(texts)
}
