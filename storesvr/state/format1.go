package state

import "github.com/seqsvr/seqsvr/sets"

// These commands occur only in Sets whose data was converted from store format 1.

// SetKey sets the secret from which session credentials are derived, which store format 1 did not
// have. An existing secret is kept.
type SetKey struct{ Key string }

func (c SetKey) apply(s *State, _ uint64, _ *Reply) Refusal {
	if s.Genesis.Key == "" {
		s.Genesis.Key = c.Key
	}
	return OK
}

// Preload imports records ahead of the migration chunk that contains them. The command occurs only
// in logs converted from the old storage format 1.
type Preload struct {
	Move    sets.MoveID
	Range   sets.Range
	From    string
	Records []KeyedRecord
}

func (c Preload) apply(s *State, _ uint64, _ *Reply) Refusal {
	switch {
	case c.Move == 0 || !s.validImport(c.Range, c.From, c.Records):
		return RefusedInvalid
	case s.In[c.Move] == nil:
		return RefusedOldPart
	case sets.OverlapAny(s.Ranges, c.Range):
		return RefusedRange
	}
	for i := range c.Records {
		s.mergeRecord(&c.Records[i])
	}
	return OK
}
