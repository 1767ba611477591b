package state

import (
	"cmp"
	"slices"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
)

// OutPhase is the phase of a migration chunk in its source Set.
type OutPhase uint8

const (
	// OutFrozen means that this Set rejects changes to the migrating keys.
	OutFrozen OutPhase = 1
	// OutSealed means that this Set has promised to reject changes to the migrating keys until the
	// directory commits or aborts the chunk.
	OutSealed OutPhase = 2
	// OutThawed means that the migration chunk was aborted, and this Set serves its keys again.
	OutThawed OutPhase = 3
	// OutGone means that the range belongs to the target Set.
	OutGone OutPhase = 4
)

func (p OutPhase) String() string {
	return terms.NameOf("phase", uint8(p), []string{OutFrozen: "frozen", OutSealed: "sealed", OutThawed: "thawed", OutGone: "gone"})
}

// Outgoing is the latest chunk of a migration out of this Set.
type Outgoing struct {
	Move sets.MoveID
	Part sets.Part
	// Range and To are zero if the migration chunk was aborted before its Freeze command arrived.
	Range sets.Range
	To    string
	Phase OutPhase
	// Waiting lists, in ascending order, the sessions that may still be serving the migrating keys.
	// It starts with all section owners. A session is removed when it reports its final counters or
	// ends. The migration proceeds only once the list is empty.
	Waiting []terms.SessionID
	// Vacated lists the sections whose AllocSvr crashed after it had stopped serving the migrating
	// keys. Those keys get no gap, because their last issued numbers are known. The list is sorted
	// by section, then epoch.
	Vacated []OwnedSection
	// Frozen is the Raft index at which the range was frozen.
	Frozen uint64
}

func (o *Outgoing) holds() bool { return o.Phase == OutFrozen || o.Phase == OutSealed }

// Outgoings holds the latest chunk of each migration out of this Set.
type Outgoings map[sets.MoveID]*Outgoing

// holding returns the migration chunk that currently blocks changes to the key, or nil.
func (out Outgoings) holding(k terms.Key) *Outgoing {
	for _, o := range out {
		if o.holds() && o.Range.Contains(k.Space, k.Position()) {
			return o
		}
	}
	return nil
}

// outAt returns the outgoing migration chunk that a command refers to, or nil if the chunk is new.
// It rejects the command if the migration has ended, a later chunk has been seen, or an earlier
// chunk has not ended.
func (m *Meta) outAt(move sets.MoveID, p sets.Part) (o *Outgoing, refusal Refusal) {
	if move == 0 || p == 0 {
		return nil, RefusedInvalid
	}
	o = m.Out[move]
	switch {
	case move <= m.MovesEnded || (o != nil && o.Part > p):
		return nil, RefusedOldPart
	case o != nil && o.Part < p:
		if o.holds() {
			return nil, RefusedOldPart
		}
		return nil, OK
	}
	return o, OK
}

func (c Freeze) apply(s *State, index uint64, _ *Reply) Refusal {
	m := &s.Meta
	o, refusal := m.outAt(c.Move, c.Part)
	switch {
	case refusal != OK:
		return refusal
	case !validText(c.To) || c.To == m.Genesis.Set || c.Range.Lo > c.Range.Last:
		return RefusedInvalid
	case o != nil && o.Phase == OutThawed:
		return RefusedThawed
	case o != nil && (o.Range != c.Range || o.To != c.To):
		return RefusedOldPart
	case o != nil:
		return OK
	case !sets.CoverAll(m.Ranges, c.Range) || m.Out.overlap(c.Range):
		return RefusedRange
	}
	s.unpackFrozen(index, c.Range)
	m.Out[c.Move] = &Outgoing{
		Move: c.Move, Part: c.Part, Range: c.Range, To: c.To, Phase: OutFrozen, Waiting: m.owners(), Frozen: index,
	}
	return OK
}

func (out Outgoings) overlap(r sets.Range) bool {
	for _, o := range out {
		if o.holds() && o.Range.Overlaps(r) {
			return true
		}
	}
	return false
}

