package state

import (
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
)

// Check verifies the invariants of the Set's metadata. It also verifies every key if s.Keys
// supports iteration, as MapKeys does. It is used by tests and the verify command.
func Check(s *State) error {
	m := &s.Meta
	if m.Genesis.Sections != uint32(len(m.Sections)) {
		return fmt.Errorf("state: %d sections kept, %d at bootstrap", len(m.Sections), m.Genesis.Sections)
	}
	if everywhere := m.UntouchedEverywhere(); everywhere < m.Margins || everywhere > m.Untouched || m.Untouched > terms.MaxSeq || m.LeaseMax < m.Lease {
		return fmt.Errorf("state: margins of %d with untouched keys at %d, leases of %v with the longest of %v", m.Margins, m.Untouched, m.Lease, m.LeaseMax)
	}
	if err := m.Users.Check(); err != nil {
		return fmt.Errorf("state: %w", err)
	}
	for id, ses := range m.Sessions {
		if ses.ID != id || id == 0 || id > m.NextSession || ses.Incarnation == 0 || ses.Acted > ses.Incarnation || ses.Changed > m.RouteVersion {
			return fmt.Errorf("state: session %d is kept as %+v with the last one given out being %d", id, *ses, m.NextSession)
		}
	}
	for i := range m.Sections {
		if err := checkSection(m, terms.Section(i)); err != nil {
			return err
		}
	}
	if err := checkSets(m); err != nil {
		return err
	}
	each, ok := s.Keys.(listedKeys)
	if !ok {
		return nil
	}
	var err error
	each.Each(func(k terms.Key, rec Record) bool {
		err = CheckKey(s, k, rec, s.Keys.Gaps(k))
		return err == nil
	})
	return err
}

func checkSection(m *Meta, sec terms.Section) error {
	st := &m.Sections[sec]
	switch {
	case st.Owner != 0 && m.Sessions[st.Owner] == nil:
		return fmt.Errorf("state: section %d is owned by session %d, which does not exist", sec, st.Owner)
	case st.Owner != 0 && st.Epoch == 0:
		return fmt.Errorf("state: section %d is owned at epoch 0", sec)
	case st.Inherited > st.Epoch || st.Packed && st.Inherited == 0 || st.Inherited != 0 && st.Owner == 0 && !st.Packed:
		return fmt.Errorf("state: section %d has reservations that nobody holds: %+v", sec, *st)
	case st.Changed > m.RouteVersion:
		return fmt.Errorf("state: section %d changed at %d, after route version %d", sec, st.Changed, m.RouteVersion)
	}
	last := terms.Epoch(0)
	for _, e := range st.Unclean {
		if e <= last || e > st.Epoch || (e == st.Epoch && st.Owner != 0) {
			return fmt.Errorf("state: section %d at epoch %d lists unclean epochs %v", sec, st.Epoch, st.Unclean)
		}
		last = e
	}
	for _, g := range st.Grants {
		if !slices.Contains(st.Unclean, g.Lost) || g.To <= g.Lost || g.To > st.Epoch || g.Step == 0 {
			return fmt.Errorf("state: section %d at epoch %d with unclean epochs %v has the grant %+v", sec, st.Epoch, st.Unclean, g)
		}
	}
	return nil
}

// CheckKey verifies the invariants of one key.
func CheckKey(s *State, k terms.Key, rec Record, gaps []Gap) error {
	rec, gaps = s.Granted(k, rec, gaps)
	bad := func(what string) error {
		return fmt.Errorf("state: key %v: %s: record %+v, gap list %+v", k, what, rec, gaps)
	}
	epoch := s.Meta.Sections[k.Section(s.Meta.Genesis.Sections)].Epoch
	switch {
	case rec.Floor > rec.Bound || rec.Bound > terms.MaxSeq:
		return bad("want floor ≤ bound ≤ the last number")
	case rec.Epoch == 0 && rec.Floor != rec.Bound:
		return bad("released, but its floor and bound differ")
	case rec.Epoch > epoch:
		return bad(fmt.Sprintf("acquired after the section's epoch %d", epoch))
	case rec.Margins > s.Meta.Margins:
		return bad(fmt.Sprintf("margins above the set's %d", s.Meta.Margins))
	case rec.Epoch != 0 && s.held(k.Section(s.Meta.Genesis.Sections), rec.Epoch) && (rec.Margins != s.Meta.Margins || s.Meta.Closed != ""):
		return bad("held by a live owner, but not written since the set was closed")
	case rec.Epoch != 0 && rec.Moved:
		return bad("acquired, but still marked as moved")
	}
	if err := checkGaps(rec, gaps); err != nil {
		return bad(err.Error())
	}
	return nil
}

