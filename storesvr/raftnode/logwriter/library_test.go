package logwriter

// These tests check the assumptions that doc.go lists, on a real Raft node with scripted peers.

import (
	"bytes"
	"io"
	"os"
	"reflect"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

const reviewedLibrary = "github.com/hashicorp/raft v1.7.3"

func TestLibraryIsTheReviewedVersion(t *testing.T) {
	mod, err := os.ReadFile("../../../go.mod")
	must(t, err)
	if used := regexp.MustCompile(`github\.com/hashicorp/raft [^\r\n]*`).FindAllString(string(mod), -1); !slices.Equal(used, []string{reviewedLibrary}) {
		t.Errorf("go.mod has %q: check its source against the assumptions in storesvr/raftnode/logwriter/doc.go, then change reviewedLibrary", used)
	}
}

// peers is the network of node a. Its members b and c accept all entries, and vote if told to.
type peers struct {
	*raft.InmemTransport
	inbox     chan raft.RPC
	heartbeat func(raft.RPC)
	grant     atomic.Bool
	// These count the requests that they have received.
	preVotes, votes, heartbeats atomic.Int32
}

func newPeers() *peers {
	_, inmem := raft.NewInmemTransport("a")
	return &peers{InmemTransport: inmem, inbox: make(chan raft.RPC)}
}

func (p *peers) Consumer() <-chan raft.RPC                 { return p.inbox }
func (p *peers) SetHeartbeatHandler(handle func(raft.RPC)) { p.heartbeat = handle }

func (p *peers) RequestPreVote(_ raft.ServerID, _ raft.ServerAddress, q *raft.RequestPreVoteRequest, r *raft.RequestPreVoteResponse) error {
	p.preVotes.Add(1)
	r.Term, r.Granted = q.Term, p.grant.Load()
	return nil
}

func (p *peers) RequestVote(_ raft.ServerID, _ raft.ServerAddress, q *raft.RequestVoteRequest, r *raft.RequestVoteResponse) error {
	p.votes.Add(1)
	r.Term, r.Granted = q.Term, p.grant.Load()
	return nil
}

func (p *peers) AppendEntries(_ raft.ServerID, _ raft.ServerAddress, q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	if IsHeartbeat(q) {
		p.heartbeats.Add(1)
	}
	r.Term, r.Success, r.LastLog = q.Term, true, 1000 // as if they had every entry
	return nil
}

func (*peers) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// send delivers a request to node a, and returns its reply.
func (p *peers) send(request any) any {
	reply := make(chan raft.RPCResponse, 1)
	p.inbox <- raft.RPC{Command: request, RespChan: reply}
	return (<-reply).Response
}

func from(id string) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(id), Addr: []byte(id)}
}

// hookedLog calls a function before each append.
type hookedLog struct {
	raft.LogStore
	before atomic.Pointer[func([]*raft.Log)]
}

func (l *hookedLog) StoreLogs(entries []*raft.Log) error {
	if f := l.before.Load(); f != nil {
		(*f)(entries)
	}
	return l.LogStore.StoreLogs(entries)
}

func (l *hookedLog) hook(f func([]*raft.Log)) { l.before.Store(&f) }

const timeout = time.Second

// realNode is a Raft node on a Writer. Raft appends to log, and the Writer to disk.
type realNode struct {
	*raft.Raft
	peers     *peers
	store     *raft.InmemStore
	log, disk *hookedLog
}

func onRealNode(t *testing.T, play func(t *testing.T, n *realNode)) {
	synctest.Test(t, func(t *testing.T) {
		n := &realNode{peers: newPeers(), store: raft.NewInmemStore()}
		n.disk = &hookedLog{LogStore: n.store}
		cfg, snapshots := raft.DefaultConfig(), raft.NewInmemSnapshotStore()
		cfg.LocalID, cfg.LogOutput, cfg.HeartbeatTimeout, cfg.ElectionTimeout = "a", io.Discard, timeout, timeout
		members := raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "a"}, {ID: "b", Address: "b"}, {ID: "c", Address: "c"}}}
		must(t, raft.BootstrapCluster(cfg, n.store, n.store, snapshots, n.peers, members))
		w, err := New(Config{
			Log: n.disk, Stable: n.store, Stage: n.store.SetUint64, Voting: func() {}, VoteTook: func(time.Duration) {},
			Leads:   func(uint64) bool { return n.State() == raft.Leader },
			Follows: func() bool { return n.State() == raft.Follower },
			Members: n.members,
		})
		must(t, err)
		go w.Run()
		n.log = &hookedLog{LogStore: w}
		n.Raft, err = raft.NewRaft(cfg, &raft.MockFSM{}, n.log, w, snapshots, NewTransport(n.peers, w, false))
		must(t, err)
		defer func() {
			stopped := n.Shutdown()
			w.Stop()
			must(t, stopped.Error())
			time.Sleep(time.Minute) // for a write in progress
		}()
		play(t, n)
	})
}

