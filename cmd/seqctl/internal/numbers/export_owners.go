package numbers

import (
	"errors"
	"slices"

	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/allsets"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/backup"
)

var errKeysMoving = errors.New("keys are moving between Sets: retry after the move")

// owners finds the Set that owns a stored counter. Other Sets can have stale records of it: the source of a
// migration deletes its records some seconds afterwards, and the target imports them beforehand.
type owners struct {
	sets []answers.Set
	// ranges has each Set's ranges in the spaces that have been seen so far, in the order of sets.
	ranges map[terms.SpaceID][][]sets.Range
}

func newOwners(all []answers.Set) *owners {
	return &owners{sets: all, ranges: map[terms.SpaceID][][]sets.Range{}}
}

// of returns the index of the counter's Set. While a chunk changes hands, both of its Sets or neither may claim
// the counter. That is an error, because the export could otherwise repeat the counter or leave it out.
// The index is -1 for a counter of a dropped space, whose records remain until they are swept.
func (o *owners) of(c backup.Counter) (int, error) {
	bySet, known := o.ranges[c.Space.ID]
	if !known {
		for i := range o.sets {
			owned, err := allsets.RangesIn(c.Space, o.sets[i].Ranges)
			if err != nil {
				return 0, err
			}
			bySet = append(bySet, owned)
		}
		o.ranges[c.Space.ID] = bySet
	}
	owner, claims := 0, 0
	for i, owned := range bySet {
		if sets.Has(owned, c.Space.ID, c.Key.Position()) {
			owner, claims = i, claims+1
		}
	}
	// The Set that has the record may not have heard of the drop yet.
	hasDropped := func(s answers.Set) bool { return slices.Contains(s.Said.GetDroppedSpaces(), c.Space.Name) }
	if claims == 0 && slices.ContainsFunc(o.sets, hasDropped) {
		return -1, nil
	}
	if claims != 1 {
		return 0, errKeysMoving
	}
	return owner, nil
}
