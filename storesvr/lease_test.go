package storesvr

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/clock"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func TestSectionsAreReassignedAfterLeaseExpires(t *testing.T) {
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		a, b := g.pair()
		k := a.anyKey()
		a.reserve(k, 100)
		sec := k.Section(16)
		epoch := a.epoch(sec)
		a.setQuiet(true)
		took := testenv.Eventually(t, 10*time.Second, "take-over", func() bool { return b.owned() == 16 })
		if took < testTTL-testTTL/5 || took > testTTL+500*time.Millisecond {
			t.Errorf("taken over after %v, the lease is %v", took, testTTL)
		}
		if e := b.epoch(sec); e != epoch+1 {
			t.Errorf("epoch %d after %d", e, epoch)
		}
		<-a.done
		if a.refusal.GetCode() != seqpb.RefusalCode_REFUSAL_SESSION_EXPIRED {
			t.Errorf("the silent one was told %v", a.refusal)
		}
		r := b.reserve(k, 10)
		if r.GapFrom != 1 || r.GapTo != 100 || r.Floor != 100 {
			t.Errorf("first touch after the loss: %+v", r)
		}
	})
}

func TestOwnerKeepsSectionsAcrossLeaderChanges(t *testing.T) {
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		a := g.owner("a1")
		a.reserve(uid(7), 100)
		for round := range 5 {
			old := g.leader()
			g.kill(old.cfg.ID)
			<-a.done
			// The AllocSvr reconnects late, but before its lease expires.
			time.Sleep(testTTL / 2)
			h := hello("a1")
			h.ResumeSession, h.ResumeIncarnation, h.ClusterId = a.welcome.Session, a.welcome.Incarnation, a.welcome.ClusterId
			a.open(h)
			if !a.welcome.Resumed || a.welcome.Session != 1 || a.welcome.Incarnation != uint32(round+2) {
				t.Fatalf("round %d: welcome %+v refusal %+v", round, a.welcome, a.refusal)
			}
			g.start(old.cfg.ID)
			testenv.Eventually(t, time.Second, "directive", func() bool { return a.owned() == 16 })
			if e := a.epoch(3); e != 1 {
				t.Fatalf("round %d: epoch %d", round, e)
			}
			if r := a.reserve(uid(7), 100); r.Refusal != state.OK || r.GapTo != 0 {
				t.Fatalf("round %d: %+v", round, r)
			}
			time.Sleep(time.Second)
		}
	})
}

func TestNewLeaderWaitsFullLeaseBeforeExpiringSession(t *testing.T) {
	for _, bug := range []bool{false, true} {
		simulate(t, 3, func(c *Config) { c.Bugs.SkipLeaderWait = bug }, func(t *testing.T, g *group) {
			a := g.owner("a1")
			old := g.leader()
			g.kill(old.cfg.ID)
			<-a.done
			n := g.leader()
			took := testenv.Eventually(t, 10*time.Second, "expiry", func() bool { return len(metaOf(t, n).Sessions) == 0 })
			if early := took < testTTL; early != bug {
				t.Errorf("bug %v: the new leader expired the session after %v", bug, took)
			}
			g.start(old.cfg.ID)
		})
	}
}

func TestDeposedLeaderDoesNotAcknowledgeHeartbeats(t *testing.T) {
	for _, bug := range []bool{false, true} {
		simulate(t, 3, func(c *Config) { c.Bugs.SkipVerifyLeader = bug }, func(t *testing.T, g *group) {
			a := g.attach(hello("a1"))
			testenv.Eventually(t, time.Second, "an acknowledgement", func() bool { a.mu.Lock(); defer a.mu.Unlock(); return a.acked > 0 })
			n := g.leader()
			a.setQuiet(true)
			time.Sleep(100 * time.Millisecond)
			g.setCut(n.cfg.ID, true)
			a.pipe.up <- &seqpb.SessionUp{Heartbeat: &seqpb.Heartbeat{Number: 1000}}
			<-a.done // the partitioned leader steps down and ends the stream
			a.mu.Lock()
			if acked := a.acked == 1000; acked != bug {
				t.Errorf("bug %v: acknowledged %v", bug, a.acked)
			}
			if a.refusal.GetCode() != seqpb.RefusalCode_REFUSAL_NOT_LEADER {
				t.Errorf("told %v", a.refusal)
			}
			a.mu.Unlock()
			g.setCut(n.cfg.ID, false)
		})
	}
}

// skippingClock is a clock that can jump forward, as happens when a machine is suspended.
type skippingClock struct {
	clock.Clock
	ahead atomic.Int64
}

func (j *skippingClock) Now() time.Duration { return j.Clock.Now() + time.Duration(j.ahead.Load()) }

