package storesvr

import (
	"context"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/admin"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/durable"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/raftnet"
)

func TestEveryStoreReturnsClusterStatusAsSeenByLeader(t *testing.T) {
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		g.owner("a1")
		time.Sleep(time.Second)
		for id, n := range g.nodes {
			rep, err := n.admin.Status(t.Context(), &seqpb.StatusRequest{})
			if err != nil {
				t.Fatal(err)
			}
			s := rep.Sets[0]
			if len(s.Stores) != 3 || len(s.Allocs) != 1 || s.Sections != 16 || s.Unowned != 0 ||
				!slices.Equal(s.Ranges, []string{"uid:0-4294967296", "conv:0-18446744073709551616"}) {
				t.Fatalf("%s: %+v", id, s)
			}
			al := s.Allocs[0]
			if al.Id != "a1" || al.State != "serving" || al.Sections != 16 || al.LeaseMs <= 0 || al.LeaseMs > 2000 {
				t.Fatalf("%s: %+v", id, al)
			}
			leaders := 0
			for _, st := range s.Stores {
				if st.Role == "leader" {
					leaders++
				}
				if st.Applied == 0 || !st.Voter {
					t.Errorf("%s: %+v", id, st)
				}
			}
			if leaders != 1 {
				t.Errorf("%s sees %d leaders", id, leaders)
			}
		}
		// A node without a quorum still reports its own view.
		lead := g.leader().cfg.ID
		for id := range g.nodes {
			if id != lead {
				g.setCut(id, true)
			}
		}
		time.Sleep(2 * time.Second)
		rep, err := g.nodes[lead].admin.Status(t.Context(), &seqpb.StatusRequest{})
		if err != nil || len(rep.Sets[0].Allocs) != 1 {
			t.Fatalf("%v %v", rep, err)
		}
		for id := range g.nodes {
			g.setCut(id, false)
		}
	})
}

func TestRemoveStoreRefusesToBreakQuorum(t *testing.T) {
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		lead := g.leader()
		time.Sleep(time.Second)
		if rep, err := lead.admin.RemoveStore(t.Context(), &seqpb.RemoveStoreRequest{Id: "n9"}); err != nil || rep.Refusal == nil {
			t.Fatalf("an unknown one: %v %v", rep, err)
		}
		others := g.others(lead.cfg.ID)
		g.setCut(others[0], true)
		time.Sleep(time.Second)
		rep, err := lead.admin.RemoveStore(t.Context(), &seqpb.RemoveStoreRequest{Id: others[1]})
		if err != nil || !strings.Contains(rep.Refusal.GetMessage(), "needed") {
			t.Fatalf("the last one that answers: %v %v", rep, err)
		}
		rep, err = lead.admin.RemoveStore(t.Context(), &seqpb.RemoveStoreRequest{Id: others[0]})
		if err != nil || rep.Refusal != nil || len(rep.Members) != 2 {
			t.Fatalf("the dead one: %v %v", rep, err)
		}
		if _, ok := metaOf(t, lead).Stores[others[0]]; ok {
			t.Error("a removed store is still listed")
		}
	})
}

// blackholeWire is a Raft transport whose requests to one store hang until they time out.
type blackholeWire struct {
	*raft.InmemTransport
	gone *atomic.Value
}

func (w blackholeWire) AppendEntries(id raft.ServerID, to raft.ServerAddress, q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	if w.gone.Load() == id {
		time.Sleep(raftnet.IOTimeout)
		return os.ErrDeadlineExceeded
	}
	return w.InmemTransport.AppendEntries(id, to, q, r)
}

func (w blackholeWire) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

func TestStoreRemovalIsRefusedRightAfterAnotherStoreFails(t *testing.T) {
	var gone atomic.Value
	simulateOver(t, 3, nil, func(tr *raft.InmemTransport) raft.Transport { return blackholeWire{tr, &gone} }, func(t *testing.T, g *group) {
		lead := g.leader()
		time.Sleep(time.Second)
		others := g.others(lead.cfg.ID)
		gone.Store(raft.ServerID(others[0]))
		g.kill(others[0])
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		rep, err := lead.admin.RemoveStore(ctx, &seqpb.RemoveStoreRequest{Id: others[1]})
		if err != nil || !strings.Contains(rep.GetRefusal().GetMessage(), "needed") {
			t.Errorf("the last one that answers: %v %v", rep, err)
		}
		time.Sleep(10 * time.Second)
		if now := g.leader(); now.Ready() != nil {
			t.Error("there is no leader any more")
		}
	})
}

func TestInterruptedRemoveStoreCanBeRetried(t *testing.T) {
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		lead := g.leader()
		time.Sleep(time.Second)
		id := g.follower().cfg.ID
		if err := lead.group.Raft().RemoveServer(raft.ServerID(id), 0, 0).Error(); err != nil {
			t.Fatal(err)
		}
		// Simulate a leader crash in the middle of a removal. A retry must finish the removal.
		rep, err := lead.admin.RemoveStore(t.Context(), &seqpb.RemoveStoreRequest{Id: id})
		if err != nil || rep.Refusal != nil || len(rep.Members) != 2 {
			t.Fatalf("%v %v", rep, err)
		}
		if _, listed := metaOf(t, lead).Stores[id]; listed {
			t.Error("a store that is no member is still listed")
		}
		if rep, err := lead.admin.RemoveStore(t.Context(), &seqpb.RemoveStoreRequest{Id: id}); err != nil || rep.Refusal == nil {
			t.Errorf("once more: %v %v", rep, err)
		}
	})
}

