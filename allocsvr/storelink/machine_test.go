package storelink

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/lease"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

type harness struct {
	t   *testing.T
	m   *machine
	now time.Duration
}

func newHarness(t *testing.T, id Identity, stores ...string) *harness {
	if len(stores) == 0 {
		stores = []string{"s1", "s2", "s3"}
	}
	return &harness{t: t, m: newMachine(Peer{Node: "a1", Cluster: "c"}, stores, id, lease.Bugs{}, nil), now: time.Hour}
}

func (p *harness) expect(acts []action, want string) {
	p.t.Helper()
	var got []string
	var left uint64
	for _, a := range acts {
		switch a := a.(type) {
		case connect:
			if left >= a.gen {
				p.t.Errorf("stream %d is to be left, which begins only now: the one before it stays", left)
			}
			got = append(got, "connect "+a.addr)
		case disconnect:
			left = a.gen
			got = append(got, "disconnect")
		case send:
			switch {
			case a.up.Hello != nil:
				got = append(got, fmt.Sprintf("hello %d/%d", a.up.Hello.ResumeSession, a.up.Hello.ResumeIncarnation))
			case a.up.Leaving != nil:
				got = append(got, "leaving")
			}
		case beat:
			got = append(got, fmt.Sprintf("beat %d", a.number))
		default:
			got = append(got, strings.TrimPrefix(fmt.Sprintf("%T", a), "storelink."))
		}
	}
	if s := strings.Join(got, ", "); s != want {
		p.t.Errorf("got  %s\nwant %s", s, want)
	}
}

// start simulates a successful bootstrap ID check, in which all stores agree.
func (p *harness) start() []action { return p.handleBootstrapIDs("one", "one", "one") }

// handleBootstrapIDs simulates a poll in which each store reports the given bootstrap ID. An empty
// ID means no reply.
func (p *harness) handleBootstrapIDs(names ...string) []action {
	f := bootstrapIDs{}
	for i, name := range names {
		if name != "" {
			b := bootstrap{cluster: "id", id: name}
			f[b] = append(f[b], p.m.stores[i%len(p.m.stores)])
		}
	}
	return p.m.handleBootstrapIDs(p.now, f)
}

func (p *harness) opened() []action              { return p.m.opened(p.m.gen) }
func (p *harness) broken() []action              { return p.m.broken(p.now, p.m.gen) }
func (p *harness) tick(d time.Duration) []action { p.now += d; return p.m.tick(p.now) }
func (p *harness) down(d *seqpb.SessionDown) []action {
	return p.m.down(p.now, p.m.gen, d)
}

func (p *harness) welcome(session uint64, inc uint32) []action {
	return p.down(&seqpb.SessionDown{ClusterVersion: state.MinVersion, Welcome: &seqpb.Welcome{
		ClusterId: "id", Founding: "one", Session: session, Incarnation: inc, Sections: 8, TtlMs: 2000, MarginMs: 200, HeartbeatMs: 400,
	}})
}

func (p *harness) ack(n uint64) { p.down(&seqpb.SessionDown{Ack: &seqpb.HeartbeatAck{Number: n}}) }

func (p *harness) refuse(c seqpb.RefusalCode, leader string) []action {
	return p.down(&seqpb.SessionDown{Refusal: &seqpb.Refusal{Code: c, Message: "because", Leader: leader}})
}

func (p *harness) attach(session uint64, inc uint32) {
	p.start()
	p.opened()
	p.welcome(session, inc)
}

func (p *harness) valid() bool { return p.m.lease.Valid(p.now) }

const (
	notLeader = seqpb.RefusalCode_REFUSAL_NOT_LEADER
	expired   = seqpb.RefusalCode_REFUSAL_SESSION_EXPIRED
)

func TestSessionFollowsRedirectToLeader(t *testing.T) {
	p := newHarness(t, Identity{})
	p.expect(p.start(), "connect s1")
	p.expect(p.opened(), "hello 0/0")
	p.expect(p.refuse(notLeader, "s3"), "disconnect, connect s3")
	p.expect(p.opened(), "hello 0/0")
	p.expect(p.welcome(7, 1), "leased, welcomed, beat 1")
}

