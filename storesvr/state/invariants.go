package state

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// Tests check these invariants at each write and after each command, so that a fault shows where it
// happens. Check examines a whole state instead.

// invariantsEnabled is true in a test binary, unless it runs benchmarks. There is no build tag, so that every
// test has the checks, and the tests share their compiled packages with the binaries. Production pays one branch for each check.
var invariantsEnabled = testing.Testing() && !slices.ContainsFunc(os.Args, func(arg string) bool { return strings.HasPrefix(arg, "-test.bench=") })

// violated panics with a description of a broken invariant.
func violated(format string, args ...any) {
	panic("invariant violated: " + fmt.Sprintf(format, args...))
}

func (s *State) checksInvariants() bool { return invariantsEnabled && s.Bugs == Bugs{} }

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
	violated("%s: key %v changes from %+v to %+v in the section %+v", broken, k, old, rec, s.Sections[sec])
}

// assertSections checks the grants and parcels after a command.
func (s *State) assertSections(c Command) {
	for i := range s.Sections {
		sec, st := terms.Section(i), &s.Sections[i]
		if err := checkSection(&s.Meta, sec); err != nil {
			violated("after %T: %v", c, err)
		}
		if len(st.Unclean) > 0 && s.held(sec, st.Unclean[len(st.Unclean)-1]) {
			violated("after %T: an epoch of section %d is both held and lost: %+v", c, sec, *st)
		}
		for j := range st.Grants {
			if g := &st.Grants[j]; st.grantOf(g.Space, g.Lost) != g {
				violated("after %T: an epoch of section %d is granted twice: %+v", c, sec, st.Grants)
			}
		}
	}
	for sec := range s.Parcels {
		if st := &s.Sections[sec]; st.Owner == 0 && !st.Packed {
			violated("after %T: section %d has a parcel that nobody packs or awaits: %+v", c, sec, *st)
		}
	}
}
