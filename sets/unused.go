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

// UnusedStart says where the unused keys of one space start in a Set, as state.Meta does.
type UnusedStart struct {
	// Untouched is that value, unless the space is exempt.
	Untouched terms.Seq
	Exempt    bool
}

// UnusedStartOf returns the UnusedStart of a space that the fields of a reply describe.
func UnusedStartOf(space terms.SpaceID, untouched uint64, exempt []uint32) UnusedStart {
	return UnusedStart{Untouched: terms.Seq(untouched), Exempt: slices.Contains(exempt, uint32(space))}
}

// Value returns the counter value at which a new key starts.
func (s UnusedStart) Value() terms.Seq {
	if s.Exempt {
		return 0
	}
	return s.Untouched
}

// After returns a Set's UnusedStart once it has received keys of the space from a source.
func (s UnusedStart) After(source UnusedStart) UnusedStart {
	return UnusedStart{Untouched: max(s.Untouched, source.Untouched), Exempt: s.Exempt || s.Untouched == 0 && source.Exempt}
}

// UnusedMove is a migration of one space's keys between two named Sets.
type UnusedMove struct {
	From, To       string
	Source, Target UnusedStart
}

// Check explains what the migration does to a space that one of its Sets has recovered from a file of counters,
// and the other with a margin. It returns "" for any other space.
func (m UnusedMove) Check(space terms.Space) (problem string, refused bool) {
	switch source, target := m.Source.Value(), m.Target.Value(); {
	case source > 0 && m.Target.Exempt:
		return fmt.Sprintf("set %q cannot take keys of space %s from set %q, whose unused keys start above %d: "+
			"they would start at 1, and could repeat numbers: leave them where they are, or move them to a Set "+
			"that has no keys from a recovery with --counters", m.To, space.Name, m.From, source), true
	case target > 0 && m.Source.Exempt:
		return fmt.Sprintf("new keys of space %s start at 1 in set %q, but above %d once their range is in set %q, "+
			"which has a restore margin", space.Name, m.From, target, m.To), false
	}
	return "", false
}
