package state

import (
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
)

// InPhase is how far the target of a part is.
type InPhase uint8

const (
	// InImporting: records come in; nothing of the range is served here.
	InImporting InPhase = 1
	// InActive: the range became this Set's own (it may have moved on since).
	InActive InPhase = 2
	// InDiscarded: the part is over for good; what came in is garbage.
	InDiscarded InPhase = 3
)

func (p InPhase) String() string {
	return nameOf("phase", uint8(p), []string{InImporting: "importing", InActive: "active", InDiscarded: "discarded"})
}

// Incoming is the newest part of a move that takes ranges in.
type Incoming struct {
	Move sets.MoveID
	Part sets.Part
	// Range and From are zero of a part that was discarded before it was ever opened.
	Range sets.Range
	From  string
	Phase InPhase
	// Keys counts the records that changed something, as data for operators.
	Keys uint64
}

// Incomings are the newest parts of moves that take ranges in.
type Incomings map[sets.MoveID]*Incoming

// inAt is outAt for the target.
func (s *State) inAt(move sets.MoveID, p sets.Part) (in *Incoming, refusal Refusal) {
	if move == 0 || p == 0 {
		return nil, RefusedInvalid
	}
	in = s.Meta.In[move]
	switch {
	case move <= s.Meta.MovesEnded:
		return nil, RefusedOldPart
	case in != nil && in.Part > p && !s.Bugs.ImportStalePart:
		return nil, RefusedOldPart
	case in != nil && in.Part < p:
		if in.Phase == InImporting {
			return nil, RefusedOldPart
		}
		return nil, OK
	}
	return in, OK
}

// apply joins records into a range that is not served here. Of two
// records of a key the one with the higher floor is the newer one, whichever
// part, attempt or copy of a message it came with: floors only grow, and equal
// floors have equal ledgers. What is left here of an earlier time is a record
// too, and older; its bound and epoch mean nothing any more.
func (c Import) apply(s *State, _ uint64, _ *Reply) Refusal {
	in, refusal := s.inAt(c.Move, c.Part)
	switch {
	case refusal != OK:
		return refusal
	case !s.validImport(c.Range, c.From, c.Records):
		return RefusedInvalid
	case in != nil && in.Phase != InImporting && !s.Bugs.ImportStalePart:
		return RefusedOldPart
	case in != nil && (in.Range != c.Range || in.From != c.From) && !s.Bugs.ImportStalePart:
		return RefusedOldPart
	case (sets.OverlapAny(s.Meta.Ranges, c.Range) || in == nil && s.In.overlap(c.Range)) && !s.Bugs.ImportStalePart:
		return RefusedRange
	}
	next := Incoming{Move: c.Move, Part: c.Part, Range: c.Range, From: c.From, Phase: InImporting}
	if in != nil {
		next = *in
	}
	for i := range c.Records {
		if s.join(&c.Records[i]) {
			next.Keys++
		}
	}
	if !s.Bugs.ForgetUntouched {
		s.Meta.Untouched = max(s.Meta.Untouched, c.Untouched)
	}
	s.Meta.In[c.Move] = &next
	return OK
}

func (all Incomings) overlap(r sets.Range) bool {
	for _, in := range all {
		if in.Phase == InImporting && in.Range.Overlaps(r) {
			return true
		}
	}
	return false
}

// validImport: the records are as Effective makes them, and all of the range.
func (m *Meta) validImport(r sets.Range, from string, records []KeyedRecord) bool {
	if !validText(from) || from == m.Genesis.Set || len(records) > ImportMax || !m.inSpaces(r) {
		return false
	}
	for i := range records {
		kr := &records[i]
		if !m.validKey(kr.Key) || !r.Contains(kr.Key.Space, kr.Key.Position()) || kr.check() != nil {
			return false
		}
	}
	return true
}

func (m *Meta) inSpaces(r sets.Range) bool {
	return r.Lo <= r.Last && sets.CoverAll(sets.WholeSpaces(m.Spaces()), r)
}

