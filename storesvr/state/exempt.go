package state

import (
	"maps"
	"slices"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// A restore can take the true last numbers of a space from a file. That space is then exempt from the
// margins of this restore and of all earlier ones: its keys continue from their records, and a key
// without a record starts at 1.
//
// Meta.Margins and Meta.Untouched grow as in any other restore. Whoever ignores or ends an exemption
// therefore only advances counters, which is safe. Each Reopen replaces the list, so a later restore
// without a file ends it.
//
// A migration raises the start of unused keys only in its own space, by the amount in Recovery.Inherited. Meta.Untouched
// is the start in the space that has inherited the most, so it is safe to ignore those amounts too.

func (m *Meta) isExempt(space terms.SpaceID) bool { return slices.Contains(m.Recovery.Exempt, space) }

// UntouchedIn returns the counter value at which a new key of a space starts.
func (m *Meta) UntouchedIn(space terms.SpaceID) terms.Seq {
	if m.isExempt(space) {
		return 0
	}
	return m.UntouchedUnlessExempt(space)
}

// UntouchedUnlessExempt is UntouchedIn as it would be without the exemptions.
func (m *Meta) UntouchedUnlessExempt(space terms.SpaceID) terms.Seq {
	return m.UntouchedEverywhere() + m.Recovery.Inherited[space]
}

// UntouchedEverywhere returns the part of Untouched that applies to all spaces, apart from the exempt ones.
func (m *Meta) UntouchedEverywhere() terms.Seq {
	var most terms.Seq
	for _, amount := range m.Recovery.Inherited {
		most = max(most, amount)
	}
	return m.Untouched - most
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

// learnUntouched makes the new keys of a chunk's space start at least as high as in its source. If the space has never
// had a margin here, it takes over the source's exemption. sets.UnusedMove predicts this, and must agree.
func (m *Meta) learnUntouched(c *Import) {
	if !m.inheritsMarginsBySpace() {
		if m.Untouched == 0 && len(c.Exempt) > 0 {
			m.Recovery.Exempt = c.Exempt
		}
		m.Untouched = max(m.Untouched, c.Untouched)
		return
	}
	space := c.Range.Space
	start := m.UntouchedUnlessExempt(space)
	if c.Untouched <= start {
		return
	}
	if start == 0 && slices.Contains(c.Exempt, space) {
		m.Recovery.Exempt = append(slices.Clone(m.Recovery.Exempt), space)
	}
	inherited := map[terms.SpaceID]terms.Seq{}
	maps.Copy(inherited, m.Recovery.Inherited)
	inherited[space] += c.Untouched - start
	m.Recovery.Inherited, m.Untouched = inherited, max(m.Untouched, c.Untouched)
}
