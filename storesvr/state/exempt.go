package state

import (
	"slices"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// A restore can take the true last numbers of a space from a file. That space is then exempt from the
// margins of this restore and of all earlier ones: its keys continue from their records, and a key
// without a record starts at 1.
//
// Meta.Raised and Meta.Untouched grow as in any other restore. Whoever ignores or ends an exemption
// therefore only advances counters, which is safe. Each Reopen replaces the list, so a later restore
// without a file ends it.

func (m *Meta) isExempt(space terms.SpaceID) bool { return slices.Contains(m.Recovery.Exempt, space) }

// UntouchedIn returns the counter value at which a new key of a space starts.
func (m *Meta) UntouchedIn(space terms.SpaceID) terms.Seq {
	if m.isExempt(space) {
		return 0
	}
	return m.Untouched
}

// MostIssuedIn is MostIssued for a key of a known space, which may be exempt.
func (m *Meta) MostIssuedIn(space terms.SpaceID, rec Record) terms.Seq {
	if m.isExempt(space) {
		return rec.Bound
	}
	return m.MostIssued(rec)
}

// lowersUnusedKeys reports whether the chunk's keys without a record would start lower in this Set than
// in their source. The source may have lost the records of such keys.
func (c *Import) lowersUnusedKeys(target *Meta) bool {
	space := c.Range.Space
	return target.isExempt(space) && c.Untouched > 0 && !slices.Contains(c.Exempt, space)
}

// learnUntouched makes new keys start at least as high as in a chunk's source. A Set that has never had a
// margin takes over the exemptions of all spaces, because the value applies to all of them too.
// sets.UnusedMove predicts this, and must agree.
func (m *Meta) learnUntouched(c *Import) {
	if m.Untouched == 0 && len(c.Exempt) > 0 {
		m.Recovery.Exempt = c.Exempt
	}
	m.Untouched = max(m.Untouched, c.Untouched)
}
