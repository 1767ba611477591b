package storesvr

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// resumeHello returns the handshake message with which a restarted AllocSvr resumes this session.
func (a *alloc) resumeHello() *seqpb.Hello {
	a.mu.Lock()
	defer a.mu.Unlock()
	h := hello(a.node)
	h.ClusterId, h.Founding = a.welcome.ClusterId, a.welcome.Founding
	h.ResumeSession, h.ResumeIncarnation = a.welcome.Session, a.welcome.Incarnation
	h.BatchSent, h.BatchAcked, h.Heartbeat = uint64(a.seq), uint64(a.seq), a.sent
	return h
}

func (a *alloc) lastReceived() (*seqpb.Refusal, *seqpb.Directive) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.refusal, a.directive
}

func TestLeaderRefusesToResumeSessionFromStaleSharedMemory(t *testing.T) {
	for what, older := range map[string]func(h *seqpb.Hello){
		"heartbeat": func(h *seqpb.Hello) { h.Heartbeat-- },
		"batch":     func(h *seqpb.Hello) { h.BatchSent--; h.BatchAcked-- },
	} {
		for _, bug := range []bool{false, true} {
			simulate(t, 1, func(c *Config) { c.Bugs.TrustOldArena = bug }, func(t *testing.T, g *group) {
				a := g.owner("a1")
				a.reserve(uid(1), 100)
				a.reserve(uid(1), 200)
				time.Sleep(time.Second)
				synctest.Wait() // let the leader receive any heartbeat that was just sent
				a.crash()
				h := a.resumeHello()
				older(h)
				b := g.attach(h)
				if refused := b.refusal.GetCode() == seqpb.RefusalCode_REFUSAL_OLD_ARENA; refused == bug {
					t.Errorf("%s, bug %v: welcome %+v, refusal %+v", what, bug, b.welcome, b.refusal)
				}
				if g.leader(); metaOf(t, g.leader()).Closed != "" {
					t.Error("the set is closed for an old arena")
				}
			})
		}
	}
}

// newerThanTheStores has the ways in which session 1 of two can prove a rollback.
var newerThanTheStores = map[string]func(h *seqpb.Hello){
	"a batch":                       func(h *seqpb.Hello) { h.BatchSent++; h.BatchAcked++ },
	"an incarnation":                func(h *seqpb.Hello) { h.ResumeIncarnation++ },
	"a session":                     func(h *seqpb.Hello) { h.ResumeSession = 77 },
	"a session given out once more": func(h *seqpb.Hello) { h.ResumeSession = 2 },

	"an incarnation, without a batch":                func(h *seqpb.Hello) { h.BatchSent, h.BatchAcked = 0, 0; h.ResumeIncarnation++ },
	"a session, without a batch":                     func(h *seqpb.Hello) { h.BatchSent, h.BatchAcked, h.ResumeSession = 0, 0, 77 },
	"a session given out once more, without a batch": func(h *seqpb.Hello) { h.BatchSent, h.BatchAcked, h.ResumeSession = 0, 0, 2 },
}

