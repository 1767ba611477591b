package storesvr

import (
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/goleak"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/durable"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// lossyWire is a Raft transport that drops the AppendEntries requests selected by a callback.
type lossyWire struct {
	*raft.InmemTransport
	loses *atomic.Pointer[func(raft.ServerID, *raft.AppendEntriesRequest) bool]
}

func (w lossyWire) AppendEntries(id raft.ServerID, to raft.ServerAddress, q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	if f := w.loses.Load(); f != nil && (*f)(id, q) {
		return io.EOF
	}
	return w.InmemTransport.AppendEntries(id, to, q, r)
}

func (w lossyWire) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// A store loses acknowledged log entries along with its disk. Its vote must not help to elect
// another store that lacks the same entries.
func TestPartlyRecoveredStoreCannotHelpElectLeader(t *testing.T) {
	const entries = 4 * raftnode.MaxAppendEntries
	for _, c := range []struct {
		name     string
		staleHas int
	}{
		{"the stale one has more", 2 * raftnode.MaxAppendEntries},
		{"the stale one has less", 10},
	} {
		t.Run(c.name, func(t *testing.T) {
			var loses atomic.Pointer[func(raft.ServerID, *raft.AppendEntriesRequest) bool]
			simulateOver(t, 3, nil, func(tr *raft.InmemTransport) raft.Transport { return lossyWire{tr, &loses} }, func(t *testing.T, g *group) {
				first := g.leader()
				w := newWriter(t, first)
				time.Sleep(time.Second)
				others := g.others(first.cfg.ID)
				witness, stale := others[0], others[1]
				for i := range entries {
					if i == c.staleHas {
						time.Sleep(time.Second)
						g.setCut(stale, true)
					}
					w.reserve(uint64(i), uint64(i+1), 100)
				}
				// Reconnect the lagging store so that the leader keeps its quorum, but drop all
				// entries sent to it.
				loss := func(to raft.ServerID, q *raft.AppendEntriesRequest) bool {
					if to == raft.ServerID(stale) {
						return len(q.Entries) > 0
					}
					return q.PrevLogEntry > 1 && q.PrevLogEntry < entries/2
				}
				loses.Store(&loss)
				g.setCut(stale, false)
				time.Sleep(time.Second)
				g.kill(witness)
				g.disks[witness] = durable.MemoryStorage()
				g.start(witness)
				testenv.Eventually(t, 20*time.Second, "the wiped one has the beginning", func() bool {
					last, _ := g.disks[witness].Log.LastIndex()
					return last >= raftnode.MaxAppendEntries
				})
				g.kill(first.cfg.ID)
				loses.Store(nil)
				g.requireNoLeader(t)
				g.start(first.cfg.ID)
				sameState(t, g.leader(), g.nodes[witness], entries)
				testenv.Eventually(t, 10*time.Second, "the wiped one joins", func() bool { return g.disks[witness].Identity.Identity().Joined })
			})
		})
	}
}

func (g *group) allJoin() {
	g.t.Helper()
	testenv.Eventually(g.t, 10*time.Second, "all have joined", func() bool {
		for _, d := range g.disks {
			if !d.Identity.Identity().Joined {
				return false
			}
		}
		return true
	})
}

func TestNewGroupElectsLeaderQuickly(t *testing.T) {
	simulate(t, 5, nil, func(t *testing.T, g *group) {
		start := time.Now()
		g.leader()
		if took := time.Since(start); took > 3*time.Second {
			t.Errorf("the first leader was ready after %v", took)
		}
		g.allJoin()
	})
}

// A new store may normally vote only after it has caught up with a leader. That rule must not apply
// to the Set's first leader, which never followed another store.
func TestStoreThatBootstrappedSetCanVoteForItsSuccessor(t *testing.T) {
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		first := g.leader()
		g.allJoin()
		// With one of three stores down, the next leader can win only with the current leader's
		// vote.
		g.kill(g.follower().cfg.ID)
		heir := g.follower().cfg
		if err := first.group.Raft().LeadershipTransferToServer(raft.ServerID(heir.ID), raft.ServerAddress(heir.RaftAddr)).Error(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if next := g.leader(); next == first {
			t.Fatal("the first leader leads again: it has refused its vote")
		}
	})
}

// deadConns is a transport that simulates pooled connections broken by a peer's restart.
type deadConns struct {
	*raft.InmemTransport
	dead *atomic.Int32
}

func (d deadConns) TimeoutNow(id raft.ServerID, to raft.ServerAddress, q *raft.TimeoutNowRequest, r *raft.TimeoutNowResponse) error {
	if d.dead.Add(-1) >= 0 {
		return io.EOF
	}
	return d.InmemTransport.TimeoutNow(id, to, q, r)
}

func TestLeadershipTransferRetriesDeadConnections(t *testing.T) {
	var dead atomic.Int32
	simulateOver(t, 3, nil, func(tr *raft.InmemTransport) raft.Transport { return deadConns{tr, &dead} }, func(t *testing.T, g *group) {
		lead := g.leader()
		time.Sleep(time.Second)
		_, term := lead.Leading()
		dead.Store(3)
		lead.transferLeadership(t.Context())
		if now := lead.group.Raft().State(); now == raft.Leader || lead.group.Raft().CurrentTerm() == term {
			t.Fatalf("it is %v still, in term %d", now, lead.group.Raft().CurrentTerm())
		}
	})
}

// The test also runs with the deliberate bug AckBeforeCommit, to prove that it detects a premature
// acknowledgment.
func TestNothingIsAcknowledgedWithoutAQuorum(t *testing.T) {
	for _, bug := range []bool{false, true} {
		simulate(t, 3, func(c *Config) { c.Bugs.AckBeforeCommit = bug }, func(t *testing.T, g *group) {
			n := g.leader()
			w := newWriter(t, n)
			id := metaOf(t, n).Genesis.ClusterID
			g.setCut(n.cfg.ID, true)
			rep, err := executeBatch(n, id, state.Batch{Session: w.session.ID, Incarnation: 1, Seq: 1,
				Ops: []state.Op{{Kind: state.OpReserve, Key: uid(1), Epoch: 1, Step: 10}}})
			if acked := err == nil && rep.Results[0].Refusal == state.OK; acked != bug {
				t.Errorf("bug %v: acknowledged %v (%v)", bug, acked, err)
			}
			g.setCut(n.cfg.ID, false)
		})
	}
}
