package storesvr

import (
	"context"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/durable"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func TestStoreReadReturnsCommittedCounterValues(t *testing.T) {
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		a := g.owner("a1")
		a.reserve(uid(5), 100)
		if _, err := a.execute(state.Op{Kind: state.OpReleaseKey, Key: uid(5), Epoch: 1, Cur: 9}); err != nil {
			t.Fatal(err)
		}
		rep, err := g.leader().leader.Read(t.Context(), &seqpb.ReadRequest{ClusterId: a.welcome.ClusterId, Keys: []*seqpb.KeyRef{{Space: 1, Hi: 5}, {Space: 1, Hi: 6}}})
		if err != nil || rep.Refusal != nil || rep.Value[0] != 9 || rep.Value[1] != 0 {
			t.Fatalf("%v %v", rep, err)
		}
		gaps, err := g.leader().leader.ReadGaps(t.Context(), &seqpb.ReadGapsRequest{Keys: []*seqpb.KeyRef{{Space: 1, Hi: 5}}})
		if err != nil || gaps.Refusal != nil || len(gaps.Gaps) != 0 {
			t.Fatalf("%v %v", gaps, err)
		}
		if rep, err := g.leader().leader.Read(t.Context(), &seqpb.ReadRequest{ClusterId: "x"}); err != nil || rep.Refusal.GetCode() != seqpb.RefusalCode_REFUSAL_WRONG_CLUSTER {
			t.Fatalf("%v %v", rep, err)
		}
		if _, err := g.leader().leader.ReadGaps(t.Context(), &seqpb.ReadGapsRequest{}); err == nil {
			t.Fatal("no key, no error")
		}
	})
}

func TestLeaderThatIsCutOffSendsNoPageOfATakeover(t *testing.T) {
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		a, l := g.owner("a1"), g.leader()
		q := &seqpb.ReadRequest{ClusterId: a.welcome.ClusterId, Granted: &seqpb.GrantedScan{Session: a.welcome.Session, Space: 1, Sections: []uint32{0}}}
		for _, cut := range []bool{false, true} {
			g.setCut(l.cfg.ID, cut)
			if rep, err := l.leader.Read(t.Context(), q); err != nil || (rep.Granted == nil) != cut {
				t.Errorf("cut off: %v; got %v, %v", cut, rep, err)
			}
		}
	})
}

type observedKeys struct {
	durable.Backend
	got func()
}

func (e observedKeys) Get(k terms.Key) (state.Record, bool) {
	e.got()
	return e.Backend.Get(k)
}

// A large read must not hold the state lock throughout, because that would block writes and lease
// renewals.
func TestLargeReadReleasesLockPeriodically(t *testing.T) {
	testenv.Slow(t)
	const atOnce = 64
	synctest.Test(t, func(t *testing.T) {
		g := emptyGroup(t, 1, nil)
		st := durable.MemoryStorage()
		var got func()
		st.Keys = observedKeys{st.Keys, func() {
			if got != nil {
				got()
			}
		}}
		g.disks["n1"] = st
		g.startAll()
		defer time.Sleep(30 * time.Second)
		defer g.stop()
		n := g.leader()
		time.Sleep(time.Second)
		q := &seqpb.ReadRequest{ClusterId: metaOf(t, n).Genesis.ClusterID}
		for i := range uint64(4 * atOnce) {
			q.Keys = append(q.Keys, &seqpb.KeyRef{Space: 1, Hi: i})
		}
		lookups, waited := 0, 0
		proposed := make(chan error, 1)
		got = func() { // runs with the state's read lock held
			if lookups++; lookups == 1 {
				go func() {
					_, err := n.group.Propose(context.Background(), state.SetDraining{Node: "a1", Draining: true})
					proposed <- err
				}()
				for !n.group.ApplyWaits() {
					runtime.Gosched()
				}
			}
			if n.group.ApplyWaits() {
				waited++
			}
		}
		if rep, err := n.leader.Read(t.Context(), q); err != nil || len(rep.Value) != len(q.Keys) {
			t.Fatalf("%v %v", rep, err)
		}
		if err := <-proposed; err != nil {
			t.Fatal(err)
		}
		if waited > atOnce {
			t.Errorf("applying waited for %d lookups", waited)
		}
	})
}