func TestOnlyAMemberGivesUpWhenItsNameStaysTaken(t *testing.T) {
	for node, last := range map[string]string{"a1": "", "m1@pool.example": "refused"} {
		p := newHarness(t, Identity{})
		p.m.peer.Node = node
		p.start()
		refuseAfter := func(d time.Duration, want string) {
			t.Helper()
			p.now += d
			p.opened()
			acts := p.refuse(seqpb.RefusalCode_REFUSAL_NODE_IN_USE, "")
			p.expect(acts[:slices.IndexFunc(acts, func(a action) bool { _, is := a.(disconnect); return is })], want)
			p.m.tries = 0 // The next attempt begins without a backoff.
		}
		refuseAfter(0, "nameTaken")
		refuseAfter(nameWait, "nameTaken") // A new leader starts the holder's lease again.
		for range nameWait/time.Second - 1 {
			refuseAfter(time.Second, "")
		}
		refuseAfter(time.Second, last)
	}
}

func TestLeaseRunsFromHeartbeatSendTime(t *testing.T) {
	p := newHarness(t, Identity{})
	p.attach(7, 1)
	if p.valid() {
		t.Error("a welcome is no lease")
	}
	sent := p.now
	p.now += 300 * time.Millisecond // The acknowledgment arrives late.
	p.ack(1)
	if got := p.m.lease.Deadline(); got != sent+1800*time.Millisecond {
		t.Errorf("deadline %v after the sending, want TTL − margin", got-sent)
	}
	p.ack(1)
	p.ack(99)
	if got := p.m.lease.Deadline(); got != sent+1800*time.Millisecond {
		t.Error("a repeated or invented acknowledgement moved the deadline")
	}
}

func TestSessionDisconnectsFromUnresponsiveLeaderBeforeLeaseExpires(t *testing.T) {
	p := newHarness(t, Identity{})
	p.attach(7, 1)
	p.ack(1)
	p.expect(p.tick(400*time.Millisecond), "beat 2")
	p.expect(p.tick(400*time.Millisecond), "beat 3")
	at, _ := p.m.wake()
	if want := p.now + 100*time.Millisecond; at != want {
		t.Errorf("wakes in %v, want 100 ms: a quarter of the TTL after the first unanswered heartbeat", at-p.now)
	}
	p.expect(p.tick(100*time.Millisecond), "disconnect, connect s2")
	if !p.valid() {
		t.Error("the lease is over already")
	}
	p.expect(p.opened(), "hello 7/1")
	p.expect(p.welcome(7, 2), "welcomed, beat 4")
	if !p.valid() {
		t.Error("resuming ended the lease")
	}
}

func TestNodeShortOfCPUKeepsASlowLeaderButLeavesASilentOneInTime(t *testing.T) {
	p := newHarness(t, Identity{})
	p.attach(7, 1)
	p.ack(1)
	p.m.shortOfCPU = true
	p.expect(p.tick(400*time.Millisecond), "beat 2")
	p.expect(p.tick(400*time.Millisecond), "beat 3")
	p.expect(p.tick(400*time.Millisecond), "beat 4")
	p.expect(p.tick(199*time.Millisecond), "")
	p.expect(p.tick(time.Millisecond), "disconnect, connect s2")
	if !p.valid() {
		t.Error("the lease is over already")
	}
	// An attempt gets as long as a renewal, but the store is not avoided for longer than usual afterwards.
	p.expect(p.tick(999*time.Millisecond), "")
	p.expect(p.tick(time.Millisecond), "disconnect, connect s3")
	p.opened()
	p.tick(500 * time.Millisecond)
	p.expect(p.refuse(notLeader, "s2"), "disconnect, connect s2")
}

func TestSilentLeaderMissesItsTurnsDuringTheElection(t *testing.T) {
	p := newHarness(t, Identity{})
	redirect := func(leader string) []action {
		p.opened()
		return p.refuse(notLeader, leader)
	}
	p.attach(1, 1)
	p.expect(p.tick(500*time.Millisecond), "disconnect, connect s2")
	p.expect(redirect(""), "disconnect, connect s3")
	p.expect(redirect(""), "disconnect, connect s2")
	p.expect(redirect("s1"), "disconnect, connect s1")
	p.expect(p.tick(500*time.Millisecond), "disconnect")
	p.expect(p.tick(20*time.Millisecond), "connect s3")
	p.expect(redirect("s1"), "disconnect, connect s2")
	p.now += 2 * time.Second
	p.expect(redirect(""), "disconnect, connect s3")
	p.expect(redirect(""), "disconnect, connect s1")
}

