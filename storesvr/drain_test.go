package storesvr

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/parcel"
)

type progress struct {
	ctx      context.Context
	messages []*seqpb.DrainProgress
}

func (p *progress) Context() context.Context { return p.ctx }
func (p *progress) Send(d *seqpb.DrainProgress) error {
	p.messages = append(p.messages, d)
	return nil
}

func drain(t *testing.T, n *Node, node string) []*seqpb.DrainProgress {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	p := &progress{ctx: ctx}
	if err := n.admin.Drain(&seqpb.DrainRequest{Node: node}, p); err != nil {
		t.Fatal(err)
	}
	return p.messages
}

func TestDrainMovesAllSectionsWithoutGaps(t *testing.T) {
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		a, b := g.pair()
		k := a.anyKey()
		a.reserve(k, 100)
		a.issues(k, 57)
		// A follower rejects the drain and returns the leader's address.
		if p := drain(t, g.follower(), "a1"); len(p) != 1 || p[0].GetRefusal().GetLeader() != g.leader().cfg.RPCAddr {
			t.Fatalf("a follower answers %v", p)
		}
		progress := drain(t, g.leader(), "a1")
		last := progress[len(progress)-1]
		if !last.Done || last.Moved != 8 || last.Remaining != 0 || last.Lost != 0 || last.Refusal != nil {
			t.Fatalf("%+v", last)
		}
		synctest.Wait() // the last directive is on its way to the new owner
		if r := b.reserve(k, 10); r.Floor != 57 || r.GapTo != 0 {
			t.Fatalf("%+v", r)
		}
		time.Sleep(5 * time.Second)
		if a.owned() != 0 {
			t.Fatalf("a drained node has %d sections", a.owned())
		}
		if rep, err := g.leader().admin.Undrain(t.Context(), &seqpb.DrainRequest{Node: "a1"}); err != nil || rep.Refusal != nil {
			t.Fatalf("%v %v", rep, err)
		}
		testenv.Eventually(t, time.Minute, "balance again", func() bool { return a.owned() == 8 && b.owned() == 8 })
	})
}

func TestDrainLastsUntilTheNextOwnerServes(t *testing.T) {
	simulate(t, 1, nil, func(t *testing.T, g *group) {
		a, b := g.pair()
		k := a.anyKey()
		sec := k.Section(16)
		var packed parcel.Builder
		packed.Add(parcel.Counter{Key: k, Cur: 57, Bound: a.reserve(k, 100).Bound})
		send := func(from *alloc, op state.Op) {
			op.Section, op.Epoch = sec, from.epoch(sec)
			if rep, err := from.execute(op); err != nil || rep.Refusal != state.OK || rep.Results[0].Refusal != state.OK {
				t.Fatalf("%+v: %+v, %v", op, rep, err)
			}
		}
		a.setKeep(true)
		done := make(chan error, 2)
		startDrain := func() {
			go func() { done <- g.leader().admin.Drain(&seqpb.DrainRequest{Node: "a1"}, &progress{ctx: t.Context()}) }()
			time.Sleep(time.Second)
		}
		startDrain()
		send(a, state.Op{Kind: state.OpPack, Packed: packed.Parts()[0]})
		send(a, state.Op{Kind: state.OpRelease, Next: terms.SessionID(b.welcome.Session), Keys: 1})
		a.drop(k)
		a.setKeep(false)
		testenv.Eventually(t, 5*time.Second, "all sections have a new owner", func() bool { return b.owned() == 16 })
		startDrain()
		if moving := g.leader().leader.Moving(); len(done) > 0 || moving != 1 {
			t.Fatalf("before the last section is loaded, %d drains have ended and %d sections are moving", len(done), moving)
		}
		send(b, state.Op{Kind: state.OpAccept, Keys: 1})
		if err := errors.Join(<-done, <-done); err != nil {
			t.Fatal(err)
		}
	})
}

