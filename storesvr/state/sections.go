package state

import (
	"cmp"
	"slices"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// Clean reports whether a section's ownership period (epoch) has ended and needs no crash cleanup.
// If so, the counter values stored in that period are final.
func (m *Meta) Clean(sec terms.Section, e terms.Epoch) bool {
	if int(sec) >= len(m.Sections) {
		return false
	}
	st := &m.Sections[sec]
	return e <= st.Epoch && !m.held(sec, e) && !slices.Contains(st.Unclean, e)
}

// held reports whether the reservations of the given epoch are still valid, because the section's
// owner or its parcel has them.
func (m *Meta) held(sec terms.Section, e terms.Epoch) bool {
	st := &m.Sections[sec]
	return (st.Owner != 0 || st.Packed) && st.reservingEpoch() == e
}

func (c Assign) apply(s *State, index uint64, rep *Reply) Refusal {
	for _, a := range c.Assignments {
		if int(a.Section) >= len(s.Meta.Sections) || s.Meta.Sections[a.Section].Owner != 0 || !s.Eligible(a.To) {
			continue
		}
		s.give(index, a.Section, a.To)
		rep.Applied = append(rep.Applied, a)
	}
	return OK
}

// give assigns a section in a new epoch. The new epoch fences off the operations of earlier owners,
// and, unless the section is packed, makes each key's next reservation go through acquired.
func (s *State) give(index uint64, sec terms.Section, to terms.SessionID) {
	st := &s.Meta.Sections[sec]
	st.Owner = to
	if !s.Bugs.ReuseEpoch || st.Epoch == 0 {
		st.Epoch++
	}
	s.sectionChanged(index, st)
}

// release records an orderly handover of a section without a parcel. The stored counter of every
// key in the section is then taken as its last issued number.
func (s *State) release(index uint64, sec terms.Section, next terms.SessionID) {
	s.Sections[sec].Inherited = 0
	s.setParcel(sec, nil)
	s.reassign(index, sec, next)
}

// reassign takes a section from its owner, and gives it to the next session if that is eligible.
func (s *State) reassign(index uint64, sec terms.Section, next terms.SessionID) {
	st := &s.Meta.Sections[sec]
	st.Owner = 0
	s.sectionChanged(index, st)
	if s.Eligible(next) {
		s.give(index, sec, next)
	}
}

// lose records that a section's owner disappeared without a handover, so that its reserved numbers
// become gaps. The owner of a packed section has issued nothing, so its parcel waits for the next.
func (s *State) lose(index uint64, sec terms.Section) {
	st := &s.Meta.Sections[sec]
	if !st.Packed {
		s.LostEpochs[sec] = st.Epoch
		if s.Bugs.ForgetInheritance {
			st.Inherited = 0
		}
		if e := st.reservingEpoch(); !slices.Contains(st.Unclean, e) {
			// Copy the slice, because a snapshot may share it.
			st.Unclean = append(slices.Clone(st.Unclean), e)
		}
		st.Inherited = 0
		s.setParcel(sec, nil)
	}
	s.reassign(index, sec, 0)
}

func (m *Meta) sectionChanged(index uint64, st *SectionState) {
	st.Changed = index
	m.RouteVersion = index
}

func (c SettleMany) apply(s *State, index uint64, rep *Reply) Refusal {
	first := OK
	for _, step := range c.Steps {
		first = cmp.Or(first, step.apply(s, index, rep))
	}
	return first
}

func (c Settle) apply(s *State, _ uint64, _ *Reply) Refusal {
	if int(c.Section) >= len(s.Meta.Sections) {
		return RefusedInvalid
	}
	st := &s.Meta.Sections[c.Section]
	if s.held(c.Section, c.Epoch) {
		return RefusedHeld
	}
	at := slices.Index(st.Unclean, c.Epoch)
	if at < 0 {
		return RefusedEpoch
	}
	// Records of an earlier epoch may still be read as reservations of this one.
	if c.Done && slices.ContainsFunc(st.Grants, func(g Grant) bool { return g.To == c.Epoch }) {
		return RefusedHeld
	}
	for _, k := range c.Keys {
		// Skip keys that have migrated to another Set. Recording a gap would increase the obsolete
		// local counter, which could then win over the real one if the key migrated back.
		if k.Section(s.Meta.Genesis.Sections) != c.Section || (!s.Owns(k) && !s.Bugs.SettleLeftovers) {
			continue
		}
		if !s.Bugs.DropGrants {
			s.keys().store(k)
		}
		rec, _ := s.record(k)
		// A grant may have passed the key on to an owner that was lost too.
		lostAgain := len(st.Grants) > 0 && slices.Contains(st.Unclean, rec.Epoch)
		switch {
		case rec.Epoch != c.Epoch && !lostAgain, rec.Floor == rec.Bound:
		case s.Out.vacated(c.Section, rec.Epoch, k) && !s.Bugs.SkipVacated:
			// The AllocSvr reported this key's last issued number before it crashed, so there is no
			// gap. Release the reserved numbers now, because aborting the migration would erase the
			// evidence of that report.
			s.put(k, rec.releasedAt(rec.Floor))
		case !s.Out.vacated(c.Section, rec.Epoch, k):
			s.put(k, s.declareLost(c.Section, k, rec))
		}
	}
	if c.Done {
		st.Unclean = slices.Concat(st.Unclean[:at], st.Unclean[at+1:])
		st.dropGrants(c.Epoch)
	}
	return OK
}