func (n *realNode) members() []raft.Server { return n.GetConfiguration().Configuration().Servers }

func (n *realNode) lead(t *testing.T) {
	n.peers.grant.Store(true)
	testenv.Eventually(t, 10*timeout, "leadership", func() bool { return n.State() == raft.Leader })
	must(t, n.Barrier(0).Error())
}

func (n *realNode) setTimeouts(t *testing.T, heartbeat, election time.Duration) {
	c := n.ReloadableConfig()
	c.HeartbeatTimeout, c.ElectionTimeout = heartbeat, election
	must(t, n.ReloadConfig(c))
	synctest.Wait()
}

func TestLibraryStoresAVoteUnderKnownKeysAndGrantsOnePerTerm(t *testing.T) {
	onRealNode(t, func(t *testing.T, n *realNode) {
		for i, rivals := range [][2]string{{"b", "c"}, {"c", "b"}} {
			term := uint64(5 + i)
			for _, candidate := range rivals {
				reply := n.peers.send(&raft.RequestVoteRequest{RPCHeader: from(candidate), Term: term, LastLogIndex: 1, LastLogTerm: 1})
				if granted := reply.(*raft.RequestVoteResponse).Granted; granted != (candidate == rivals[0]) {
					t.Errorf("the vote for %s in term %d: %v", candidate, term, granted)
				}
			}
			current, _ := n.store.GetUint64([]byte(keyTerm))
			voted, _ := n.store.GetUint64([]byte(keyVoteTerm))
			if candidate, _ := n.store.Get([]byte(keyCandidate)); current != term || voted != term || string(candidate) != rivals[0] {
				t.Errorf("in term %d, the disk has term %d and a vote for %q in %d", term, current, candidate, voted)
			}
		}
	})
}

func TestLibraryCountsOnlyRepliesWithEntriesTowardsACommit(t *testing.T) {
	onRealNode(t, func(t *testing.T, n *realNode) {
		n.lead(t)
		n.disk.hook(func([]*raft.Log) { time.Sleep(3 * timeout) })
		began, heartbeats := time.Now(), n.peers.heartbeats.Load()
		must(t, n.Apply([]byte("x"), 0).Error())
		if heartbeats = n.peers.heartbeats.Load() - heartbeats; time.Since(began) < 3*timeout || heartbeats == 0 {
			t.Errorf("committed after %v and %d heartbeats", time.Since(began), heartbeats)
		}
	})
}

func TestLibraryAppendsInTurnAndAppliesAConfigurationAfterStoringIt(t *testing.T) {
	onRealNode(t, func(t *testing.T, n *realNode) {
		n.lead(t)
		var appending atomic.Bool
		members := 3
		n.disk.hook(func([]*raft.Log) { time.Sleep(writeTime) })
		n.log.hook(func(entries []*raft.Log) {
			if appending.Swap(true) {
				t.Error("two appends overlap")
			}
			defer appending.Store(false)
			time.Sleep(time.Millisecond)
			if len(n.members()) != members {
				t.Errorf("entry %d is stored with %d members, want %d", entries[0].Index, len(n.members()), members)
			}
			if entries[0].Type == raft.LogConfiguration {
				members--
			}
		})
		expectDurable := func(f raft.IndexFuture) {
			err := f.Error()
			if last, _ := n.store.LastIndex(); err != nil || last < f.Index() {
				t.Errorf("entry %d is committed (%v), and the disk ends at %d", f.Index(), err, last)
			}
		}
		var callers sync.WaitGroup
		for range 4 {
			callers.Go(func() {
				for range 10 {
					expectDurable(n.Apply([]byte("x"), 0))
				}
			})
		}
		expectDurable(n.RemoveServer("b", 0, 0))
		expectDurable(n.RemoveServer("c", 0, 0))
		callers.Wait()
	})
}

func TestLibraryLeavesStoredEntriesUnchanged(t *testing.T) {
	onRealNode(t, func(t *testing.T, n *realNode) {
		var stored, copies []*raft.Log
		n.log.hook(func(entries []*raft.Log) {
			for _, e := range entries {
				c := *e
				c.Data = bytes.Clone(e.Data)
				stored, copies = append(stored, e), append(copies, &c)
			}
		})
		n.lead(t)
		for i := range byte(100) {
			must(t, n.Apply([]byte{i}, 0).Error())
		}
		if len(stored) < 100 || !reflect.DeepEqual(stored, copies) {
			t.Errorf("some of the %d entries have changed", len(stored))
		}
	})
}

