package leader

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/lease"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/parcel"
)

func newSituation(owners ...terms.SessionID) *situation {
	m := &state.Meta{Sessions: map[terms.SessionID]*state.SessionState{}, Draining: map[string]bool{}}
	s := &situation{
		now: time.Hour, meta: m, attached: map[terms.SessionID]bool{}, loads: map[terms.SessionID]*load{},
		moves: map[terms.Section]move{}, movedAt: map[terms.Section]time.Duration{}, holdOff: func(string) bool { return false }, silent: func(terms.SessionID) bool { return false },
	}
	for _, o := range owners {
		m.Sections = append(m.Sections, state.SectionState{Owner: o, Epoch: 1})
		if o != 0 {
			s.join(o)
		}
	}
	return s
}

func (s *situation) join(id terms.SessionID) {
	s.meta.Sessions[id] = &state.SessionState{ID: id, Incarnation: 1, Node: string(rune('a' + id))}
	s.attached[id] = true
}

func TestUnownedSectionsAreAssignedOnlyToConnectedSessions(t *testing.T) {
	s := newSituation(0, 0)
	s.join(1)
	s.attached = map[terms.SessionID]bool{}
	if d := decide(s); len(d.assign) != 0 {
		t.Fatalf("assigned to nobody's stream: %+v", d)
	}
	s.attached[1] = true
	if d := decide(s); len(d.assign) != 2 || d.assign[0].To != 1 {
		t.Fatalf("%+v", d)
	}
}

func TestPackedSectionsAreAssignedAsFastAsTheyAreLoaded(t *testing.T) {
	var b parcel.Builder
	for uid := range uint64(loadingKeysMax / 2) {
		b.Add(parcel.Counter{Key: terms.Key{Space: 1, Hi: uid}, Cur: 1, Bound: 1})
	}
	parts := b.Parts()
	s := newSituation(make([]terms.SessionID, 7)...)
	s.meta.Parcels = map[terms.Section][]string{}
	for sec := range terms.Section(6) { // The last section has nothing to load.
		s.meta.Sections[sec].Packed, s.meta.Parcels[sec] = true, parts
	}
	step := func(want map[terms.SessionID]int, awaitsLoads bool) {
		t.Helper()
		d, got := decide(s), map[terms.SessionID]int{}
		for _, a := range d.assign {
			s.meta.Sections[a.Section].Owner = a.To
			got[a.To]++
		}
		if !maps.Equal(got, want) || d.awaitsLoads != awaitsLoads {
			t.Fatalf("assigned %v and waits: %v; want %v and %v", got, d.awaitsLoads, want, awaitsLoads)
		}
	}
	s.join(1)
	step(map[terms.SessionID]int{1: 3}, true)
	step(nil, true)
	s.join(2)
	step(map[terms.SessionID]int{2: 2}, true)
	for sec := range s.meta.Sections {
		if st := &s.meta.Sections[sec]; st.Owner != 0 {
			st.Packed = false
			delete(s.meta.Parcels, terms.Section(sec))
		}
	}
	step(map[terms.SessionID]int{1: 1, 2: 1}, false)
}

func TestLeaderExpiresSessionsBeforeAssigningSections(t *testing.T) {
	s := newSituation(1, 0)
	s.join(2)
	s.expired = []lease.Session{{ID: 1, Incarnation: 1}}
	d := decide(s)
	if len(d.expire) != 1 || len(d.assign)+len(d.revoke)+len(d.leave) != 0 {
		t.Fatalf("%+v", d)
	}
}

func TestHandoverEndsWhenSectionIsReassigned(t *testing.T) {
	s := newSituation(1, 2)
	s.moves[0] = move{section: 0, epoch: 1, from: 1, to: 2}
	s.moves[1] = move{section: 1, epoch: 1, from: 1, to: 2}
	d := decide(s)
	if len(d.over) != 1 || d.over[0].section != 1 {
		t.Fatalf("%+v", d)
	}
	s.meta.Sections[0].Epoch = 2
	if d := decide(s); len(d.over) != 2 {
		t.Fatalf("%+v", d)
	}
}

func TestSectionReturnsToOldOwnerIfPlannedNewOwnerIsDraining(t *testing.T) {
	s := newSituation(0, 1, 1, 1)
	s.join(2)
	s.join(3)
	s.meta.Draining[s.meta.Sessions[3].Node] = true
	s.moves[0] = move{section: 0, epoch: 1, from: 1, to: 3}
	if d := decide(s); len(d.assign) != 1 || d.assign[0] != (state.Assignment{Section: 0, To: 1}) {
		t.Errorf("%+v", d.assign)
	}
	s.meta.Draining[s.meta.Sessions[1].Node] = true
	if d := decide(s); len(d.assign) != 1 || d.assign[0].To != 2 {
		t.Errorf("%+v", d.assign)
	}
}

