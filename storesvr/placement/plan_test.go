package placement

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv/property"
)

func TestUnownedSectionsAreAssignedAtOnceAndEvenly(t *testing.T) {
	c := newCluster(1024, 1, 2, 3)
	moves := Plan(c.in)
	if len(moves) != 1024 {
		t.Fatalf("%d of 1024 sections assigned in the first plan", len(moves))
	}
	c.begin(moves)
	for id, n := range c.owned() {
		if n < 341 || n > 342 {
			t.Errorf("session %d got %d of 1024 sections", id, n)
		}
	}
	if again := Plan(c.in); len(again) != 0 {
		t.Errorf("an even cluster still has moves: %v", again[:1])
	}
}

func TestAddingNodeMovesOnlyItsFairShareOfSections(t *testing.T) {
	for n := 1; n <= 9; n++ {
		c := newCluster(1024)
		for id := 1; id <= n; id++ {
			c.join(terms.SessionID(id))
		}
		c.settle(t)
		c.join(100)
		moved := c.settle(t)
		want := 1024 / (n + 1)
		if moved > want || moved < want*85/100 {
			t.Errorf("%d nodes and one more: %d sections moved, want about %d", n, moved, want)
		}
		for id, got := range c.owned() {
			if got < want*85/100 {
				t.Errorf("%d nodes and one more: session %d has %d sections", n, id, got)
			}
		}
	}
}

func TestNodeFailureDoesNotMoveSectionsOfHealthyNodes(t *testing.T) {
	c := newCluster(1024, 1, 2, 3, 4)
	c.settle(t)
	before := slices.Clone(c.in.Sections)
	c.lose(3)
	if moved := c.settle(t); moved != 0 {
		t.Errorf("%d sections of others moved", moved)
	}
	for i, s := range before {
		if s.Owner != 3 && c.in.Sections[i].Owner != s.Owner {
			t.Fatalf("section %d moved from %d to %d", i, s.Owner, c.in.Sections[i].Owner)
		}
	}
	for id, n := range c.owned() {
		if n < 341 || n > 342 {
			t.Errorf("session %d has %d sections", id, n)
		}
	}
}

func TestDrainingNodeLimitsConcurrentSectionMoves(t *testing.T) {
	c := newCluster(1024, 1, 2, 3, 4)
	c.settle(t)
	c.session(2).Draining = true
	for round := 0; c.owned()[2] > 0; round++ {
		moves := Plan(c.in)
		if len(moves) == 0 || len(moves) > 64 {
			t.Fatalf("round %d: %d moves, want 1 to 64", round, len(moves))
		}
		for _, m := range moves {
			if m.From != 2 || m.To == 2 || m.Reason != Empty {
				t.Fatalf("round %d: %+v", round, m)
			}
		}
		c.begin(moves)
		if more := Plan(c.in); len(moves) == 64 && len(more) > 0 {
			t.Fatalf("round %d: %d more moves while 64 are under way", round, len(more))
		}
		c.finish()
	}
	c.session(2).Draining = false
	c.in.Now += time.Minute
	if moved := c.settle(t); moved < 200 || moved > 256 {
		t.Errorf("%d sections came back, want about 256", moved)
	}
}

func TestOnlyRemainingNodeKeepsItsSectionsUntilItShutsDown(t *testing.T) {
	c := newCluster(8, 1)
	c.settle(t)
	c.session(1).Draining = true
	if moves := Plan(c.in); len(moves) != 0 {
		t.Errorf("a draining node whose sections nobody can take should serve on, not %v", moves)
	}
	c.session(1).Leaving = true
	moves := Plan(c.in)
	if len(moves) != 8 || moves[0].To != 0 {
		t.Fatalf("a leaving node must hand its sections to nobody: %v", moves)
	}
	c.begin(moves)
	c.join(2)
	moves = Plan(c.in)
	if len(moves) != 8 || moves[0] != (Move{Section: 0, From: 1, To: 2, Reason: Retarget}) {
		t.Errorf("somebody came, but the sections are still to go to nobody: %v", moves)
	}
}

func TestSectionMoveIsRedirectedWhenDestinationNodeFails(t *testing.T) {
	c := newCluster(100, 1, 2, 3)
	c.settle(t)
	c.session(1).Draining = true
	c.begin(Plan(c.in))
	c.lose(2)
	for _, m := range Plan(c.in) {
		if m.To != 3 {
			t.Fatalf("%+v, only 3 is left", m)
		}
		c.begin([]Move{m})
	}
	for i, s := range c.in.Sections {
		if s.Owner == 1 && s.To != 3 {
			t.Errorf("section %d still goes to %d", i, s.To)
		}
	}
}