func TestLibraryBeginsEveryElectionButATransferWithAPreVote(t *testing.T) {
	onRealNode(t, func(t *testing.T, n *realNode) {
		synctest.Wait()
		n.peers.send(&raft.TimeoutNowRequest{RPCHeader: from("b")})
		time.Sleep(10 * timeout)
		if votes, preVotes := n.peers.votes.Load(), n.peers.preVotes.Load(); votes != 2 || preVotes < 6 {
			t.Errorf("after a transfer: %d requests for votes, and %d for pre-votes", votes, preVotes)
		}
	})
	onRealNode(t, func(t *testing.T, n *realNode) {
		time.Sleep(10 * timeout)
		if votes, preVotes := n.peers.votes.Load(), n.peers.preVotes.Load(); votes != 0 || preVotes < 6 {
			t.Errorf("%d requests for votes, and %d for pre-votes", votes, preVotes)
		}
	})
}

func TestLibraryTakesOnlyARequestWithFourZeroFieldsForAHeartbeat(t *testing.T) {
	network, err := raft.NewTCPTransport("127.0.0.1:0", nil, 0, time.Minute, io.Discard)
	must(t, err)
	defer network.Close()
	network.SetHeartbeatHandler(func(rpc raft.RPC) { rpc.Respond(&raft.AppendEntriesResponse{Success: true}, nil) })
	go func() {
		for {
			select {
			case rpc := <-network.Consumer():
				rpc.Respond(&raft.AppendEntriesResponse{}, nil)
			case <-t.Context().Done():
				return
			}
		}
	}()
	for _, q := range []raft.AppendEntriesRequest{{}, {PrevLogEntry: 1}, {PrevLogTerm: 1}, {LeaderCommitIndex: 1}, {Entries: []*raft.Log{{Index: 1}}}} {
		q.RPCHeader, q.Term = from("b"), 1
		var reply raft.AppendEntriesResponse
		must(t, network.AppendEntries("a", network.LocalAddr(), &q, &reply))
		if reply.Success != IsHeartbeat(&q) {
			t.Errorf("%+v reached the heartbeat handler: %v", q, reply.Success)
		}
	}
}

func TestLibrarySendsHeartbeatsAtOnceToVerifyALeader(t *testing.T) {
	onRealNode(t, func(t *testing.T, n *realNode) {
		n.lead(t)
		synctest.Wait()
		before := n.peers.heartbeats.Load()
		n.VerifyLeader()
		synctest.Wait()
		if sent := n.peers.heartbeats.Load() - before; sent != 2 {
			t.Errorf("%d heartbeats, want 2", sent)
		}
	})
}

func TestLibraryRereadsTheElectionTimeoutInEachRoundAndWhenWoken(t *testing.T) {
	onRealNode(t, func(t *testing.T, n *realNode) {
		roundsIn := func(d time.Duration) int32 {
			before := n.peers.preVotes.Load()
			time.Sleep(d)
			return (n.peers.preVotes.Load() - before) / 2
		}
		time.Sleep(3 * timeout)
		n.setTimeouts(t, timeout, time.Hour)
		if rounds := roundsIn(time.Minute); rounds != 1 {
			t.Errorf("%d rounds began after the timeout grew, want 1", rounds)
		}
		n.setTimeouts(t, timeout-1, timeout)
		if roundsIn(2*timeout) == 0 {
			t.Error("the long round went on")
		}
	})
}

func TestLibraryWakesAFollowerWhoseHeartbeatTimeoutFalls(t *testing.T) {
	onRealNode(t, func(t *testing.T, n *realNode) {
		n.peers.send(&raft.AppendEntriesRequest{RPCHeader: from("b"), Term: 1})
		time.Sleep(timeout / 2)
		if n.setTimeouts(t, timeout-1, timeout); n.State() != raft.Follower {
			t.Fatal("it gave up on its leader before the timeout")
		}
		time.Sleep(timeout / 2)
		if n.setTimeouts(t, timeout-2, timeout); n.State() != raft.Candidate {
			t.Error("it still follows after the timeout")
		}
	})
}

func TestLibraryAppendsEntriesInTheOrderOfApply(t *testing.T) {
	onRealNode(t, func(t *testing.T, n *realNode) {
		n.lead(t)
		var futures []raft.ApplyFuture
		for range 200 {
			futures = append(futures, n.Apply(nil, 0))
		}
		for i, f := range futures {
			must(t, f.Error())
			if f.Index() != futures[0].Index()+uint64(i) {
				t.Fatalf("proposal %d has index %d, and the first has %d", i, f.Index(), futures[0].Index())
			}
		}
	})
}
