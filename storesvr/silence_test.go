package storesvr

import (
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// untilSilent is a delay after which a session's heartbeats are overdue but its lease has not
// expired.
const untilSilent = 2 * testTTL / 5

// noCoolDown lets the leader rebalance sections immediately after they have moved.
func noCoolDown(c *Config) { c.Placement.CoolDown = 1 }

func setDraining(t *testing.T, g *group, node string, draining bool) {
	t.Helper()
	if rep, err := g.leader().group.Propose(t.Context(), state.SetDraining{Node: node, Draining: draining}); err != nil || rep.Refusal != state.OK {
		t.Fatalf("%v %v", rep, err)
	}
}

func TestDrainingNodeKeepsSectionsWhileOthersAreUnresponsive(t *testing.T) {
	simulate(t, 1, noCoolDown, func(t *testing.T, g *group) {
		a, b := g.pair()
		b.setQuiet(true)
		time.Sleep(untilSilent)
		setDraining(t, g, "a1", true)
		time.Sleep(testTTL / 5)
		if n := a.owned(); n != 8 {
			t.Errorf("a1 has %d of 8 sections, and nobody else is heard of", n)
		}
		b.setQuiet(false)
		testenv.Eventually(t, testTTL/5+20*time.Millisecond, "a2 is heard of again and has all", func() bool { return b.owned() == 16 })
	})
}

func TestBalancingSkipsUnresponsiveNode(t *testing.T) {
	simulate(t, 1, noCoolDown, func(t *testing.T, g *group) {
		a, b := g.pair()
		setDraining(t, g, "a2", true)
		testenv.Eventually(t, time.Second, "a2 is empty", func() bool { return a.owned() == 16 })
		b.setQuiet(true)
		time.Sleep(untilSilent)
		setDraining(t, g, "a2", false)
		time.Sleep(testTTL / 5)
		if n := a.owned(); n != 16 {
			t.Errorf("a1 has %d of 16 sections, and nobody else is heard of", n)
		}
		b.setQuiet(false)
		testenv.Eventually(t, testTTL/5+20*time.Millisecond, "a2 is heard of again and has its share", func() bool { return b.owned() == 8 })
	})
}

func TestFailoverPrefersResponsiveNodes(t *testing.T) {
	simulate(t, 1, noCoolDown, func(t *testing.T, g *group) {
		all := g.owners("a1", "a2", "a3")
		a, b, c := all[0], all[1], all[2]
		had, lost := c.owned(), a.owned()
		a.setQuiet(true)
		time.Sleep(testTTL - untilSilent - testTTL/5)
		b.setQuiet(true)
		testenv.Eventually(t, testTTL, "take-over", func() bool { return b.owned()+c.owned() == 16 })
		if n := c.owned(); n != had+lost {
			t.Errorf("a3 was given %d of %d sections, the others a silent node", n-had, lost)
		}
		b.setQuiet(false)
		testenv.Eventually(t, 5*time.Second, "a2 is heard of again and has its share", func() bool { return b.owned() >= 7 })
	})
}

// If no responsive AllocSvr exists, assigning a section to an unresponsive one is better than
// leaving it unowned.
func TestFailoverUsesUnresponsiveNodeAsLastResort(t *testing.T) {
	simulate(t, 1, noCoolDown, func(t *testing.T, g *group) {
		a, b := g.pair()
		a.setQuiet(true)
		time.Sleep(testTTL - untilSilent - testTTL/5)
		b.setQuiet(true)
		testenv.Eventually(t, testTTL, "take-over", func() bool { return b.owned() == 16 })
	})
}

func TestSectionHandoverPicksAnotherNodeWhenTargetIsUnresponsive(t *testing.T) {
	for name, silences := range map[string]func(*testing.T, *group, *alloc){
		"overdue": func(_ *testing.T, _ *group, b *alloc) { b.setQuiet(true) },
		"replaced": func(t *testing.T, g *group, b *alloc) {
			b.setQuiet(true)
			if again := g.attach(hello("a2")); again.refusal.GetCode() != seqpb.RefusalCode_REFUSAL_NODE_IN_USE {
				t.Errorf("told %v", again.refusal)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, noCoolDown, func(t *testing.T, g *group) {
				all := g.owners("a1", "a2", "a3")
				a, b := all[0], all[1]
				a.setKeep(true) // the owner keeps its sections, so the handovers stay pending
				setDraining(t, g, "a1", true)
				heads := func() (to map[string]bool) {
					to = map[string]bool{}
					a.mu.Lock()
					defer a.mu.Unlock()
					for _, n := range a.directive.Next {
						to[n.Addr] = true
					}
					return to
				}
				testenv.Eventually(t, time.Second, "to both", func() bool { return len(heads()) == 2 })
				silences(t, g, b)
				within := untilSilent + 20*time.Millisecond
				if name == "replaced" {
					within = 20 * time.Millisecond
				}
				testenv.Eventually(t, within, "to a3 alone", func() bool { to := heads(); return len(to) == 1 && to["a3:7000"] })
			})
		})
	}
}