// join keeps the newer record of a key; it answers whether anything changed. The source
// has raised what it exports, and what is left here is older: neither is raised again.
func (s *State) join(kr *KeyedRecord) bool {
	old, known := s.Keys.Get(kr.Key)
	next := kr.record()
	if !s.Bugs.RaiseImports {
		next.Raised = s.Meta.Raised
	}
	if known && old.Floor >= next.Floor && !s.Bugs.OverwriteFloors {
		// What is left here has the same numbers behind it, or an older copy came late.
		if s.Bugs.KeepLeftovers {
			return false
		}
		kept := old.releasedAt(old.Floor)
		kept.Moved, kept.Raised = true, next.Raised
		if kept == old {
			return false
		}
		s.Keys.Put(kr.Key, kept)
		return true
	}
	if len(kr.Gaps) > 0 {
		s.Keys.PutGaps(kr.Key, kr.Gaps)
	} else if known && len(s.Keys.Gaps(kr.Key)) > 0 {
		s.Keys.Delete(kr.Key)
	}
	s.Keys.Put(kr.Key, next)
	return true
}

// apply makes the range this Set's own. It takes nobody's word but the map's:
// the newest one that is known must give the range to this Set, and no map after
// the one that took it away last time does so without a commit.
func (c Activate) apply(s *State, index uint64, _ *Reply) Refusal {
	in, refusal := s.inAt(c.Move, c.Part)
	switch {
	case refusal != OK:
		return refusal
	case !s.validMap(c.Published):
		return RefusedInvalid
	case in == nil || in.Phase == InDiscarded:
		return RefusedOldPart
	case in.Phase == InActive:
		s.learn(index, c.Published)
		return OK
	case sets.OverlapAny(s.Meta.Ranges, in.Range):
		return RefusedRange
	case !sets.CoverAll(s.newest(c.Published).Map.Owned(s.Meta.Genesis.Set), in.Range) && !s.Bugs.ActivateBeforeCommit:
		return RefusedDirectory
	}
	s.Meta.Ranges = sets.With(s.Meta.Ranges, in.Range)
	active := *in
	active.Phase = InActive
	s.Meta.In[c.Move] = &active
	s.learn(index, c.Published)
	s.Meta.RouteVersion = index
	return OK
}

// apply gives up what came in for a part that was aborted, or that is over for all that
// is known of it. What the newest map gives to this Set was committed, and is never given up.
func (c Discard) apply(s *State, _ uint64, _ *Reply) Refusal {
	in, refusal := s.inAt(c.Move, c.Part)
	switch {
	case refusal != OK:
		return refusal
	case in == nil:
		s.In[c.Move] = &Incoming{Move: c.Move, Part: c.Part, Phase: InDiscarded}
		return OK
	case in.Phase == InActive:
		return RefusedRange
	case in.Phase == InImporting && sets.OverlapAny(s.Published.Map.Owned(s.Genesis.Set), in.Range):
		return RefusedDirectory
	}
	over := *in
	over.Phase = InDiscarded
	s.In[c.Move] = &over
	return OK
}

// apply forgets moves that are over.
func (c EndMove) apply(s *State, _ uint64, _ *Reply) Refusal {
	m := &s.Meta
	for id, o := range m.Out {
		if id <= c.Move && o.holds() {
			return RefusedHeld
		}
	}
	for id, in := range m.In {
		if id <= c.Move && in.Phase == InImporting {
			return RefusedHeld
		}
	}
	for id := range m.Out {
		if id <= c.Move {
			delete(m.Out, id)
		}
	}
	for id := range m.In {
		if id <= c.Move {
			delete(m.In, id)
		}
	}
	m.MovesEnded = max(m.MovesEnded, c.Move)
	return OK
}

// apply forgets what is left of ranges that went away.
func (c Sweep) apply(s *State, _ uint64, _ *Reply) Refusal {
	if len(c.Keys) > SweepMax {
		return RefusedInvalid
	}
	for _, k := range c.Keys {
		if s.Owns(k) || s.In.have(k) {
			return RefusedRange
		}
	}
	for _, k := range c.Keys {
		s.Keys.Delete(k)
	}
	return OK
}

func (all Incomings) have(k terms.Key) bool {
	for _, in := range all {
		if in.Phase == InImporting && in.Range.Contains(k.Space, k.Position()) {
			return true
		}
	}
	return false
}