func TestRemovingLeaderTransfersLeadershipFirst(t *testing.T) {
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		lead := g.leader()
		time.Sleep(time.Second)
		q := &seqpb.RemoveStoreRequest{Id: lead.cfg.ID}
		rep, err := lead.admin.RemoveStore(t.Context(), q)
		if err != nil || rep.GetRefusal().GetCode() != seqpb.RefusalCode_REFUSAL_NOT_READY {
			t.Fatalf("%v %v", rep, err)
		}
		next := g.leader()
		rep, err = next.admin.RemoveStore(t.Context(), q)
		for range 100 {
			if err != nil || rep.Refusal == nil {
				break
			}
			time.Sleep(10 * time.Millisecond)
			next = g.leader()
			rep, err = next.admin.RemoveStore(t.Context(), q)
		}
		if err != nil || rep.Refusal != nil || len(rep.Members) != 2 {
			t.Fatalf("%v %v", rep, err)
		}
		if next == lead {
			t.Fatal("the removed one leads")
		}
		time.Sleep(3 * time.Second)
		if err := next.Ready(); err != nil {
			t.Fatal(err)
		}
	})
}

func TestAddedStoreCatchesUpAndVotes(t *testing.T) {
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		lead := g.leader()
		w := newWriter(t, lead)
		w.reserve(0, 50, 100)
		g.disks["n4"] = durable.MemoryStorage()
		g.tune = func(c *Config) { c.Bootstrap = false }
		n4 := g.start("n4")
		time.Sleep(time.Second)
		if err := n4.Ready(); err == nil || !strings.Contains(err.Error(), "add-store") {
			t.Errorf("ready before it was let in: %v", err)
		}
		q := &seqpb.AddStoreRequest{Id: "n4", RaftAddr: raftAddr("n4"), Addr: rpcAddr("n4")}
		for what, bad := range map[string]*seqpb.AddStoreRequest{
			"no id":        {RaftAddr: q.RaftAddr, Addr: q.Addr},
			"no address":   {Id: "n4"},
			"used address": {Id: "n4", RaftAddr: raftAddr("n1"), Addr: q.Addr},
		} {
			if rep, err := lead.admin.AddStore(t.Context(), bad); err != nil || rep.Refusal == nil {
				t.Errorf("%s: %v %v", what, rep, err)
			}
		}
		rep, err := atLeader(g, g.follower(), func(n *admin.Service) (*seqpb.StoreChangeReply, error) { return n.AddStore(t.Context(), q) })
		if err != nil || rep.Refusal != nil || len(rep.Members) != 4 {
			t.Fatalf("%v %v", rep, err)
		}
		sameState(t, lead, n4, 50)
		if !isVoter(lead, "n4") {
			t.Fatal("it has no vote")
		}
		if s := metaOf(t, lead).Stores["n4"]; s.RPCAddr != rpcAddr("n4") {
			t.Fatalf("%+v", s)
		}
		// Kill one original follower. A quorum of three out of four then needs the new store's
		// vote.
		for id := range g.nodes {
			if id != lead.cfg.ID && id != "n4" {
				g.kill(id)
				break
			}
		}
		w.reserve(100, 110, 100)
		sameState(t, lead, n4, 110)
	})
}

// The peers must not mistake the new store for a stale copy of the removed one.
func TestStoreReaddedUnderSameNameVotesImmediately(t *testing.T) {
	testenv.Slow(t)
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		lead, back := g.leader(), g.follower().cfg.ID
		w := newWriter(t, lead)
		w.reserve(0, 50, 100)
		time.Sleep(5 * time.Minute)
		if rep, err := lead.admin.RemoveStore(t.Context(), &seqpb.RemoveStoreRequest{Id: back}); err != nil || rep.Refusal != nil {
			t.Fatalf("%v %v", rep, err)
		}
		g.kill(back)
		g.disks[back] = durable.MemoryStorage()
		g.tune = func(c *Config) { c.Bootstrap, c.Peers = false, nil }
		g.start(back)
		rep, err := lead.admin.AddStore(t.Context(), &seqpb.AddStoreRequest{Id: back, RaftAddr: raftAddr(back), Addr: rpcAddr(back)})
		if err != nil || rep.Refusal != nil {
			t.Fatalf("%v %v", rep, err)
		}
		g.kill(lead.cfg.ID)
		sameState(t, g.leader(), g.nodes[back], 50)
	})
}

func TestMemberAnnouncesItsNewAddress(t *testing.T) {
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		lead := g.leader()
		time.Sleep(2 * time.Second)
		id := g.follower().cfg.ID
		g.kill(id)
		g.tune = func(c *Config) { c.RPCAddr = "elsewhere:1" }
		g.start(id)
		testenv.Eventually(t, 10*time.Second, "the new address", func() bool { return metaOf(t, lead).Stores[id].RPCAddr == "elsewhere:1" })
	})
}

func isVoter(n *Node, id string) bool {
	return slices.ContainsFunc(n.group.Members(), func(m raftnode.Member) bool { return m.ID == id && m.Voter })
}

func TestAddStoreRefusesTextThatASnapshotCannotHold(t *testing.T) {
	simulate(t, 1, nil, func(t *testing.T, g *group) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		n := g.leader()
		rep, err := n.admin.AddStore(ctx, &seqpb.AddStoreRequest{Id: "n9", RaftAddr: "n9:7101\xff", Addr: "n9:7100"})
		if !strings.Contains(rep.GetRefusal().GetMessage(), "UTF-8") || len(n.group.Members()) != 1 {
			t.Errorf("%v, %v; members: %v", rep, err, n.group.Members())
		}
	})
}