func TestSilentLeaderIsRetriedWithinTheLeaseIfNoOtherStoreAnswers(t *testing.T) {
	for name, c := range map[string]struct {
		othersAnswer bool
		elapsed      time.Duration
		want         string
	}{
		"the others are gone":   {want: "connect s1"},
		"the others may elect":  {othersAnswer: true, want: "connect s2"},
		"the lease has expired": {elapsed: time.Second, want: "connect s2"},
	} {
		t.Run(name, func(t *testing.T) {
			p := newHarness(t, Identity{})
			p.attach(7, 1)
			p.ack(1)
			p.tick(400 * time.Millisecond)
			p.expect(p.tick(500*time.Millisecond), "disconnect, connect s2")
			p.now += c.elapsed
			for p.m.phase != backingOff {
				if p.opened(); c.othersAnswer && p.m.addr == "s2" {
					p.refuse(notLeader, "")
				} else {
					p.broken()
				}
			}
			p.expect(p.tick(backOffMin), c.want)
		})
	}
}

func TestMessagesFromAbandonedStreamAreIgnored(t *testing.T) {
	p := newHarness(t, Identity{})
	p.attach(7, 1)
	old := p.m.gen
	p.broken()
	for _, d := range []*seqpb.SessionDown{
		{Ack: &seqpb.HeartbeatAck{Number: 1}},
		{Directive: &seqpb.Directive{Version: 9}},
		{Refusal: &seqpb.Refusal{Code: expired}},
	} {
		p.expect(p.m.down(p.now, old, d), "")
	}
	p.expect(p.m.broken(p.now, old), "")
	if p.valid() {
		t.Error("a late acknowledgement renewed the lease")
	}
}

func TestSessionBacksOffOnlyAfterTryingEveryStore(t *testing.T) {
	p := newHarness(t, Identity{})
	p.attach(7, 1)
	for _, s := range []string{"s2", "s3", "s1", "s2"} {
		p.expect(p.broken(), "disconnect, connect "+s)
	}
	p.expect(p.broken(), "disconnect")
	at, _ := p.m.wake()
	if at-p.now != backOffMin {
		t.Errorf("rests %v, want %v", at-p.now, backOffMin)
	}
	p.expect(p.tick(backOffMin), "connect s3")
	// The reconnection backoff must stay short, or the lease would expire during it.
	for range 200 {
		if p.m.phase == backingOff {
			at, _ := p.m.wake()
			if at-p.now > 500*time.Millisecond {
				t.Fatalf("rests %v", at-p.now)
			}
			p.tick(at - p.now)
		} else {
			p.broken()
		}
	}
}

func TestSessionBacksOffWhenStoresRedirectInCircle(t *testing.T) {
	p := newHarness(t, Identity{}, "s1", "s2")
	p.start()
	for i := 0; p.m.phase != backingOff; i++ {
		if i > 10 {
			t.Fatal("still following hints")
		}
		p.opened()
		other := "s1"
		if p.m.addr == "s1" {
			other = "s2"
		}
		p.refuse(notLeader, other)
	}
}

func TestHandshakeTimeoutDoublesAfterEachUnansweredAttempt(t *testing.T) {
	p := newHarness(t, Identity{})
	p.start()
	var waits []time.Duration
	for range 6 {
		if p.m.phase == backingOff {
			at, _ := p.m.wake()
			p.tick(at - p.now)
		}
		p.opened()
		at, _ := p.m.wake()
		waits = append(waits, at-p.now)
		p.tick(at - p.now)
	}
	if fmt.Sprint(waits) != "[500ms 1s 2s 4s 8s 8s]" {
		t.Errorf("waits %v", waits)
	}
}

func TestExpiredSessionIsReplacedByNewOne(t *testing.T) {
	p := newHarness(t, Identity{})
	p.attach(7, 1)
	p.ack(1)
	p.expect(p.refuse(expired, ""), "lost, disconnect, connect s1")
	if p.valid() {
		t.Error("the lease outlived its session")
	}
	p.expect(p.opened(), "hello 0/0")
	p.expect(p.welcome(8, 1), "welcomed, beat 2")
}