func TestLeavingSessionEndsOnlyAfterReleasingSections(t *testing.T) {
	s := newSituation(1, 2)
	s.meta.Sessions[1].Leaving = true
	d := decide(s)
	if len(d.leave) != 0 || len(d.revoke) != 1 || d.revoke[0].to != 2 {
		t.Fatalf("%+v", d)
	}
	s.meta.Sections[0].Owner = 2
	if d := decide(s); len(d.leave) != 1 || !d.leave[0].Done || d.leave[0].Session != 1 {
		t.Fatalf("%+v", d)
	}
}

func TestHandoverStartsOnlyIfBothSessionsAreConnected(t *testing.T) {
	for gone := range terms.SessionID(3) {
		s := newSituation(1, 1, 1, 1)
		s.join(2)
		s.loads[1] = &load{}
		s.force = true
		delete(s.attached, gone)
		d := decide(s)
		if want := gone == 0; (len(d.revoke) == 2) != want || !want && len(d.revoke) != 0 {
			t.Errorf("without session %d: %+v", gone, d.revoke)
		}
	}
}

func TestOnlyManualRebalanceGivesSectionsToNodeThatRecentlyFailed(t *testing.T) {
	for _, force := range []bool{false, true} {
		s := newSituation(1, 1, 1, 1, 1, 1, 1, 1)
		s.join(2)
		s.holdOff = func(node string) bool { return node == s.meta.Sessions[2].Node }
		s.loads[1] = &load{}
		s.force = force
		if d := decide(s); (len(d.revoke) == 4) != force {
			t.Errorf("force %v: %+v", force, d.revoke)
		}
	}
}

func TestReleasedSectionGoesToPlannedNextOwner(t *testing.T) {
	s := newSituation(1, 2)
	s.moves = map[terms.Section]move{3: {section: 3, epoch: 7, from: 1, to: 2}, 4: {section: 4, epoch: 7, from: 1, to: 9}}
	release := func(sec terms.Section, e terms.Epoch) state.Op {
		return state.Op{Kind: state.OpRelease, Section: sec, Epoch: e, Next: 77}
	}
	b := state.Batch{Session: 1, Ops: []state.Op{release(3, 7), release(3, 6), release(4, 7), release(5, 7), {Kind: state.OpReserve}}}
	s.fillNext(&b)
	for i, want := range []terms.SessionID{2, 0, 0, 0, 0} {
		if b.Ops[i].Next != want {
			t.Errorf("op %d: next %d, want %d", i, b.Ops[i].Next, want)
		}
	}
	other := state.Batch{Session: 5, Ops: []state.Op{release(3, 7)}}
	s.fillNext(&other)
	if other.Ops[0].Next != 0 {
		t.Error("a move of another session was followed")
	}
}

func TestReleasedSectionFollowsItsRequestIDsIfThatNodeCanServe(t *testing.T) {
	const planned, proposed terms.SessionID = 2, 3
	for name, c := range map[string]struct {
		change func(*situation)
		want   terms.SessionID
	}{
		"connected":         {func(*situation) {}, proposed},
		"no plan":           {func(s *situation) { clear(s.moves) }, proposed},
		"not yet probed":    {func(s *situation) { s.reach[proposed] = unchecked }, proposed},
		"not yet connected": {func(s *situation) { s.attached[proposed] = false }, proposed},
		"overdue":           {func(s *situation) { s.attached[proposed], s.now = false, s.returnBy }, planned},
		"disconnected":      {func(s *situation) { s.attached[proposed], s.loads[proposed] = false, &load{} }, planned},
		"silent":            {func(s *situation) { s.silent = func(id terms.SessionID) bool { return id == proposed } }, planned},
		"unreachable":       {func(s *situation) { s.reach[proposed] = unreachable }, planned},
		"leaving":           {func(s *situation) { s.meta.Sessions[proposed].Leaving = true }, planned},
		"the Set stops":     {func(s *situation) { s.releasing, s.moves = true, nil }, 0},
	} {
		s := newSituation(1, planned, proposed)
		s.moves[0] = move{epoch: 1, from: 1, to: planned}
		s.reach, s.returnBy = map[terms.SessionID]reach{}, s.now+returnWait
		c.change(s)
		b := state.Batch{Session: 1, Ops: []state.Op{{Kind: state.OpRelease, Epoch: 1, Next: proposed}}}
		if s.fillNext(&b); b.Ops[0].Next != c.want {
			t.Errorf("%s: next %d, want %d", name, b.Ops[0].Next, c.want)
		}
	}
}