func checkGaps(rec Record, gaps []Gap) error {
	if len(gaps) > GapsMax {
		return errors.New("too many gaps")
	}
	last := Gap{}
	for i, g := range gaps {
		switch {
		case g.From == 0 || g.From > g.To || g.From <= last.To:
			return errors.New("gaps out of order")
		case g.From == last.To+1 && g.Cause == last.Cause && !last.Merged:
			return errors.New("adjacent gaps are not combined")
		case g.Merged && i > 0:
			return errors.New("a gap other than the oldest is merged")
		}
		last = g
	}
	if last.To > rec.Floor {
		return errors.New("gap above the floor")
	}
	if atFloor := len(gaps) > 0 && last.To == rec.Floor; atFloor != rec.GapAtFloor {
		return errors.New("the gap-at-floor flag does not match the gaps")
	}
	return nil
}

func checkSets(m *Meta) error {
	whole := sets.WholeSpaces(m.Spaces())
	if !sets.IsNormal(m.Ranges) {
		return fmt.Errorf("state: own ranges %v are not in normal form", m.Ranges)
	}
	for _, r := range m.Ranges {
		if !sets.CoverAll(whole, r) {
			return fmt.Errorf("state: own range %v is outside every space", r)
		}
	}
	if err := checkMaps(m); err != nil {
		return err
	}
	var held []sets.Range
	for id, o := range m.Out {
		if err := checkOut(m, id, o); err != nil {
			return fmt.Errorf("state: outgoing part %+v of move %d: %w", *o, id, err)
		}
		if !o.holds() {
			continue
		}
		if sets.OverlapAny(held, o.Range) {
			return fmt.Errorf("state: range %v is frozen for two moves", o.Range)
		}
		held = append(held, o.Range)
	}
	var coming []sets.Range
	for id, in := range m.In {
		if err := checkIn(m, id, in); err != nil {
			return fmt.Errorf("state: incoming part %+v of move %d: %w", *in, id, err)
		}
		if in.Phase != InImporting {
			continue
		}
		if sets.OverlapAny(coming, in.Range) {
			return fmt.Errorf("state: range %v comes in for two moves", in.Range)
		}
		coming = append(coming, in.Range)
	}
	return nil
}

func checkMaps(m *Meta) error {
	if err := m.Published.Validate(); err != nil {
		return fmt.Errorf("state: %w", err)
	}
	if len(m.Published.Spaces) > 0 && !startsWith(m.Published.Spaces, m.Genesis.Spaces) {
		return errors.New("state: the map's spaces differ from those the set was bootstrapped with")
	}
	if m.Published.Map.Version != 0 {
		if err := m.Published.Map.Validate(m.Spaces()); err != nil {
			return fmt.Errorf("state: %w", err)
		}
	}
	if (m.Directory != nil) != m.Genesis.Directory {
		return errors.New("state: the directory's presence does not match the bootstrap configuration")
	}
	if m.Directory == nil {
		return nil
	}
	if err := m.Directory.Check(); err != nil {
		return fmt.Errorf("state: %w", err)
	}
	if !reflect.DeepEqual(m.Directory.Published, m.Published) {
		return errors.New("state: the map is not the directory's")
	}
	return nil
}

func checkOut(m *Meta, id sets.MoveID, o *Outgoing) error {
	switch {
	case o.Move != id || id == 0 || o.Part == 0 || id <= m.MovesEnded:
		return fmt.Errorf("invalid move or part ID; moves up to %d have ended", m.MovesEnded)
	case o.Phase < OutFrozen || o.Phase > OutGone:
		return errors.New("no such phase")
	case o.Range.Lo > o.Range.Last:
		return errors.New("its range is empty")
	case o.holds() && !sets.CoverAll(m.Ranges, o.Range):
		return errors.New("it is not in the own ranges")
	case o.Phase != OutFrozen && len(o.Waiting) > 0:
		return errors.New("sessions wait in this phase")
	case !o.holds() && len(o.Vacated) > 0:
		return errors.New("epochs are kept in this phase")
	case !slices.IsSortedFunc(o.Vacated, compareSections):
		return errors.New("vacated epochs out of order")
	}
	for i, s := range o.Waiting {
		if m.Sessions[s] == nil || (i > 0 && o.Waiting[i-1] >= s) {
			return fmt.Errorf("session %d waits, but does not exist or is out of order", s)
		}
	}
	return nil
}

func checkIn(m *Meta, id sets.MoveID, in *Incoming) error {
	switch {
	case in.Move != id || id == 0 || in.Part == 0 || id <= m.MovesEnded:
		return fmt.Errorf("invalid move or part ID; moves up to %d have ended", m.MovesEnded)
	case in.Phase < InImporting || in.Phase > InDiscarded:
		return errors.New("no such phase")
	case in.Range.Lo > in.Range.Last:
		return errors.New("its range is empty")
	case in.Phase == InImporting && sets.OverlapAny(m.Ranges, in.Range):
		return errors.New("it overlaps the own ranges")
	}
	return nil
}

// listedKeys is the optional method of Keys without which Check examines only the metadata.
type listedKeys interface {
	Each(func(terms.Key, Record) bool)
}

var _ listedKeys = (*MapKeys)(nil)
