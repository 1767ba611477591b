package storesvr

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func (g *group) replaceLeader() {
	id := g.leader().cfg.ID
	g.kill(id)
	g.leader()
	g.start(id)
}

// stopWithTheSet leaves an AllocSvr's session behind as a graceful stop of the whole Set does.
func (g *group) stopWithTheSet(a *alloc) {
	testenv.Eventually(g.t, time.Second, "all sections released", func() bool {
		_, err := g.leader().leader.ReleaseAll()
		return err == nil && a.owned() == 0
	})
	a.crash()
	g.replaceLeader()
}

func isLost(t *testing.T, g *group, node string) bool {
	return slices.ContainsFunc(metaOf(t, g.leader()).Lost, func(n state.LostNode) bool { return n.Node == node })
}

func awaitEndOfFirstSession(t *testing.T, g *group) {
	testenv.Eventually(t, 3*testTTL, "the end of the session", func() bool { return metaOf(t, g.leader()).Sessions[1] == nil })
}

func TestAllocSvrStoppedWithItsSetIsNotLost(t *testing.T) {
	for changes := range 3 {
		t.Run(fmt.Sprint(changes, " further leader changes"), func(t *testing.T) {
			simulate(t, 3, nil, func(t *testing.T, g *group) {
				g.stopWithTheSet(g.owner("a1"))
				b := g.attach(hello("a2"))
				testenv.Eventually(t, 2*testTTL, "sections for another node", func() bool { return b.owned() > 0 })
				if metaOf(t, g.leader()).Sessions[1] == nil {
					t.Fatal("the session ended before its lease")
				}
				for range changes {
					g.replaceLeader()
				}
				awaitEndOfFirstSession(t, g)
				if isLost(t, g, "a1") {
					t.Error("the stopped node is listed as lost")
				}
			})
		})
	}
}

func TestAllocSvrResumesAfterStopOfItsSetAndCanThenBeLost(t *testing.T) {
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		a := g.owner("a1")
		g.stopWithTheSet(a)
		time.Sleep(testTTL / 2)
		h := hello("a1")
		h.ResumeSession, h.ResumeIncarnation = 1, 1
		a.open(h)
		if !a.welcome.Resumed {
			t.Fatalf("not resumed: %+v %+v", a.welcome, a.refusal)
		}
		testenv.Eventually(t, testTTL, "all sections back", func() bool { return a.owned() == 16 })
		a.crash()
		awaitEndOfFirstSession(t, g)
		if !isLost(t, g, "a1") {
			t.Error("the crashed node is not listed as lost")
		}
	})
}

// missWelcome commits a registration whose AllocSvr has stopped waiting for the reply.
func (g *group) missWelcome(node string) terms.SessionID {
	rep, err := g.leader().group.Propose(g.t.Context(), state.Register{Node: node, Addr: hello(node).Addr})
	if err != nil || rep.Refusal != state.OK {
		g.t.Fatalf("%s was not registered: %v, %v", node, rep.Refusal, err)
	}
	return rep.Session.ID
}

func TestSessionOfAMissedWelcomeEndsWhenItsNodeRegistersAgain(t *testing.T) {
	for changes := range 2 {
		t.Run(fmt.Sprint(changes, " leader changes"), func(t *testing.T) {
			simulate(t, 3, nil, func(t *testing.T, g *group) {
				g.owner("a1")
				first, second := g.missWelcome("a2"), g.missWelcome("a2")
				for range changes {
					g.replaceLeader()
				}
				a := g.attach(hello("a2"))
				testenv.Eventually(t, testTTL/5, "the end of the unused sessions, before their leases", func() bool {
					sessions := metaOf(t, g.leader()).Sessions
					return sessions[first] == nil && sessions[second] == nil
				})
				if metaOf(t, g.leader()).Sessions[terms.SessionID(a.welcome.Session)] == nil {
					t.Error("the session in use has ended too")
				}
			})
		})
	}
}
