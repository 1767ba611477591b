package sets

import (
	"slices"
	"sort"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// The functions in this file work on lists of ranges in normal form: sorted, without overlap, and
// with adjacent ranges merged. They never modify their arguments.

// Normal brings ranges into normal form; ranges that overlap are joined.
func Normal(ranges []Range) []Range {
	var out []Range
	for _, r := range slices.SortedFunc(slices.Values(ranges), Range.compare) {
		if n := len(out); n > 0 && (out[n-1].Overlaps(r) || out[n-1].adjoins(r)) {
			out[n-1].Last = max(out[n-1].Last, r.Last)
			continue
		}
		out = append(out, r)
	}
	return out
}

// IsNormal reports whether the ranges are in normal form.
func IsNormal(ranges []Range) bool {
	isEmpty := func(r Range) bool { return r.Lo > r.Last }
	return !slices.ContainsFunc(ranges, isEmpty) && slices.Equal(ranges, Normal(ranges))
}

func (r Range) adjoins(o Range) bool {
	return r.Space == o.Space && r.Last < o.Lo && r.Last+1 == o.Lo
}

// Has reports whether any of the ranges contains the position.
func Has(ranges []Range, space terms.SpaceID, p terms.Position) bool {
	// The last range that starts at or before the position is the only candidate.
	i := sort.Search(len(ranges), func(i int) bool {
		r := &ranges[i]
		return r.Space > space || r.Space == space && r.Lo > p
	}) - 1
	return i >= 0 && ranges[i].Contains(space, p)
}

// CoverAll reports whether all of r lies in the ranges.
func CoverAll(ranges []Range, r Range) bool {
	// Adjacent ranges are merged, so r is covered only if a single range covers it.
	return slices.ContainsFunc(ranges, func(o Range) bool { return o.Covers(r) })
}

// OverlapAny reports whether r shares a position with any of the ranges.
func OverlapAny(ranges []Range, r Range) bool { return slices.ContainsFunc(ranges, r.Overlaps) }

// With returns the union of the ranges and r.
func With(ranges []Range, r Range) []Range {
	return Normal(append(slices.Clone(ranges), r))
}

// Without returns the ranges with all positions of the cuts removed. It does not modify ranges, but
// returns that same slice if there are no cuts.
func Without(ranges []Range, cuts ...Range) []Range {
	for _, r := range cuts {
		ranges = withoutOne(ranges, r)
	}
	return ranges
}

func withoutOne(ranges []Range, r Range) []Range {
	var out []Range
	for _, o := range ranges {
		if !o.Overlaps(r) {
			out = append(out, o)
			continue
		}
		if o.Lo < r.Lo {
			out = append(out, Range{Space: o.Space, Lo: o.Lo, Last: r.Lo - 1})
		}
		if o.Last > r.Last {
			out = append(out, Range{Space: o.Space, Lo: r.Last + 1, Last: o.Last})
		}
	}
	return out
}

// WholeSpaces returns the ranges that cover every position of the spaces.
func WholeSpaces(spaces []terms.Space) []Range {
	out := make([]Range, 0, len(spaces))
	for _, s := range spaces {
		out = append(out, Whole(s))
	}
	return Normal(out)
}

// Live returns the ranges without those of dropped spaces. The map leaves such ranges with the first Set, so
// that released clients find a node that tells them of the drop. They hold no keys.
func Live(ranges []Range, spaces []terms.Space) []Range {
	return slices.DeleteFunc(slices.Clone(ranges), func(r Range) bool { return terms.IsDropped(spaces, r.Space) })
}