func TestOldSessionIsDroppedFirstWhenLeaderAssignsNewSession(t *testing.T) {
	p := newHarness(t, Identity{ClusterID: "id", BootstrapID: "one", Session: 7, Incarnation: 3})
	p.start()
	p.expect(p.opened(), "hello 7/3")
	p.expect(p.welcome(8, 1), "lost, leased, welcomed, beat 1")
}

func TestLeaveRequestIsResentUntilConfirmed(t *testing.T) {
	p := newHarness(t, Identity{})
	p.attach(7, 1)
	p.expect(p.m.leave("stop"), "leaving")
	p.expect(p.m.leave("stop"), "")
	p.broken()
	p.opened()
	p.expect(p.welcome(7, 2), "welcomed, beat 2, leaving")
	p.expect(p.down(&seqpb.SessionDown{Goodbye: &seqpb.Goodbye{}}), "ended, disconnect")
	if _, ok := p.m.wake(); ok {
		t.Error("still wants to be woken")
	}
}

func TestLeavingNodeDoesNotRegisterAgainAfterSessionExpires(t *testing.T) {
	p := newHarness(t, Identity{})
	p.attach(7, 1)
	p.m.leave("stop")
	p.expect(p.refuse(expired, ""), "lost, ended, disconnect")
}

func TestLeaveConfirmationIsIgnoredUnlessNodeAskedToLeave(t *testing.T) {
	p := newHarness(t, Identity{})
	p.attach(7, 1)
	p.expect(p.down(&seqpb.SessionDown{Goodbye: &seqpb.Goodbye{}}), "")
}

func TestOutOfOrderSectionAssignmentIsIgnored(t *testing.T) {
	p := newHarness(t, Identity{})
	p.attach(7, 1)
	p.expect(p.down(&seqpb.SessionDown{Directive: &seqpb.Directive{Version: 5}}), "directed")
	p.expect(p.down(&seqpb.SessionDown{Directive: &seqpb.Directive{Version: 4}}), "")
	// A new leader restarts its assignment versions at 1.
	p.broken()
	p.opened()
	p.welcome(7, 2)
	p.expect(p.down(&seqpb.SessionDown{Directive: &seqpb.Directive{Version: 1}}), "directed")
}

func TestWrongClusterIsReportedAndNextStoreTried(t *testing.T) {
	p := newHarness(t, Identity{})
	p.start()
	p.opened()
	p.expect(p.refuse(seqpb.RefusalCode_REFUSAL_WRONG_CLUSTER, ""), "refused, disconnect, connect s2")
}

func TestMalformedHandshakeReplyIsRejected(t *testing.T) {
	p := newHarness(t, Identity{})
	p.start()
	p.opened()
	p.expect(p.down(&seqpb.SessionDown{Welcome: &seqpb.Welcome{Session: 7, Incarnation: 1, Sections: 8, TtlMs: 100, MarginMs: 100}}),
		"disconnect, connect s2")
}

func TestLeaseRenewalIsReportedOncePerStream(t *testing.T) {
	p := newHarness(t, Identity{})
	p.attach(5, 1)
	ack := func(n uint64) []action { return p.down(&seqpb.SessionDown{Ack: &seqpb.HeartbeatAck{Number: n}}) }
	p.expect(ack(9), "") // This heartbeat was never sent.
	p.expect(ack(1), "renewed")
	p.expect(ack(1), "")
	p.expect(p.tick(400*time.Millisecond), "beat 2")
	p.expect(ack(2), "")
	p.broken()
	p.opened()
	p.welcome(5, 2)
	p.expect(ack(3), "renewed")
}

// A renewal through a distant leader takes three round trips, which can exceed a quarter of the lease.
func TestSessionWaitsForRenewalsAsLongAsTheyTake(t *testing.T) {
	p := newHarness(t, Identity{})
	p.attach(7, 1)
	p.expect(p.tick(400*time.Millisecond), "beat 2")
	p.expect(p.tick(100*time.Millisecond), "disconnect, connect s2")
	p.opened()
	p.welcome(7, 2)
	for beat := uint64(3); beat < 30; beat++ {
		p.expect(p.tick(p.m.nextBeat-p.now), fmt.Sprint("beat ", beat+1))
		p.expect(p.tick(200*time.Millisecond), "")
		p.ack(beat)
		if !p.valid() {
			t.Fatalf("no lease after heartbeat %d", beat)
		}
	}
	p.expect(p.tick(time.Second), "disconnect, connect s3")
}
