package storesvr

import (
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func TestBatchesSentBeforeAllocSvrRestartAreRejectedAfterIt(t *testing.T) {
	simulate(t, 1, nil, func(t *testing.T, g *group) {
		a := g.owner("a1")
		a.reserve(uid(1), 100)
		old := state.Batch{Session: 1, Incarnation: 1, Seq: a.seq + 1, Ops: []state.Op{{Kind: state.OpReleaseKey, Key: uid(1), Epoch: 1, Cur: 57}}}
		a.crash()
		h := hello("a1")
		h.ResumeSession, h.ResumeIncarnation = 1, 1
		a.open(h)
		if !a.welcome.Resumed || a.welcome.Incarnation != 2 {
			t.Fatalf("%+v %+v", a.welcome, a.refusal)
		}
		rep, err := executeBatch(g.leader(), a.welcome.ClusterId, old)
		if err != nil || rep.Refusal != state.RefusedIncarnation {
			t.Fatalf("the dead process's release: %+v %v", rep, err)
		}
	})
}

func TestSessionResumesAfterHandshakeRepliesAreLost(t *testing.T) {
	simulate(t, 1, nil, func(t *testing.T, g *group) {
		a := g.owner("a1")
		a.crash()
		h := hello("a1")
		h.ResumeSession, h.ResumeIncarnation, h.Pass = 1, 1, a.welcome.Pass
		for range 3 { // each attempt resumes the session, but the reply is lost
			p := dialSession(g.leader())
			p.up <- &seqpb.SessionUp{Hello: h}
			<-p.down
			p.cancel()
			<-p.err
		}
		a.acked = 0
		a.open(h)
		if !a.welcome.Resumed || a.welcome.Incarnation != 5 {
			t.Fatalf("%+v %+v", a.welcome, a.refusal)
		}
		testenv.Eventually(t, time.Second, "an acknowledgement", func() bool { a.mu.Lock(); defer a.mu.Unlock(); return a.acked > 0 })
		a.crash()
		b := g.attach(h)
		if b.welcome.GetResumed() || b.welcome.GetNotResumed() == "" || b.welcome.Session == 1 {
			t.Fatalf("a stale arena was resumed: %+v %+v", b.welcome, b.refusal)
		}
	})
}

func TestLeaderRejectsDuplicateAllocSvrName(t *testing.T) {
	simulate(t, 1, nil, func(t *testing.T, g *group) {
		g.attach(hello("a1"))
		b := g.attach(hello("a1"))
		<-b.done
		if b.refusal.GetCode() != seqpb.RefusalCode_REFUSAL_NODE_IN_USE {
			t.Fatalf("%v", b.refusal)
		}
	})
}

func TestMemberKeepsItsNameWhileItIsDisconnected(t *testing.T) {
	simulate(t, 1, nil, func(t *testing.T, g *group) {
		const name = "m1@pool.example"
		a := g.attach(hello(name))
		testenv.Eventually(t, testTTL, "the sections", func() bool { return a.owned() == 16 })
		a.crash()
		time.Sleep(testTTL / 10)
		if twin := g.attach(hello(name)); twin.refusal.GetCode() != seqpb.RefusalCode_REFUSAL_NODE_IN_USE {
			t.Fatalf("a second session got the name: %v %v", twin.welcome, twin.refusal)
		}
		time.Sleep(2 * testTTL)
		if successor := g.attach(hello(name)); successor.welcome == nil {
			t.Fatalf("the name is taken after the lease: %v", successor.refusal)
		}
	})
}

func TestLeaderRejectsInvalidSessionHandshake(t *testing.T) {
	simulate(t, 1, nil, func(t *testing.T, g *group) {
		for name, c := range map[string]struct {
			spoil func(*seqpb.Hello)
			code  seqpb.RefusalCode
		}{
			"protocol":   {func(h *seqpb.Hello) { h.Protocol = 9 }, seqpb.RefusalCode_REFUSAL_WRONG_VERSION},
			"cluster":    {func(h *seqpb.Hello) { h.Cluster = "x" }, seqpb.RefusalCode_REFUSAL_WRONG_CLUSTER},
			"cluster id": {func(h *seqpb.Hello) { h.ClusterId = "x" }, seqpb.RefusalCode_REFUSAL_WRONG_CLUSTER},
			"no node":    {func(h *seqpb.Hello) { h.Node = "" }, seqpb.RefusalCode_REFUSAL_INVALID},
			"no address": {func(h *seqpb.Hello) { h.Addr = "" }, seqpb.RefusalCode_REFUSAL_INVALID},
			"huge text":  {func(h *seqpb.Hello) { h.Version = string(make([]byte, 1000)) }, seqpb.RefusalCode_REFUSAL_INVALID},
		} {
			h := hello("a1")
			c.spoil(h)
			a := g.attach(h)
			<-a.done
			if a.refusal.GetCode() != c.code || a.refusal.GetMessage() == "" {
				t.Errorf("%s: %v", name, a.refusal)
			}
		}
		p := dialSession(g.leader())
		p.up <- &seqpb.SessionUp{Heartbeat: &seqpb.Heartbeat{Number: 1}}
		if err := <-p.err; err == nil {
			t.Error("a stream without a hello was served")
		}
		p = dialSession(g.leader()) // this stream never sends a message
		if err := <-p.err; err == nil {
			t.Error("a silent stream was served")
		}
	})
}

func TestNodeNameInHandshakeMustMatchCertificate(t *testing.T) {
	simulate(t, 1, nil, func(t *testing.T, g *group) {
		for name, welcome := range map[string]bool{"a1": true, "a2": false, "s1": false} {
			p := dialSessionAs(g.leader(), access.Caller{TLS: true, Node: name})
			p.up <- &seqpb.SessionUp{Hello: hello("a1")}
			m := <-p.down
			if (m.Welcome != nil) != welcome || !welcome && !strings.Contains(m.GetRefusal().GetMessage(), `its certificate names "`+name) {
				t.Errorf("a hello of a1 with the certificate of %s: %v", name, m)
			}
			p.cancel()
			<-p.err
		}
	})
}

func TestFollowerRedirectsToLeader(t *testing.T) {
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		lead := g.leader()
		time.Sleep(time.Second)
		f := g.follower()
		a := g.attachAt(func() *Node { return f }, hello("a1"))
		<-a.done
		if a.refusal.GetCode() != seqpb.RefusalCode_REFUSAL_NOT_LEADER || a.refusal.Leader != lead.cfg.RPCAddr {
			t.Fatalf("%v", a.refusal)
		}
		rep, err := executeAt(t.Context(), f.leader, &seqpb.ExecuteRequest{})
		if err != nil || rep.Refusal.GetLeader() != lead.cfg.RPCAddr {
			t.Fatalf("%v %v", rep, err)
		}
		read, err := f.leader.Read(t.Context(), &seqpb.ReadRequest{})
		if err != nil || read.Refusal.GetLeader() != lead.cfg.RPCAddr {
			t.Fatalf("%v %v", read, err)
		}
	})
}