func TestSetStopsServingWhenAllocSvrHasNewerStateThanStores(t *testing.T) {
	for what, newer := range newerThanTheStores {
		t.Run(what, func(t *testing.T) {
			simulate(t, 3, nil, func(t *testing.T, g *group) {
				a := g.attach(hello("a1"))
				b := g.attach(hello("a2"))
				testenv.Eventually(t, 20*time.Second, "sections for both", func() bool { return a.owned() == 8 && b.owned() == 8 })
				a.reserve(a.anyKey(), 100)
				a.crash()
				h := a.resumeHello()
				newer(h)
				c := g.attach(h)
				if r := c.refusal; r.GetCode() != seqpb.RefusalCode_REFUSAL_SESSION_EXPIRED || !strings.Contains(r.Message, "old copy") || !strings.Contains(r.Message, "seqctl reopen") {
					t.Errorf("the witness is told %+v", r)
				}
				took := testenv.Eventually(t, time.Second, "the end of the other session", func() bool { r, _ := b.lastReceived(); return r != nil })
				if took > 100*time.Millisecond {
					t.Errorf("the other AllocSvr was told after %v", took)
				}
				rep, err := g.leader().admin.Status(t.Context(), &seqpb.StatusRequest{})
				if err != nil || !strings.Contains(rep.Sets[0].Closed, "old copy") {
					t.Errorf("status: %+v %v", rep, err)
				}
				// A later witness is told the stored reason, on which the advice depends.
				h.ResumeSession, h.Pass = 1<<40, g.leader().passOf(1<<40, h.Node)
				if r := g.attach(h).refusal; !strings.Contains(r.GetMessage(), rep.Sets[0].Closed) {
					t.Errorf("a later witness is told %+v", r)
				}
				// An AllocSvr that reconnects learns why the Set is out of service.
				d := g.attach(hello("a2"))
				testenv.Eventually(t, 5*time.Second, "the reason", func() bool { _, dir := d.lastReceived(); return strings.Contains(dir.GetClosed(), "seqctl reopen") })
				testenv.Eventually(t, 5*time.Second, "sections", func() bool { return d.owned() > 0 })
				r, err := d.execute(state.Op{Kind: state.OpReserve, Key: d.anyKey(), Epoch: d.epoch(d.anyKey().Section(16)), Step: 10})
				if err != nil || r.Results[0].Refusal != state.RefusedClosed {
					t.Errorf("a reservation in a closed set: %+v %v", r, err)
				}
			})
		})
	}
}

// restartAll kills all stores, starts them again, and returns the Raft leader as soon as it is elected.
func (g *group) restartAll() *Node {
	for i := range g.n {
		g.kill(nodeID(i))
	}
	g.startAll()
	return g.elected()
}

func (g *group) elected() (leader *Node) {
	for ; ; time.Sleep(10 * time.Millisecond) {
		for _, n := range g.nodes {
			if n.group.IsLeader() {
				return n
			}
		}
	}
}

func TestFirstLeaderAfterAFullStopHearsEvidenceBeforeItServes(t *testing.T) {
	for what, newer := range newerThanTheStores {
		t.Run(what, func(t *testing.T) {
			simulate(t, 3, nil, func(t *testing.T, g *group) {
				a, _ := g.pair()
				a.reserve(a.anyKey(), 100)
				a.crash()
				first := g.restartAll()
				at := func() *Node { return first }
				time.Sleep(testTTL - 100*time.Millisecond)
				for _, h := range []*seqpb.Hello{hello("a3"), a.resumeHello()} {
					if r := g.attachAt(at, h).refusal; r.GetCode() != seqpb.RefusalCode_REFUSAL_NOT_READY {
						t.Errorf("%s is told %+v", h.Node, r)
					}
				}
				h := a.resumeHello()
				newer(h)
				if r := g.attachAt(at, h).refusal; !strings.Contains(r.GetMessage(), "old copy") || metaOf(t, first).Closed == "" {
					t.Errorf("the witness is told %+v", r)
				}
			})
		})
	}
}

func TestOnlyAFullStopOfSeveralStoresCostsALease(t *testing.T) {
	for _, stores := range []int{1, 3} {
		simulate(t, stores, nil, func(t *testing.T, g *group) {
			a := g.owner("a1")
			expect := func(what string, wait time.Duration) {
				t.Helper()
				elected := time.Now()
				if g.leader(); time.Since(elected).Round(testTTL/4) != wait {
					t.Errorf("%s of %d: the leader served after %v, want %v", what, stores, time.Since(elected), wait)
				}
			}
			g.restartAll()
			if stores == 1 {
				expect("the restart", 0)
				return
			}
			expect("a full stop", testTTL)
			if b := g.attach(a.resumeHello()); !b.welcome.GetResumed() {
				t.Errorf("the session has not outlasted the wait: %+v", b.welcome)
			}
			for range 2 * stores {
				time.Sleep(time.Second)
				id := g.leader().cfg.ID
				g.kill(id)
				g.start(id)
				g.elected()
				expect("the restart of the leader", 0)
			}
		})
	}
}

