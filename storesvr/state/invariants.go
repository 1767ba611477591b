package state

import (
	"slices"

	"github.com/seqsvr/seqsvr/internal/invariants"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// Tests check these invariants at each write and after each command, so that a fault shows where it
// happens. Check examines a whole state instead.

func (s *State) checksInvariants() bool { return invariants.Enabled && s.Bugs == Bugs{} }

// assertWrite checks a record against the one that it is about to replace.
func (s *State) assertWrite(k terms.Key, rec Record) {
	old, _ := s.Keys.Get(k)
	granted, _ := s.granted(k, old)
	sec := k.Section(s.Genesis.Sections)
	var broken string
	switch {
	case rec.Floor > rec.Bound || rec.Bound > terms.MaxSeq:
		broken = "floor ≤ bound ≤ the last number"
	case rec.Epoch == 0 && rec.Floor != rec.Bound:
		broken = "a released key has no reservation"
	case rec.Epoch > s.Sections[sec].Epoch:
		broken = "a reservation's epoch has begun"
	case rec.Floor < old.Floor:
		broken = "the floor never falls"
	case rec.Epoch != 0 && rec.Epoch == old.Epoch && rec.Bound < old.Bound:
		broken = "only a release lowers the bound"
	// The granted form of a record is exempt: its epoch may have ended without touching the key.
	case rec != granted && rec.Floor < rec.Bound && !s.held(sec, rec.Epoch) && !slices.Contains(s.Sections[sec].Unclean, rec.Epoch):
		broken = "a new reservation is held or lost"
	default:
		return
	}
	invariants.Violated("%s: key %v changes from %+v to %+v in the section %+v", broken, k, old, rec, s.Sections[sec])
}

// assertSections checks the grants and parcels after a command.
func (s *State) assertSections(c Command) {
	for i := range s.Sections {
		sec, st := terms.Section(i), &s.Sections[i]
		if err := checkSection(&s.Meta, sec); err != nil {
			invariants.Violated("after %T: %v", c, err)
		}
		if len(st.Unclean) > 0 && s.held(sec, st.Unclean[len(st.Unclean)-1]) {
			invariants.Violated("after %T: an epoch of section %d is both held and lost: %+v", c, sec, *st)
		}
		for j := range st.Grants {
			if g := &st.Grants[j]; st.grantOf(g.Space, g.Lost) != g {
				invariants.Violated("after %T: an epoch of section %d is granted twice: %+v", c, sec, st.Grants)
			}
		}
	}
	for sec := range s.Parcels {
		if st := &s.Sections[sec]; st.Owner == 0 && !st.Packed {
			invariants.Violated("after %T: section %d has a parcel that nobody packs or awaits: %+v", c, sec, *st)
		}
	}
}