func (m *Meta) owners() []terms.SessionID {
	var all []terms.SessionID
	for i := range m.Sections {
		if o := m.Sections[i].Owner; o != 0 {
			all = append(all, o)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func (c Thaw) apply(s *State, _ uint64, _ *Reply) Refusal {
	o, refusal := s.outAt(c.Move, c.Part)
	switch {
	case refusal != OK:
		return refusal
	case o == nil && !c.Forced:
		return RefusedOldPart
	case o == nil:
		s.Meta.Out[c.Move] = &Outgoing{Move: c.Move, Part: c.Part, Phase: OutThawed}
		return OK
	case o.Phase == OutThawed:
		return OK
	case o.Phase == OutGone:
		return RefusedRange
	case o.Phase == OutSealed && !c.Forced && !s.Bugs.ThawAfterSeal:
		return RefusedSealed
	}
	s.Meta.Out[c.Move] = o.thawed()
	return OK
}

func (o *Outgoing) thawed() *Outgoing {
	return &Outgoing{Move: o.Move, Part: o.Part, Range: o.Range, To: o.To, Phase: OutThawed, Frozen: o.Frozen}
}

func (c Seal) apply(s *State, _ uint64, _ *Reply) Refusal {
	o, refusal := s.outAt(c.Move, c.Part)
	switch {
	case refusal != OK:
		return refusal
	case o == nil:
		return RefusedOldPart
	case o.Phase == OutThawed:
		return RefusedThawed
	case o.Phase != OutFrozen:
		return OK
	case len(o.Waiting) > 0 && !s.Bugs.SealWhileWaiting:
		return RefusedWaiting
	}
	sealed := *o
	sealed.Phase, sealed.Waiting = OutSealed, nil
	s.Meta.Out[c.Move] = &sealed
	return OK
}

// apply removes a migrated range from this Set, but only if the newest known Set map assigns it to
// the target Set.
func (c Drop) apply(s *State, index uint64, _ *Reply) Refusal {
	m := &s.Meta
	o, refusal := m.outAt(c.Move, c.Part)
	switch {
	case refusal != OK:
		return refusal
	case !m.validMap(c.Published):
		return RefusedInvalid
	case o == nil:
		return RefusedOldPart
	case o.Phase == OutThawed:
		return RefusedThawed
	case o.Phase == OutGone:
		m.cacheMap(index, c.Published)
		return OK
	case o.Phase == OutFrozen:
		return RefusedWaiting
	case !sets.CoverAll(m.newest(c.Published).Map.Owned(o.To), o.Range):
		return RefusedDirectory
	}
	m.Ranges = sets.Without(m.Ranges, o.Range)
	m.Out[c.Move] = &Outgoing{Move: o.Move, Part: o.Part, Range: o.Range, To: o.To, Phase: OutGone, Frozen: o.Frozen}
	m.cacheMap(index, c.Published)
	m.RouteVersion = index
	return OK
}

// vacateUnless records that an AllocSvr has stopped serving a chunk of migrating keys. It refuses
// if the AllocSvr has just reported an invalid counter for any of them.
func (out Outgoings) vacateUnless(contradicted []terms.Key, session terms.SessionID, op *Op) Refusal {
	o := out[op.Move]
	if o != nil && slices.ContainsFunc(contradicted, func(k terms.Key) bool { return o.Range.Contains(k.Space, k.Position()) }) {
		return RefusedCur
	}
	if o == nil || o.Part != op.Part || !o.holds() {
		return RefusedOldPart
	}
	out.stopWaiting(o, session)
	return OK
}

// hasReleasedRange reports whether the key is migrating and the given AllocSvr has confirmed that
// it no longer serves the key.
func (out Outgoings) hasReleasedRange(session terms.SessionID, k terms.Key) bool {
	o := out.holding(k)
	if o == nil {
		return false
	}
	_, waits := slices.BinarySearch(o.Waiting, session)
	return !waits
}

func (out Outgoings) stopWaiting(o *Outgoing, session terms.SessionID) {
	if at, ok := slices.BinarySearch(o.Waiting, session); ok {
		left := *o
		left.Waiting = slices.Concat(o.Waiting[:at], o.Waiting[at+1:])
		out[o.Move] = &left
	}
}

// endWaiting updates the outgoing migrations when a session ends. The numbers that it had reserved
// for migrating keys become gaps, unless it had already reported its final counters.
func (s *State) endWaiting(session terms.SessionID) {
	for _, o := range s.Meta.Out {
		if !o.holds() {
			continue
		}
		if _, waits := slices.BinarySearch(o.Waiting, session); waits {
			s.Out.stopWaiting(o, session)
			continue
		}
		owned := s.Owned(session)
		if len(owned) == 0 || s.Bugs.ForgetVacated {
			continue
		}
		for i := range owned {
			owned[i].Epoch = s.Sections[owned[i].Section].reservingEpoch()
		}
		left := *o
		left.Vacated = slices.Concat(o.Vacated, owned)
		slices.SortFunc(left.Vacated, compareSections)
		s.Meta.Out[o.Move] = &left
	}
}

func compareSections(a, b OwnedSection) int {
	return cmp.Or(cmp.Compare(a.Section, b.Section), cmp.Compare(a.Epoch, b.Epoch))
}

// vacated reports whether the key is migrating and its crashed owner had already reported the key's
// final value.
func (out Outgoings) vacated(sec terms.Section, e terms.Epoch, k terms.Key) bool {
	o := out.holding(k)
	if o == nil {
		return false
	}
	_, ok := slices.BinarySearchFunc(o.Vacated, OwnedSection{Section: sec, Epoch: e}, compareSections)
	return ok
}