func TestOwnedSectionsDoNotMoveToUnresponsiveNodes(t *testing.T) {
	for _, contact := range []Contact{Silent, Absent} {
		c := newCluster(16, 1, 2)
		c.begin(Plan(c.in))
		c.session(1).Draining = true
		c.session(2).Contact = contact
		if moves := Plan(c.in); len(moves) != 0 {
			t.Errorf("contact %d: a drain moves %v", contact, moves)
		}
		c.session(1).Draining = false
		c.join(3)
		c.session(3).Contact = contact
		c.in.Force = true
		if moves := Plan(c.in); len(moves) != 0 {
			t.Errorf("contact %d: balance moves %v", contact, moves)
		}
		c.session(3).Contact = Heard
		if moves := Plan(c.in); len(moves) == 0 {
			t.Errorf("contact %d: one that is heard of again gets nothing", contact)
		}
	}
}

func TestUnownedSectionsPreferResponsiveNodes(t *testing.T) {
	c := newCluster(12, 1, 2, 3, 4)
	c.session(1).Contact = Absent
	c.session(2).Contact = Silent
	c.session(3).HoldOff = true
	for _, step := range []struct {
		to   terms.SessionID
		then func(*Session)
	}{
		{4, func(s *Session) { s.Contact = Silent }},
		{3, func(s *Session) { s.Contact = Absent }},
	} {
		for _, m := range Plan(c.in) {
			if m.To != step.to {
				t.Fatalf("%+v, want it to go to %d", m, step.to)
			}
		}
		step.then(c.session(step.to))
	}
	got := map[terms.SessionID]int{}
	for _, m := range Plan(c.in) {
		got[m.To]++
	}
	if got[2] != 6 || got[4] != 6 {
		t.Errorf("with nobody heard of, to those who can be told: %v", got)
	}
	c.session(2).Contact, c.session(4).Contact = Absent, Absent
	if moves := Plan(c.in); len(moves) != 12 {
		t.Errorf("%d of 12 sections planned", len(moves))
	}
}

func TestSectionMoveIsRedirectedWhenDestinationMissesHeartbeats(t *testing.T) {
	c := newCluster(4, 1, 2, 3)
	for i := range c.in.Sections {
		c.in.Sections[i] = Section{Owner: 1, Moving: true, To: 2}
	}
	c.session(2).Contact = Silent
	for _, m := range Plan(c.in) {
		if m.Reason != Retarget || m.To != 1 {
			t.Errorf("%+v, but its owner is here and knows what the section holds", m)
		}
	}
	if moves := Plan(c.in); len(moves) != 4 {
		t.Errorf("%v", moves)
	}
	c.session(2).Contact = Absent
	if moves := Plan(c.in); len(moves) != 0 {
		t.Errorf("one that restarts loses its moves: %v", moves)
	}
	c.session(2).Contact = Silent
	c.session(1).Contact, c.session(3).Contact = Silent, Absent
	if moves := Plan(c.in); len(moves) != 0 {
		t.Errorf("with nobody heard of, moves change their targets: %v", moves)
	}
}