func TestLateEvidenceClosesTheSetOnce(t *testing.T) {
	for what, newer := range newerThanTheStores {
		t.Run(what, func(t *testing.T) {
			simulate(t, 3, nil, func(t *testing.T, g *group) {
				a, b := g.pair()
				a.reserve(a.anyKey(), 100)
				a.crash()
				b.crash()
				time.Sleep(time.Minute)
				g.restartAll()
				if c := g.attach(a.resumeHello()); c.welcome == nil || c.welcome.Resumed {
					t.Fatalf("without evidence: %+v, %+v", c.welcome, c.refusal)
				}
				h := a.resumeHello()
				newer(h)
				if r := g.attach(h).refusal; !strings.Contains(r.GetMessage(), "old copy") {
					t.Fatalf("the witness is told %+v", r)
				}
				_, err := g.leader().leader.Decree(t.Context(), state.Reopen{Margin: 1000})
				testenv.Must(t, err)
				if g.attach(h); metaOf(t, g.leader()).Closed != "" {
					t.Error("the same evidence has closed the Set again")
				}
			})
		})
	}
}

func TestLeaderRejectsDifferentBootstrapID(t *testing.T) {
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		n := g.leader()
		own := metaOf(t, n).Genesis
		if own.BootstrapID == "" {
			t.Fatal("the set has no bootstrap ID")
		}
		for _, each := range g.nodes {
			testenv.Eventually(t, time.Second, "its bootstrap ID", func() bool {
				rep, err := each.leader.Founding(t.Context(), &seqpb.FoundingRequest{})
				return err == nil && rep.Founding == own.BootstrapID && rep.ClusterId == own.ClusterID && rep.Set == testSet
			})
		}
		h := hello("a1")
		h.Founding = "other"
		a := g.attach(h)
		ex, err1 := executeAt(t.Context(), n.leader, &seqpb.ExecuteRequest{ClusterId: own.ClusterID, Founding: "other"})
		rd, err2 := n.leader.Read(t.Context(), &seqpb.ReadRequest{ClusterId: own.ClusterID, Founding: "other"})
		for _, r := range []*seqpb.Refusal{a.refusal, ex.GetRefusal(), rd.GetRefusal()} {
			if r.GetCode() != seqpb.RefusalCode_REFUSAL_WRONG_FOUNDING {
				t.Errorf("got %+v (%v, %v)", r, err1, err2)
			}
		}
		h.Founding = own.BootstrapID
		b := g.attach(h)
		if b.welcome.GetFounding() != own.BootstrapID {
			t.Errorf("welcome %+v, refusal %+v", b.welcome, b.refusal)
		}
	})
}

func TestReopeningSetRequiresNonzeroSafetyMargin(t *testing.T) {
	simulate(t, 1, nil, func(t *testing.T, g *group) {
		n := g.leader()
		g.mustPropose(state.Close{Reason: "old data"})
		for margin, opens := range []bool{false, true} {
			rep, err := n.admin.ReopenSet(t.Context(), &seqpb.ReopenSetRequest{Margin: uint64(margin)})
			if done := err == nil && rep.Refusal == nil; done != opens || (metaOf(t, n).Closed == "") != opens {
				t.Errorf("margin %d: %v, %v", margin, rep, err)
			}
		}
	})
}

// An older seqctl ends its restore into an empty Set with such a request.
func TestSetIsNotReopenedWithoutTheUsersOfABackup(t *testing.T) {
	simulate(t, 1, func(c *Config) { c.MayHaveLostData = true }, func(t *testing.T, g *group) {
		n := g.leader()
		rep, err := n.admin.ReopenSet(t.Context(), &seqpb.ReopenSetRequest{Margin: 1, Details: &seqpb.RestoreDetails{Users: []byte{1}}})
		if err != nil || !strings.Contains(rep.Refusal.GetMessage(), status.RecoveryRunbook) || metaOf(t, n).Closed == "" {
			t.Error(rep, err)
		}
	})
}
