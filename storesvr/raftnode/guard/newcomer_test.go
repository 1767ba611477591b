package guard

import (
	"errors"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/goleak"
	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/storesvr/raftnode/logwriter"
)

type replier struct {
	logwriter.Network
	c chan raft.RPC
}

func (r *replier) Consumer() <-chan raft.RPC          { return r.c }
func (r *replier) Close() error                       { return nil }
func (r *replier) SetHeartbeatHandler(func(raft.RPC)) {}
func (r *replier) DecodePeer(b []byte) raft.ServerAddress {
	return raft.ServerAddress(b)
}

func TestRecoveringNodeDoesNotVoteUntilCaughtUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := &replier{c: make(chan raft.RPC)}
		joined := 0
		n := NewNewcomer(in, time.Second, zap.NewNop(), func() uint64 { return 7 }, func() error { joined++; return nil }, func(raft.Server) error { return nil })
		defer n.Close()
		go func() { // a fake Raft that accepts every request
			for {
				select {
				case rpc := <-n.Consumer():
					switch rpc.Command.(type) {
					case *raft.AppendEntriesRequest:
						rpc.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
					default:
						rpc.Respond(&raft.RequestVoteResponse{Granted: true}, nil)
					}
				case <-n.stop:
					return
				}
			}
		}()
		ask := func(cmd any) error {
			c := make(chan raft.RPCResponse, 1)
			in.c <- raft.RPC{Command: cmd, RespChan: c}
			reply := <-c
			if _, ok := cmd.(*raft.AppendEntriesRequest); ok {
				if r, ok := reply.Response.(*raft.AppendEntriesResponse); !ok || r.Success != (reply.Error == nil) {
					t.Errorf("AppendEntries was answered with %+v", reply)
				}
			}
			return reply.Error
		}
		expect := func(what string, want error, cmd any) {
			t.Helper()
			if err := ask(cmd); !errors.Is(err, want) {
				t.Errorf("%s: %v, want %v", what, err, want)
			}
		}
		entry := []*raft.Log{{Index: 10, Term: 7}}
		expect("a candidate", errNotJoined, &raft.RequestVoteRequest{Term: 8, LastLogIndex: 9, LastLogTerm: 7})
		expect("its pre-vote", errNotJoined, &raft.RequestPreVoteRequest{Term: 8, LastLogIndex: 9, LastLogTerm: 7})
		expect("a transfer of leadership", errNotJoined, &raft.TimeoutNowRequest{})
		expect("a leader at once", errStillQuiet, &raft.AppendEntriesRequest{Term: 7})
		time.Sleep(time.Second)
		expect("a leader later", nil, &raft.AppendEntriesRequest{Term: 8, PrevLogEntry: 9, PrevLogTerm: 7, Entries: entry})
		if joined != 0 {
			t.Fatal("joined by an entry of an older term")
		}
		expect("its heartbeat", nil, &raft.AppendEntriesRequest{Term: 8})
		if joined != 0 {
			t.Fatal("joined by a heartbeat")
		}
		many := make([]*raft.Log, minFullBatch)
		for i := range many {
			many[i] = &raft.Log{Index: uint64(10 + i), Term: 7}
		}
		expect("a part of a long log", nil, &raft.AppendEntriesRequest{Term: 7, PrevLogEntry: 9, PrevLogTerm: 7, Entries: many})
		if joined != 0 {
			t.Fatal("joined by a part of the log")
		}
		expect("an entry of its own term", nil, &raft.AppendEntriesRequest{Term: 7, PrevLogEntry: 9, PrevLogTerm: 7, Entries: entry})
		if joined != 1 {
			t.Fatal("not joined")
		}
		expect("a candidate, now", nil, &raft.RequestVoteRequest{Term: 8, LastLogIndex: 9, LastLogTerm: 7})
		if err := ask(&raft.RequestVoteRequest{Term: math.MaxUint64, LastLogIndex: 9, LastLogTerm: 7}); !errors.Is(err, errImplausibleTerm) {
			t.Errorf("a candidate of the highest term: %v", err)
		}
		n.Begin()
		expect("a candidate, when it has forgotten", errNotJoined, &raft.RequestVoteRequest{Term: 8, LastLogIndex: 9, LastLogTerm: 7})
		expect("a leader, then", errStillQuiet, &raft.AppendEntriesRequest{Term: 8})
	})
}

func TestImplausiblyHighTermIsRejected(t *testing.T) {
	const own = 7
	for _, q := range []func(term uint64) any{
		func(n uint64) any { return &raft.AppendEntriesRequest{Term: n} },
		func(n uint64) any { return &raft.RequestVoteRequest{Term: n} },
		func(n uint64) any { return &raft.RequestPreVoteRequest{Term: n} },
		func(n uint64) any { return &raft.InstallSnapshotRequest{Term: n} },
	} {
		if err := checkTerm(q(^uint64(0)), own); !errors.Is(err, errImplausibleTerm) {
			t.Errorf("%T of the highest term: %v", q(0), err)
		}
		for _, term := range []uint64{0, own, own + 1_000_000} {
			if err := checkTerm(q(term), own); err != nil {
				t.Errorf("%T of term %d: %v", q(0), term, err)
			}
		}
	}
}

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }
