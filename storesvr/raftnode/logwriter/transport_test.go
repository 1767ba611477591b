package logwriter

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
)

func (r *rig) connect() (*Transport, *peers) {
	p := newPeers()
	t := NewTransport(p, r.Writer, false)
	r.t.Cleanup(func() { must(r.t, t.Close()) })
	return t, p
}

func TestLeadersTermAndPendingEntriesAreWrittenBeforeRaftSeesItsRequest(t *testing.T) {
	for _, request := range []any{
		&raft.AppendEntriesRequest{Term: 4, Entries: []*raft.Log{{Index: 1}}},
		&raft.AppendEntriesRequest{Term: 4, PrevLogEntry: 1, PrevLogTerm: 3, LeaderCommitIndex: 1},
		&raft.InstallSnapshotRequest{Term: 4},
	} {
		runWithoutBackground(t, func(r *rig) {
			transport, peers := r.connect()
			r.appendWaits(raft.Log{Index: 1})
			peers.inbox <- raft.RPC{Command: request}
			<-transport.Consumer()
			r.expectWrites("CurrentTerm=4 1 entries")
		})
	}
}

func TestNodeWithPendingEntriesAsksForNoVotes(t *testing.T) {
	runWithoutBackground(t, func(r *rig) {
		transport, peers := r.connect()
		ask := func() error {
			return transport.RequestPreVote("b", "b", &raft.RequestPreVoteRequest{}, &raft.RequestPreVoteResponse{})
		}
		r.appendWaits(raft.Log{Index: 1})
		if err := ask(); !errors.Is(err, errDiskBehind) || peers.preVotes.Load() != 0 {
			r.t.Errorf("%d requests were sent: %v", peers.preVotes.Load(), err)
		}
		must(r.t, r.flush())
		must(r.t, ask())
	})
}

func TestOnlyAFollowerAnswersHeartbeatsBesideTheMainLoop(t *testing.T) {
	for _, leads := range []bool{false, true} {
		run(t, func(r *rig) {
			r.leads = leads
			transport, peers := r.connect()
			beside := false
			transport.SetHeartbeatHandler(func(raft.RPC) { beside = true })
			go peers.heartbeat(raft.RPC{Command: &raft.AppendEntriesRequest{Term: 4}})
			if synctest.Wait(); beside == leads {
				r.t.Errorf("leads: %v, answered beside the main loop: %v", leads, beside)
			}
		})
	}
}