// For any cluster, the planned moves must be valid and must eventually even out the load. Every
// section must end up on a node that is neither draining nor stopping.
func TestRebalancingConvergesForRandomClusters(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		c := newCluster(rapid.IntRange(1, 120).Draw(t, "sections"))
		n := rapid.IntRange(1, 6).Draw(t, "sessions")
		for id := 1; id <= n; id++ {
			c.join(terms.SessionID(id))
			s := c.session(terms.SessionID(id))
			s.Draining = rapid.IntRange(0, 4).Draw(t, "draining") == 0
			s.Leaving = rapid.IntRange(0, 6).Draw(t, "leaving") == 0
			s.HoldOff = rapid.IntRange(0, 6).Draw(t, "hold-off") == 0
			s.Contact = Contact(max(rapid.IntRange(-6, 2).Draw(t, "contact"), 0))
		}
		heaviest := 0.0
		for i := range c.in.Sections {
			s := &c.in.Sections[i]
			s.Owner = terms.SessionID(rapid.IntRange(0, n).Draw(t, "owner"))
			s.Keys = rapid.Uint64Range(0, 5000).Draw(t, "keys")
			s.Rate = rapid.Float64Range(0, 1000).Draw(t, "rate")
			if s.Owner != 0 && rapid.IntRange(0, 9).Draw(t, "moving") == 0 {
				s.Moving, s.To = true, terms.SessionID(rapid.IntRange(0, n+1).Draw(t, "to"))
			}
			heaviest = max(heaviest, s.weight())
		}
		c.in.Limits.MovingMax = rapid.IntRange(1, 64).Draw(t, "moving max")
		c.in.Limits.CoolDown = 1

		before := c.in
		moves := Plan(c.in)
		seen := map[terms.Section]bool{}
		started := 0
		for _, m := range moves {
			s := before.Sections[m.Section]
			if seen[m.Section] || m.From != s.Owner || m.To == m.From && m.Reason != Retarget {
				t.Fatalf("bad move %+v of %+v", m, s)
			}
			seen[m.Section] = true
			if m.To != 0 && !c.session(m.To).eligible() {
				t.Fatalf("%+v goes to a node that is to be emptied", m)
			}
			if m.To != 0 && c.session(m.To).Contact != Heard && (m.Reason == Balance || m.Reason == Empty && !c.session(m.From).Leaving) {
				t.Fatalf("%+v goes to a node that is not heard of", m)
			}
			if m.To == 0 && m.Reason != Retarget && !c.session(m.From).Leaving {
				t.Fatalf("%+v goes to nobody", m)
			}
			if m.Reason == Empty || m.Reason == Balance {
				started++
			}
		}
		moving := 0
		for _, s := range before.Sections {
			if s.Owner != 0 && s.Moving {
				moving++
			}
		}
		if started > 0 && started+moving > c.in.Limits.MovingMax {
			t.Fatalf("%d started with %d under way, limit %d", started, moving, c.in.Limits.MovingMax)
		}

		c.finish()
		c.in.Now += c.in.Limits.CoolDown
		for i := range c.in.Sections {
			if s := &c.in.Sections[i]; s.Owner > terms.SessionID(n) {
				s.Owner = 0
			}
		}
		for i := range c.in.Sessions {
			c.in.Sessions[i].Contact = Heard
		}
		c.settle(t)
		var takers []terms.SessionID
		for _, s := range c.in.Sessions {
			if s.eligible() {
				takers = append(takers, s.ID)
			}
		}
		if len(takers) == 0 {
			return
		}
		load, held := c.load(), c.owned()
		for id, n := range held {
			if n > 0 && !slices.Contains(takers, id) {
				t.Fatalf("%d sections are left with %d", n, id)
			}
		}
		var hi, lo, sum float64
		lo = -1
		for _, id := range takers {
			sum += load[id]
			hi = max(hi, load[id])
			if !c.session(id).HoldOff && (lo < 0 || load[id] < lo) {
				lo = load[id]
			}
		}
		if lo < 0 {
			return
		}
		limit := max(0.20*sum/float64(len(takers)), minWeight, heaviest/usefulShare)
		if hi-lo > limit+1e-9 {
			t.Fatalf("loads %v differ by more than %v", load, limit)
		}
	})
}

func BenchmarkPlan(b *testing.B) {
	c := newCluster(1024, 1, 2, 3, 4, 5, 6, 7, 8)
	c.begin(Plan(c.in))
	c.join(9)
	for b.Loop() {
		Plan(c.in)
	}
}

func TestStoppingNodeReceivesSectionsOnlyAsALastResort(t *testing.T) {
	in := Input{
		Sessions: []Session{{ID: 1, Leaving: true}, {ID: 2, Stopping: true}, {ID: 3}},
		Sections: []Section{{Owner: 1}, {Owner: 1, Moving: true, To: 2}, {}, {Owner: 2}, {Owner: 3, Keys: 1e6}},
	}
	receivers := func() (to []terms.SessionID) {
		for _, m := range Plan(in) {
			to = append(to, m.To)
		}
		return to
	}
	if to := receivers(); !slices.Equal(to, []terms.SessionID{3, 3, 3}) {
		t.Errorf("the sections go to %v", to)
	}
	in.Sessions, in.Sections = in.Sessions[:2], in.Sections[:4]
	if to := receivers(); !slices.Equal(to, []terms.SessionID{2, 2}) {
		t.Errorf("without another node, the sections go to %v", to)
	}
}
