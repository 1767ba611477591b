package allsets

import (
	"strings"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
)

// RangesIn returns the ranges of one space among texts of the form SPACE:LO-HI, in which Sets report what they own.
func RangesIn(space terms.Space, texts []string) (ranges []sets.Range, err error) {
	for _, text := range texts {
		if bounds, ok := strings.CutPrefix(text, space.Name+":"); ok {
			r, err := sets.ParseRange(space.ID, bounds)
			if err != nil {
				return nil, err
			}
			ranges = append(ranges, r)
		}
	}
	return sets.Normal(ranges), nil
}