func TestLeavingAllocSvrHandsOverSectionsWithoutGap(t *testing.T) {
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		a, b := g.pair()
		k := a.anyKey()
		a.reserve(k, 100)
		a.issues(k, 57)
		a.pipe.up <- &seqpb.SessionUp{Leaving: &seqpb.Leaving{Reason: "test"}}
		<-a.done
		if !a.goodbye {
			t.Fatalf("no goodbye: %v", a.refusal)
		}
		// The other AllocSvr has its own stream, so it may learn of its new sections slightly
		// later.
		testenv.Eventually(t, 100*time.Millisecond, "all sections with the other", func() bool { return b.owned() == 16 })
		if r := b.reserve(k, 10); r.Floor != 57 || r.GapTo != 0 {
			t.Fatalf("%+v", r)
		}
		for id := range metaOf(t, g.leader()).Sessions {
			if id == 1 {
				t.Error("the session is still there")
			}
		}
	})
}

func TestGracefulStopOfLastAllocSvrSkipsNoNumbers(t *testing.T) {
	simulate(t, 1, nil, func(t *testing.T, g *group) {
		a := g.owner("a1")
		a.reserve(uid(5), 100)
		a.issues(uid(5), 3)
		a.pipe.up <- &seqpb.SessionUp{Leaving: &seqpb.Leaving{}}
		<-a.done
		if !a.goodbye {
			t.Fatalf("no goodbye: %v", a.refusal)
		}
		b := g.owner("a1")
		if r := b.reserve(uid(5), 10); r.Floor != 3 || r.GapTo != 0 {
			t.Fatalf("%+v", r)
		}
	})
}

func TestSessionReceivesFullRouteTableThenDeltas(t *testing.T) {
	simulate(t, 1, nil, func(t *testing.T, g *group) {
		p := dialSession(g.leader())
		p.up <- &seqpb.SessionUp{Hello: hello("a1")}
		table := &router.Table{}
		got := func() bool {
			s := table.Set(testSet)
			if s == nil || len(s.Sections) != 16 {
				return false
			}
			for _, sec := range s.Sections {
				if sec.Owner == 0 {
					return false
				}
			}
			return true
		}
		messages := 0
		for m := range p.down {
			if m.Routes == nil {
				continue
			}
			d, err := router.ParseDelta(m.Routes)
			if err != nil {
				t.Fatal(err)
			}
			if messages == 0 && len(d.Spaces) == 0 || messages > 0 && d.Sets[0].Since == 0 {
				t.Fatalf("message %d: %+v", messages, d)
			}
			messages++
			if table, err = table.Merge(d); err != nil {
				t.Fatal(err)
			}
			if got() {
				break
			}
		}
		if n := table.Set(testSet).Node(1); n == nil || n.Addr != "a1:7000" {
			t.Fatalf("%+v", n)
		}
		if s := table.Set(testSet).Stores; len(s) != 1 || s[0] != rpcAddr("n1") {
			t.Fatalf("stores %v", s)
		}
		p.cancel()
		<-p.err
	})
}