func TestOnlyReplacedSessionsWithoutAnyUseEndEarly(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*situation, *state.SessionState)
		ends   bool
	}{
		"never used":        {func(*situation, *state.SessionState) {}, true},
		"not replaced":      {func(_ *situation, old *state.SessionState) { old.Node = "other" }, false},
		"connected":         {func(s *situation, old *state.SessionState) { s.attached[old.ID] = true }, false},
		"sent a heartbeat":  {func(s *situation, old *state.SessionState) { s.loads[old.ID] = &load{} }, false},
		"sent a batch":      {func(_ *situation, old *state.SessionState) { old.LastBatch = 1 }, false},
		"resumed":           {func(_ *situation, old *state.SessionState) { old.Incarnation = 2 }, false},
		"stopped":           {func(_ *situation, old *state.SessionState) { old.Leaving = true }, false},
		"owns some section": {func(s *situation, old *state.SessionState) { s.meta.Sections[0].Owner = old.ID }, false},
	} {
		s := newSituation(2)
		old := &state.SessionState{ID: 1, Incarnation: 1, Node: s.meta.Sessions[2].Node}
		s.meta.Sessions[old.ID] = old
		c.change(s, old)
		var want []state.Leave
		if c.ends {
			want = []state.Leave{{Session: old.ID, Incarnation: 1, Done: true}}
		}
		if got := decide(s).unused; !slices.Equal(got, want) {
			t.Errorf("%s: ends %v, want %v", name, got, want)
		}
	}
}

func TestHandoversWaitUntilEarlierOnesAreServed(t *testing.T) {
	var b parcel.Builder
	for uid := range uint64(movingKeysMax) {
		b.Add(parcel.Counter{Key: terms.Key{Space: 1, Hi: uid}, Cur: 1, Bound: 1})
	}
	s := newSituation(1, 1, 1)
	s.join(2)
	s.meta.Sessions[1].Leaving = true
	large := sectionLoad{keys: movingKeysMax}
	s.loads[1] = &load{sections: map[terms.Section]sectionLoad{0: large, 1: large, 2: large}}
	step := func(when string, revoked int) {
		t.Helper()
		d := decide(s)
		for _, m := range d.revoke {
			s.moves[m.section] = m
		}
		if len(d.revoke) != revoked || s.moving() != 1 {
			t.Fatalf("%s: revoked %v, and %d are moving", when, d.revoke, s.moving())
		}
	}
	step("at first", 1)
	step("before the release", 0)
	s.meta.Sections[0] = state.SectionState{Owner: 2, Epoch: 2, Packed: true}
	s.meta.Parcels = map[terms.Section][]string{0: b.Parts()}
	step("before the acceptance", 0)
	s.meta.Sections[0].Packed, s.meta.Parcels = false, nil
	step("afterwards", 1)
}

func TestSectionsOfUnknownSizeMoveOneAtATime(t *testing.T) {
	s := newSituation(1, 1, 1)
	s.join(2)
	s.meta.Sessions[1].Leaving = true
	first := decide(s).revoke
	if len(first) != 1 {
		t.Fatalf("before the first heartbeat: revoked %v, want one section", first)
	}
	s.moves[first[0].section] = first[0]
	if more := decide(s).revoke; len(more) != 0 {
		t.Fatalf("while that one moves: revoked %v", more)
	}
	s.loads[1] = &load{}
	if rest := decide(s).revoke; len(rest) != 2 {
		t.Errorf("after the heartbeat: revoked %v, want both other sections", rest)
	}
}

func TestBalancingGivesWayToCallers(t *testing.T) {
	for name, c := range map[string]struct {
		callersWait, leaving, force bool
		want                        int
	}{
		"idle":                        {want: 4},
		"busy":                        {callersWait: true, want: 1},
		"busy, with a stop":           {callersWait: true, leaving: true, want: 4},
		"busy, with seqctl rebalance": {callersWait: true, force: true, want: 4},
	} {
		s := newSituation(slices.Repeat([]terms.SessionID{1}, 32)...)
		s.join(2)
		s.loads[1] = &load{sections: map[terms.Section]sectionLoad{}}
		for sec := range terms.Section(32) {
			s.loads[1].sections[sec] = sectionLoad{keys: movingKeysMax / 4}
		}
		s.balancing, s.callersWait, s.force = true, c.callersWait, c.force
		s.meta.Sessions[1].Leaving = c.leaving
		if got := len(decide(s).revoke); got != c.want {
			t.Errorf("%s: %d handovers start, want %d", name, got, c.want)
		}
	}
}

func TestLostSectionsAreSharedAmongNodesOfSimilarLoad(t *testing.T) {
	s := newSituation(1, 2, 0, 0, 0, 0)
	s.loads[1] = &load{sections: map[terms.Section]sectionLoad{0: {keys: 100_000}}}
	s.loads[2] = &load{sections: map[terms.Section]sectionLoad{1: {keys: 110_000}}}
	got := map[terms.SessionID]int{}
	for _, a := range decide(s).assign {
		got[a.To]++
	}
	if got[1] != 2 || got[2] != 2 {
		t.Errorf("assigned %v", got)
	}
}
