package storesvr

import (
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
)

// heldEntries is a transport that can block requests with log entries while heartbeats still pass.
type heldEntries struct {
	*raft.InmemTransport
	held    *atomic.Bool
	release chan struct{}
}

func (heldEntries) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

func (h heldEntries) AppendEntries(id raft.ServerID, to raft.ServerAddress, q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	if len(q.Entries) > 0 && h.held.Load() {
		<-h.release
		return io.EOF
	}
	return h.InmemTransport.AppendEntries(id, to, q, r)
}

// A transfer request can reach a store that has just lost leadership.
func TestLeadershipTransferOnFollowerReturnsNotLeaderError(t *testing.T) {
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		if err := g.follower().group.Transfer(t.Context()); !errors.Is(err, raftnode.ErrNotLeader) {
			t.Fatal(err)
		}
	})
}

// synctest fails the test if a goroutine leaks. A leak would show in only about half of the runs,
// so the scenario is repeated.
func TestLeadershipTransferToUnreachablePeersLeaksNoGoroutines(t *testing.T) {
	for range 8 {
		transferToUnreachablePeers(t)
	}
}

func transferToUnreachablePeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var held atomic.Bool
		release := make(chan struct{})
		g := emptyGroup(t, 3, nil)
		g.wrap = func(tr *raft.InmemTransport) raft.Transport {
			return heldEntries{tr, &held, release}
		}
		g.startAll()
		defer time.Sleep(30 * time.Second)
		defer g.stop()
		first := g.leader()
		time.Sleep(time.Second)
		held.Store(true)
		entry := first.group.Raft().Barrier(0)
		first.transferLeadership(t.Context())
		g.setCut(first.cfg.ID, true)
		if err := entry.Error(); err == nil {
			t.Fatal("an entry was committed that nobody else can have")
		}
		held.Store(false)
		close(release)
		g.setCut(first.cfg.ID, false)

		// The former leader must be able to lead again.
		time.Sleep(5 * time.Second)
		if next := g.leader(); next != first {
			if err := next.group.Raft().LeadershipTransferToServer(raft.ServerID(first.cfg.ID), raft.ServerAddress(first.cfg.RaftAddr)).Error(); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
		}
		if lead := g.leader(); lead != first {
			t.Fatalf("%s leads", lead.cfg.ID)
		}
		newWriter(t, first).reserve(1, 2, 100)
	})
}

func TestOperatorMovesTheLeadership(t *testing.T) {
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		target := g.follower()
		time.Sleep(time.Second)
		move := func(id string) *seqpb.MoveLeaderReply {
			rep, err := g.leader().admin.MoveLeader(t.Context(), &seqpb.MoveLeaderRequest{Store: id})
			if err != nil {
				t.Fatal(err)
			}
			return rep
		}
		if rep := move("nobody"); rep.Refusal.GetCode() != seqpb.RefusalCode_REFUSAL_INVALID {
			t.Errorf("an unknown store: %v", rep)
		}
		if rep := move(target.cfg.ID); rep.Refusal.GetCode() != seqpb.RefusalCode_REFUSAL_NOT_READY {
			t.Errorf("the old leader: %v", rep)
		}
		if rep := move(target.cfg.ID); rep.Refusal != nil || g.leader() != target {
			t.Errorf("the new leader: %v", rep)
		}
	})
}

func TestLeaderDeposedByAHeartbeatAppendsNothingInTheNewTerm(t *testing.T) {
	onSlowDisks(t, func(t *testing.T, g *group, _ map[string]*slowDisk) {
		old, other := g.leader(), g.follower()
		g.setCut(old.cfg.ID, true)
		synctest.Wait()
		r := old.group.Raft()
		last, reply := r.LastIndex(), make(chan raft.RPCResponse, 1)
		header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(other.cfg.ID), Addr: []byte(other.cfg.RaftAddr)}
		g.wires[old.cfg.ID].heartbeatHandler()(raft.RPC{Command: &raft.AppendEntriesRequest{RPCHeader: header, Term: r.CurrentTerm() + 1}, RespChan: reply})
		<-reply
		if err := r.Barrier(0).Error(); !errors.Is(err, raft.ErrNotLeader) || r.LastIndex() != last {
			t.Errorf("got %v, and the log grew from %d to %d", err, last, r.LastIndex())
		}
	})
}
