package storesvr

import (
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/raftnet"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// oldStore performs the handshake of a binary that supports only cluster version 1.
type oldStore struct{ raftnet.Host }

func (o oldStore) Preamble(to string) raftnet.Preamble {
	p := o.Host.Preamble(to)
	p.MaxVersion = 0
	return p
}

func oldHello(node string) *seqpb.Hello {
	h := hello(node)
	h.MaxVersion = 0
	return h
}

func (g *group) settlesAtVersion(want uint32, when string) {
	g.t.Helper()
	time.Sleep(10 * time.Second)
	if got := g.leader().group.ClusterVersion(); got != want {
		g.t.Fatalf("%s: cluster version %d, want %d", when, got, want)
	}
}

func TestClusterVersionIsRaisedOnlyAfterEveryNodeIsUpgraded(t *testing.T) {
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		g.settlesAtVersion(1, "without AllocSvrs")
		old := g.attach(oldHello("a1"))
		g.attach(hello("a2"))
		g.settlesAtVersion(1, "with an old AllocSvr")
		newCommand := state.SetKey{Key: "k"}
		if _, err := g.leader().group.Propose(t.Context(), newCommand); err == nil || !strings.Contains(err.Error(), "needs cluster version 2") {
			t.Fatalf("a command of version 2 at version 1: %v", err)
		}

		id := g.follower().cfg.ID
		w := g.wires[id]
		upgraded := w.speaker()
		w.SetHost(oldStore{upgraded})
		old.crash()
		g.settlesAtVersion(1, "with an old store")
		g.setCut(id, true)
		w.SetHost(upgraded)
		g.settlesAtVersion(1, "with an unreachable store")
		g.setCut(id, false)
		g.settlesAtVersion(state.MaxVersion, "after the upgrade")
		if _, err := g.leader().group.Propose(t.Context(), newCommand); err != nil {
			t.Fatal(err)
		}
	})
}

func TestDowngradedNodesAreRefused(t *testing.T) {
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		g.owner("a1")
		g.settlesAtVersion(state.MaxVersion, "with new nodes")
		g.kill(g.leader().cfg.ID)
		lead := g.leader()
		const want = "supports cluster version 1"
		if r := g.attach(oldHello("a2")).refusal; r.GetCode() != seqpb.RefusalCode_REFUSAL_WRONG_VERSION || !strings.Contains(r.Message, want) {
			t.Errorf("an old AllocSvr: %+v", r)
		}
		old := oldStore{g.wires[g.follower().cfg.ID].speaker()}
		if p, _ := raftnet.Answer(g.wires[lead.cfg.ID].speaker(), old.Preamble(lead.cfg.ID)); !strings.Contains(p.Refused, want) {
			t.Errorf("an old store: %q", p.Refused)
		}
		rep, err := lead.moves.Directory(t.Context(), &seqpb.DirectoryRequest{Cluster: testCluster})
		if err != nil || !strings.Contains(rep.Refusal.GetMessage(), want) {
			t.Errorf("an old Set: %+v, %v", rep, err)
		}
	})
}

func TestClusterUpgradeWaitsForOtherSetsBeforeUpgradingFirstSet(t *testing.T) {
	simulateSets(t, map[string]int{"s1": 1, "s2": 3}, nil, func(t *testing.T, w *multiSet) {
		other := w.of["s2"]
		for _, id := range other.others("") {
			other.setCut(id, true)
		}
		w.owner("s1")
		w.of["s1"].settlesAtVersion(1, "while the other Set has no leader")
		for _, id := range other.others("") {
			other.setCut(id, false)
		}
		other.settlesAtVersion(state.MaxVersion, "the other Set")
		w.of["s1"].settlesAtVersion(state.MaxVersion, "after the other Set")
	})
}
