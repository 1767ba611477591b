package storesvr

import (
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const testAllowance = 10 * time.Second

func claimOf(a *alloc) *seqpb.Hello {
	h := a.resumeHello()
	h.Pass, h.ClaimMs = a.welcome.Pass, uint32(testAllowance.Milliseconds())
	return h
}

func (g *group) claim(h *seqpb.Hello) *seqpb.SessionDown {
	p := dialSession(g.leader())
	defer p.cancel()
	p.up <- &seqpb.SessionUp{Hello: h}
	return <-p.down
}

// keepClaiming repeats a claim for the given time, and reports whether all were accepted.
func (g *group) keepClaiming(h *seqpb.Hello, d time.Duration) bool {
	for end := time.Now().Add(d); time.Now().Before(end); {
		reply := g.claim(h)
		if reply.ClaimAgainMs == 0 {
			return false
		}
		time.Sleep(time.Duration(reply.ClaimAgainMs) * time.Millisecond)
	}
	return true
}

// restartSlowly crashes an AllocSvr, whose next process needs the given time. It reports whether that
// process resumes the session.
func (g *group) restartSlowly(a *alloc, d time.Duration) bool {
	a.crash()
	g.keepClaiming(claimOf(a), d)
	h := a.resumeHello()
	h.Started = true
	a.open(h)
	return a.welcome.GetResumed()
}

func (g *group) hasSession(id uint64) bool {
	return metaOf(g.t, g.leader()).Sessions[terms.SessionID(id)] != nil
}

func TestClaimsKeepASessionBeyondItsLeaseAndChangeNothing(t *testing.T) {
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		a, _ := g.pair()
		a.crash()
		before := metaOf(t, g.leader())
		if !g.keepClaiming(claimOf(a), 3*testTTL) {
			t.Fatal("a claim was refused")
		}
		if after := metaOf(t, g.leader()); after.RouteVersion != before.RouteVersion {
			t.Errorf("the sessions changed from %v to %v", before.Sessions, after.Sessions)
		}
		g.replaceLeader()
		if !g.keepClaiming(claimOf(a), 3*testTTL) {
			t.Fatal("the next leader refused a claim")
		}
		time.Sleep(testTTL)
		if g.hasSession(a.welcome.Session) {
			t.Error("the session outlived its last claim by more than a lease")
		}
	})
}

func TestEndlessClaimsLoseTheSessionAfterTheirAllowance(t *testing.T) {
	simulate(t, 1, nil, func(t *testing.T, g *group) {
		a := g.owner("a1")
		a.crash()
		began := time.Now()
		if g.keepClaiming(claimOf(a), time.Hour) || time.Since(began) > testAllowance+testTTL/2 {
			t.Fatalf("claims were accepted for %v", time.Since(began))
		}
		g.claim(claimOf(a))
		time.Sleep(testTTL)
		if g.hasSession(a.welcome.Session) {
			t.Error("the session is still there")
		}
	})
}

func TestConsecutiveRestartsShareOneAllowance(t *testing.T) {
	for name, c := range map[string]struct {
		between func(*group, *alloc)
		keeps   bool
	}{
		"a crash loop": {func(*group, *alloc) { time.Sleep(time.Second) }, false},
		"steady runs":  {func(*group, *alloc) { time.Sleep(61 * time.Second) }, true},
		"planned":      {func(g *group, a *alloc) { g.leader().leader.ExpectRestart(terms.SessionID(a.welcome.Session)) }, true},
	} {
		simulate(t, 1, nil, func(t *testing.T, g *group) {
			a := g.owner("a1")
			for i := range 3 {
				if resumed := g.restartSlowly(a, testAllowance*4/10); resumed != (c.keeps || i < 2) {
					t.Fatalf("%s: restart %d resumed: %v", name, i+1, resumed)
				}
				c.between(g, a)
			}
		})
	}
}

func TestLeaderRefusesClaimsThatAHandshakeWouldNotSurvive(t *testing.T) {
	for name, c := range map[string]struct {
		spoil func(*seqpb.Hello)
		code  seqpb.RefusalCode
	}{
		"no credential": {func(h *seqpb.Hello) { h.Pass = nil }, seqpb.RefusalCode_REFUSAL_SESSION_EXPIRED},
		"another node":  {func(h *seqpb.Hello) { h.Node = "a2" }, seqpb.RefusalCode_REFUSAL_SESSION_EXPIRED},
		"no session":    {func(h *seqpb.Hello) { h.ResumeSession = 0 }, seqpb.RefusalCode_REFUSAL_SESSION_EXPIRED},
		"a stale arena": {func(h *seqpb.Hello) { h.Heartbeat = 1 }, seqpb.RefusalCode_REFUSAL_OLD_ARENA},
		"an old binary": {func(h *seqpb.Hello) { h.MaxVersion = 1 }, seqpb.RefusalCode_REFUSAL_WRONG_VERSION},
	} {
		simulate(t, 1, nil, func(t *testing.T, g *group) {
			a := g.owner("a1")
			a.crash()
			h := claimOf(a)
			c.spoil(h)
			for range 6 {
				if code := g.claim(h).GetRefusal().GetCode(); g.hasSession(1) && code != c.code {
					t.Fatalf("%s: refused with %v", name, code)
				}
				time.Sleep(testTTL / 5)
			}
			if m := metaOf(t, g.leader()); len(m.Sessions) > 0 || m.Closed != "" {
				t.Errorf("%s: sessions %v, closed for %q", name, m.Sessions, m.Closed)
			}
		})
	}
}

func TestClaimOfASessionFromTheFutureClosesTheSet(t *testing.T) {
	simulate(t, 1, nil, func(t *testing.T, g *group) {
		h := claimOf(g.owner("a1"))
		h.ResumeSession, h.BatchSent, h.BatchAcked = 7, 3, 3
		h.Pass = g.leader().passOf(7, "a1")
		if reply := g.claim(h); reply.Refusal == nil || metaOf(t, g.leader()).Closed == "" {
			t.Errorf("the Set is open after %+v", reply)
		}
	})
}
