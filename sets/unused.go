package sets

import (
	"fmt"
	"slices"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// This file predicts what a migration does to the keys that have no record yet. Such keys start above
// a Set's restore margins, except in the spaces that have continued from a file of counters.
//
// The stores enforce these rules in storesvr/state. The first Set and seqctl use this file to explain them
// before any key moves.

// UnusedStart says where the unused keys of a Set start, as state.Meta does.
type UnusedStart struct {
	Untouched terms.Seq
	Exempt    []terms.SpaceID
}

// UnusedStartOf returns the UnusedStart that the fields of a reply describe.
func UnusedStartOf(untouched uint64, exempt []uint32) UnusedStart {
	s := UnusedStart{Untouched: terms.Seq(untouched)}
	for _, space := range exempt {
		s.Exempt = append(s.Exempt, terms.SpaceID(space))
	}
	return s
}

// In returns the counter value at which a new key of a space starts.
func (s UnusedStart) In(space terms.SpaceID) terms.Seq {
	if slices.Contains(s.Exempt, space) {
		return 0
	}
	return s.Untouched
}

// After returns a Set's UnusedStart once it has received any keys from a source.
func (s UnusedStart) After(source UnusedStart) UnusedStart {
	if s.Untouched == 0 && len(source.Exempt) > 0 {
		s.Exempt = source.Exempt
	}
	s.Untouched = max(s.Untouched, source.Untouched)
	return s
}

// UnusedMove is a migration between two named Sets.
type UnusedMove struct {
	From, To       string
	Source, Target UnusedStart
}

// Check explains what the migration does to a space that one of its Sets has recovered from a file of counters,
// and the other with a margin. It returns "" for any other space.
func (m UnusedMove) Check(space terms.Space) (problem string, refused bool) {
	switch source, target := m.Source.In(space.ID), m.Target.In(space.ID); {
	case source > 0 && slices.Contains(m.Target.Exempt, space.ID):
		return fmt.Sprintf("set %q cannot take keys of space %s from set %q, whose unused keys start above %d: "+
			"they would start at 1, and could repeat numbers: leave them where they are, or move them to a Set "+
			"that has no keys from a recovery with --counters", m.To, space.Name, m.From, source), true
	case target > 0 && slices.Contains(m.Source.Exempt, space.ID):
		return fmt.Sprintf("new keys of space %s start at 1 in set %q, but above %d once their range is in set %q, "+
			"which has a restore margin", space.Name, m.From, target, m.To), false
	}
	return "", false
}
