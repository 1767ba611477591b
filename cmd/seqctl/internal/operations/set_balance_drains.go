package operations

import (
	"fmt"
	"slices"
	"strings"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// drainWatch notices that another operator empties a Set while seqctl set balance runs. Balancing always leaves
// a Set its share of a space, so a Set that loses all of a space is being drained, and must not be refilled.
//
// It maps the name of each Set to the spaces of which that Set has owned a range since the command began.
type drainWatch map[string][]string

// note records that a Set owns, or has just owned, ranges of the form SPACE:LO-HI.
func (w drainWatch) note(set string, ranges []string) {
	for _, text := range ranges {
		if space, _, _ := strings.Cut(text, ":"); !slices.Contains(w[set], space) {
			w[set] = append(w[set], space)
		}
	}
}

// check returns an error if a Set has lost all its ranges, or all those of a space that is being balanced.
func (w drainWatch) check(now []*seqpb.SetSummary, balanced []terms.Space) error {
	for _, s := range now {
		if len(s.Ranges) == 0 && len(w[s.Name]) > 0 {
			return fmt.Errorf("another migration has just emptied Set %s, and balancing would refill it: "+
				"run seqctl set retire %[1]s first, or repeat this command if the Set is to get keys again", s.Name)
		}
		for _, space := range balanced {
			inSpace := func(text string) bool { return strings.HasPrefix(text, space.Name+":") }
			if slices.Contains(w[s.Name], space.Name) && !slices.ContainsFunc(s.Ranges, inSpace) {
				return fmt.Errorf("another migration has just moved all of space %s out of Set %s, and balancing "+
					"would move keys back: repeat this command only if that is intended", space.Name, s.Name)
			}
		}
	}
	return nil
}