func TestLeaderClockJumpDoesNotExpireSessions(t *testing.T) {
	j := &skippingClock{}
	simulate(t, 1, func(c *Config) { j.Clock = c.Clock; c.Clock = j }, func(t *testing.T, g *group) {
		a := g.owner("a1")
		time.Sleep(5 * time.Second)
		j.ahead.Store(int64(time.Hour))
		time.Sleep(5 * time.Second)
		if a.refusal != nil || a.owned() != 16 || a.epoch(3) != 1 {
			t.Fatalf("told %v, %d sections, epoch %d", a.refusal, a.owned(), a.epoch(3))
		}
		a.setQuiet(true)
		testenv.Eventually(t, 2*testTTL, "a real silence still ends the lease", func() bool { return len(metaOf(t, g.leader()).Sessions) == 0 })
	})
}

func setLease(t *testing.T, g *group, ttl time.Duration) *seqpb.SetLeaseReply {
	t.Helper()
	rep, err := g.leader().admin.SetLease(t.Context(), &seqpb.SetLeaseRequest{TtlMs: uint32(ttl.Milliseconds())})
	if err != nil {
		t.Fatal(err)
	}
	return rep
}

// awaitReconnect waits until the leader closes the session's stream, and then resumes the session.
func (a *alloc) awaitReconnect() {
	a.t.Helper()
	<-a.done
	a.open(a.resumeHello())
}

func TestChangingLeaseTTLKeepsSectionOwners(t *testing.T) {
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		a := g.owner("a1")
		for _, ttl := range []time.Duration{6 * time.Second, 3 * time.Second} {
			if r := setLease(t, g, ttl); r.Refusal != nil || r.TtlMs != uint32(ttl.Milliseconds()) || r.LongestMs != 6000 {
				t.Fatalf("%+v", r)
			}
			a.awaitReconnect()
			if w := a.welcome; !w.Resumed || w.TtlMs != uint32(ttl.Milliseconds()) || w.MarginMs != w.TtlMs/10 || w.HeartbeatMs != w.TtlMs/5 {
				t.Fatalf("welcome %+v", w)
			}
			testenv.Eventually(t, 2*time.Second, "settled", func() bool { return metaOf(t, g.leader()).LeaseMax == ttl })
			if a.epoch(3) != 1 {
				t.Error("a section was given away")
			}
		}
		if r := setLease(t, g, time.Second); r.Refusal.GetCode() != seqpb.RefusalCode_REFUSAL_INVALID {
			t.Errorf("a lease that the stores' raft_timeout does not allow: %+v", r)
		}
	})
}

// After the lease duration is shortened, a partitioned AllocSvr may still serve under its old,
// longer lease. Its sections must not be reassigned until that lease ends.
func TestShorteningLeaseTTLHonorsOutstandingLeases(t *testing.T) {
	const long = 10 * time.Second
	for _, bug := range []bool{false, true} {
		simulate(t, 3, func(c *Config) { c.LeaseTTL, c.Bugs.ForgetLongLease = long, bug }, func(t *testing.T, g *group) {
			a, b := g.attach(hello("a1")), g.attach(hello("a2"))
			testenv.Eventually(t, time.Minute, "sections for both", func() bool { return a.owned() == 8 && b.owned() == 8 })
			a.crash() // simulate a partitioned AllocSvr that keeps serving
			last := time.Now()
			setLease(t, g, 2*time.Second)
			b.awaitReconnect()
			old := g.leader()
			g.kill(old.cfg.ID)
			b.awaitReconnect()
			g.start(old.cfg.ID)
			testenv.Eventually(t, time.Minute, "all sections", func() bool { return b.owned() == 16 })
			if early := time.Since(last) < long; early != bug {
				t.Errorf("bug %v: the sections went after %v", bug, time.Since(last))
			}
			testenv.Eventually(t, 5*time.Second, "settled", func() bool { return metaOf(t, g.leader()).LeaseMax == 2*time.Second })
		})
	}
}

func TestConfigRejectsRaftTimeoutTooLongForLease(t *testing.T) {
	for _, c := range []struct {
		ttl, raft time.Duration
		ok        bool
		want      time.Duration
	}{
		{ttl: 2 * time.Second, want: 300 * time.Millisecond, ok: true},
		{ttl: time.Second, want: 200 * time.Millisecond, ok: true},
		{ttl: 2 * time.Second, raft: 400 * time.Millisecond, want: 400 * time.Millisecond, ok: true},
		{ttl: 2 * time.Second, raft: 401 * time.Millisecond, want: 401 * time.Millisecond},
	} {
		cfg := Config{
			ID: "s1", Cluster: "c", Set: "s", RPCAddr: "s1:1", RaftAddr: "s1:2", LeaseTTL: c.ttl, RaftTimeout: c.raft,
			Peers: []state.StoreNode{{ID: "s1", RaftAddr: "s1:2"}}, Bootstrap: true,
		}.withDefaults()
		err := cfg.validate()
		var ce *ConfigError
		if (err == nil) != c.ok || cfg.RaftTimeout != c.want || err != nil && (!errors.As(err, &ce) || ce.Key != "raft_timeout") {
			t.Errorf("lease_ttl %v, raft_timeout %v: %v is used, %v", c.ttl, c.raft, cfg.RaftTimeout, err)
		}
	}
}