func TestRequestToGiveUpSectionNamesItsNextOwner(t *testing.T) {
	simulate(t, 1, nil, func(t *testing.T, g *group) {
		a := g.owner("a1")
		a.setKeep(true) // the owner ignores the request to give up sections
		b := g.attach(hello("a2"))
		revoked := func() *seqpb.Directive {
			a.mu.Lock()
			defer a.mu.Unlock()
			return a.directive
		}
		testenv.Eventually(t, 5*time.Second, "revocation", func() bool { return len(revoked().Revoke) > 0 })
		d := revoked()
		if len(d.NextSession) != len(d.Revoke) || len(d.NextEpoch) != len(d.Revoke) || len(d.Next) != 1 {
			t.Fatalf("%+v", d)
		}
		if to := d.Next[0]; to.Session != b.welcome.Session || to.Addr == "" {
			t.Errorf("next owner %+v, want session %d", to, b.welcome.Session)
		}
		for i := range d.Revoke {
			if d.NextSession[i] != b.welcome.Session || d.NextEpoch[i] != 2 {
				t.Errorf("section %d: to session %d at epoch %d, want %d at 2", d.Revoke[i], d.NextSession[i], d.NextEpoch[i], b.welcome.Session)
			}
		}
		b.crash()
		testenv.Eventually(t, 10*time.Second, "another plan", func() bool {
			d := revoked()
			return len(d.Revoke) == 0 || d.NextSession[0] == 0
		})
	})
}

func TestDrainReportsSectionsAsLostWhenTheirOwnerCrashes(t *testing.T) {
	simulate(t, 1, nil, func(t *testing.T, g *group) {
		a, _ := g.pair()
		a.setKeep(true) // simulate a crash: no releases and no heartbeats
		a.setQuiet(true)
		progress := drain(t, g.leader(), "a1")
		last := progress[len(progress)-1]
		if !last.Done || last.Lost != 8 {
			t.Fatalf("%+v", last)
		}
	})
}

func TestDrainRejectsLastOrUnknownAllocSvr(t *testing.T) {
	simulate(t, 1, nil, func(t *testing.T, g *group) {
		a := g.owner("a1")
		for node, says := range map[string]string{"a1": "only allocsvr", "a9": `no allocsvr "a9"`} {
			p := drain(t, g.leader(), node)
			if len(p) != 1 || !strings.Contains(p[0].Refusal.GetMessage(), says) {
				t.Errorf("%s: %v", node, p)
			}
		}
		if rep, err := g.leader().admin.Undrain(t.Context(), &seqpb.DrainRequest{Node: "a9"}); err != nil || rep.Refusal == nil {
			t.Errorf("%v %v", rep, err)
		}
		if a.owned() != 16 {
			t.Error("a refused drain moved something")
		}
	})
}

func TestDrainStopsWhenContextExpires(t *testing.T) {
	simulate(t, 1, nil, func(t *testing.T, g *group) {
		a, _ := g.pair()
		a.setKeep(true)
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		if err := g.leader().admin.Drain(&seqpb.DrainRequest{Node: "a1"}, &progress{ctx: ctx}); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("%v", err)
		}
	})
}

func TestRebalanceDryRunMovesNothing(t *testing.T) {
	simulate(t, 1, func(c *Config) { c.Placement.Threshold = 100 }, func(t *testing.T, g *group) {
		a := g.owner("a1")
		b := g.attach(hello("a2"))
		time.Sleep(3 * time.Second)
		if b.owned() != 0 {
			t.Fatal("balanced below the threshold")
		}
		rep, err := g.leader().admin.Rebalance(t.Context(), &seqpb.RebalanceRequest{DryRun: true})
		if err != nil || rep.Moves != 8 || len(rep.Plan) != 8 {
			t.Fatalf("%v %v", rep, err)
		}
		time.Sleep(3 * time.Second)
		if b.owned() != 0 {
			t.Fatal("a dry run moved sections")
		}
		if rep, err = g.leader().admin.Rebalance(t.Context(), &seqpb.RebalanceRequest{}); err != nil || rep.Moves != 8 {
			t.Fatalf("%v %v", rep, err)
		}
		testenv.Eventually(t, 5*time.Second, "balance", func() bool { return a.owned() == 8 && b.owned() == 8 })
	})
}
