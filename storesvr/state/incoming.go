package state

import (
	"maps"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
)

// InPhase is the phase of a migration chunk in its target Set.
type InPhase uint8

const (
	// InImporting means that records are being imported, and this Set does not serve the range yet.
	InImporting InPhase = 1
	// InActive means that this Set became the range's owner. The range may have migrated again
	// since.
	InActive InPhase = 2
	// InDiscarded means that the migration chunk was aborted, and its imported records will never
	// be served.
	InDiscarded InPhase = 3
)

func (p InPhase) String() string {
	return terms.NameOf("phase", uint8(p), []string{InImporting: "importing", InActive: "active", InDiscarded: "discarded"})
}

// Incoming is the latest chunk of a migration into this Set.
type Incoming struct {
	Move sets.MoveID
	Part sets.Part
	// Range and From are zero if the migration chunk was aborted before its first import arrived.
	Range sets.Range
	From  string
	Phase InPhase
	// Keys counts the imported records that changed the state. It is informational only.
	Keys uint64
}

// Incomings holds the latest chunk of each migration into this Set.
type Incomings map[sets.MoveID]*Incoming

// inAt returns the incoming migration chunk that a command refers to, or nil if the chunk is new.
// It rejects commands that arrive out of order.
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

// apply stores the records of keys that are migrating into this Set, and clears their range
// reservations. If a key already has a record, the one with the higher counter is kept, because
// counters never decrease. Two records with the same counter also have the same gaps.
func (c Import) apply(s *State, _ uint64, rep *Reply) Refusal {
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
	case (sets.OverlapAny(s.Meta.Ranges, c.Range) || (in == nil && s.In.overlap(c.Range))) && !s.Bugs.ImportStalePart:
		return RefusedRange
	case c.lowersUnusedKeys(&s.Meta):
		rep.Detail = "the space's unused keys start at 1 here, but above a restore margin in the source"
		return RefusedInvalid
	}
	next := Incoming{Move: c.Move, Part: c.Part, Range: c.Range, From: c.From, Phase: InImporting}
	if in != nil {
		next = *in
	}
	for i := range c.Records {
		if s.mergeRecord(&c.Records[i]) {
			next.Keys++
		}
	}
	if !s.Bugs.ForgetUntouched {
		s.learnUntouched(&c)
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

// mergeRecord stores a record from another Set unless the local one is at least as new, and reports
// whether anything changed. Earlier restores of this Set lost none of the key's data, so their
// margins are not added to the counter.
func (s *State) mergeRecord(kr *KeyedRecord) bool {
	old, known := s.Keys.Get(kr.Key)
	next := kr.record()
	if !s.Bugs.AddMarginToImports {
		next.Margins = s.Meta.Margins
	}
	if known && old.Floor >= next.Floor && !s.Bugs.OverwriteFloors {
		// Keep the local counter, which is at least as high, but release its reserved numbers.
		if s.Bugs.KeepLeftovers {
			return false
		}
		kept := old.releasedAt(old.Floor)
		kept.Moved, kept.Margins = true, next.Margins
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
	s.reportChange(kr.Key, next)
	return true
}

// apply makes this Set the owner of a migrated range, but only if the newest known Set map assigns
// the range to it. Such a map proves that the directory has committed the chunk.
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
		s.cacheMap(index, c.Published)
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
	s.cacheMap(index, c.Published)
	s.Meta.RouteVersion = index
	return OK
}

// apply abandons the import of a chunk of keys. It refuses if the directory has already made this
// Set their owner.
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
	maps.DeleteFunc(m.Out, func(id sets.MoveID, _ *Outgoing) bool { return id <= c.Move })
	maps.DeleteFunc(m.In, func(id sets.MoveID, _ *Incoming) bool { return id <= c.Move })
	m.MovesEnded = max(m.MovesEnded, c.Move)
	return OK
}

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
