package state

import "github.com/seqsvr/seqsvr/internal/terms"

// Lookup is like Value, and also reports whether the key exists.
func (s *State) Lookup(k terms.Key) (terms.Seq, terms.Presence) {
	rec, exists := s.keys().Get(k)
	rec, _ = s.withMargin(k, rec, exists)
	value := rec.Floor
	if s.lost(k.Section(s.Genesis.Sections), k, rec) {
		value = rec.Bound
	}
	return value, terms.PresenceOf(exists, value)
}

// create adds a key whose counter value comes from another system. A restore may have lost an
// earlier record of the key, so the counter is increased to at least UntouchedIn, the initial
// value of new counters. That increase is recorded as a gap.
func (s *State) create(op *Op) OpResult {
	floor := max(op.To, s.UntouchedIn(op.Key.Space))
	if floor > op.To {
		declare(s.keys(), op.Key, Gap{From: op.To + 1, To: floor, Cause: CauseRestore, Epoch: op.Epoch})
	}
	s.put(op.Key, Record{Floor: floor, Bound: floor, GapAtFloor: floor > op.To, Moved: true})
	s.created(op.Key, floor)
	return advanced(0, floor)
}

func advanced(from, to terms.Seq) OpResult {
	if to == from {
		return OpResult{Floor: to, Bound: to}
	}
	return OpResult{Floor: to, Bound: to, GapFrom: from + 1, GapTo: to, GapCause: CauseAdvance}
}
