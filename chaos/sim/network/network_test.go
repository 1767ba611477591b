package network

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/chaos/sim/journal"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/raftnet"
)

type echo struct {
	seqpb.Seq
	calls atomic.Int32
	took  time.Duration
}

func (e *echo) Alloc(ctx context.Context, req *seqpb.AllocRequest) (*seqpb.AllocReply, error) {
	e.calls.Add(1)
	time.Sleep(e.took)
	return &seqpb.AllocReply{First: req.Uids}, nil
}

func (e *echo) WatchRoutes(req *seqpb.RoutesRequest, s seqpb.Seq_WatchRoutesServer) error {
	for v := uint64(1); v <= 20; v++ {
		if err := s.Send(&seqpb.RouteTable{MapVersion: v}); err != nil {
			return err
		}
	}
	return nil
}

// withNetwork runs f on a network with one server "a" and one caller "c".
func withNetwork(t *testing.T, f func(n *Network, srv *echo, proc *Process, c SeqConn)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		n := New(1, journal.New(1000))
		srv := &echo{}
		p := n.Start("a")
		n.Listen(p, srv)
		f(n, srv, p, SeqConn(n.Dial(n.Start("c"), "a:1")))
		n.Close()
	})
}

var ask = &seqpb.AllocRequest{Space: "uid", Uids: []uint64{7}}

func TestCallToDeadProcessIsRefused(t *testing.T) {
	withNetwork(t, func(n *Network, srv *echo, proc *Process, c SeqConn) {
		if rep, err := c.Alloc(context.Background(), ask); err != nil || rep.First[0] != 7 {
			t.Fatalf("got %v, %v", rep, err)
		}
		n.Kill(proc, false)
		if _, err := c.Alloc(context.Background(), ask); !errors.Is(err, ErrRefused) {
			t.Fatalf("dead target: %v", err)
		}
		if srv.calls.Load() != 1 {
			t.Fatalf("%d calls reached the server", srv.calls.Load())
		}
	})
}

func TestLostReplyTimesOutAfterServerExecutesCall(t *testing.T) {
	withNetwork(t, func(n *Network, srv *echo, _ *Process, c SeqConn) {
		n.Hook(func(m *Message) Verdict { return Verdict{Drop: m.Reply} })
		if _, err := c.Alloc(context.Background(), ask); !errors.Is(err, ErrTimeout) {
			t.Fatalf("got %v", err)
		}
		if srv.calls.Load() != 1 {
			t.Fatalf("%d calls reached the server", srv.calls.Load())
		}
	})
}

func TestServerCrashDuringCallReturnsConnectionReset(t *testing.T) {
	withNetwork(t, func(n *Network, srv *echo, proc *Process, c SeqConn) {
		srv.took = 100 * time.Millisecond
		time.AfterFunc(50*time.Millisecond, func() { n.Kill(proc, false) })
		if _, err := c.Alloc(context.Background(), ask); !errors.Is(err, ErrReset) {
			t.Fatalf("got %v", err)
		}
	})
}

func TestNetworkCanDeliverDuplicateRequestAtChosenTime(t *testing.T) {
	withNetwork(t, func(n *Network, srv *echo, _ *Process, c SeqConn) {
		again := make(chan struct{})
		n.Hook(func(m *Message) Verdict {
			if m.Reply {
				return Verdict{Exact: true}
			}
			return Verdict{Again: again}
		})
		if _, err := c.Alloc(context.Background(), ask); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Hour)
		if srv.calls.Load() != 1 {
			t.Fatalf("%d calls before the release", srv.calls.Load())
		}
		close(again)
		time.Sleep(time.Second)
		if srv.calls.Load() != 2 {
			t.Fatalf("%d calls after the release", srv.calls.Load())
		}
	})
}

func TestPausedHostReceivesRequestAfterResume(t *testing.T) {
	withNetwork(t, func(n *Network, srv *echo, _ *Process, c SeqConn) {
		n.Pause("a")
		if _, err := c.Alloc(context.Background(), ask); !errors.Is(err, ErrTimeout) {
			t.Fatalf("got %v", err)
		}
		if srv.calls.Load() != 0 {
			t.Fatal("a paused host served a call")
		}
		n.Resume("a")
		time.Sleep(time.Second)
		if srv.calls.Load() != 1 {
			t.Fatal("the held request was not delivered")
		}
	})
}

func TestAOneWayPartitionStopsOneDirection(t *testing.T) {
	withNetwork(t, func(n *Network, srv *echo, _ *Process, c SeqConn) {
		n.Cut("a", "c")
		if _, err := c.Alloc(context.Background(), ask); !errors.Is(err, ErrTimeout) {
			t.Fatalf("got %v", err)
		}
		if srv.calls.Load() != 1 {
			t.Fatal("the other direction is cut too")
		}
	})
}

func TestStreamDeliversInOrderAndEndsWithEOF(t *testing.T) {
	withNetwork(t, func(n *Network, _ *echo, _ *Process, c SeqConn) {
		w := Rough()
		w.Straggle = 0.5
		n.SetWeather(w)
		var s *watchClient
		var err error
		for range 20 {
			if s, err = c.watch(context.Background(), &seqpb.RoutesRequest{}); err == nil {
				break
			}
		}
		if err != nil {
			t.Fatal(err)
		}
		for v := uint64(1); v <= 20; v++ {
			rt, err := s.Recv()
			if err != nil || rt.MapVersion != v {
				t.Fatalf("message %d: %v, %v", v, rt, err)
			}
		}
		if _, err := s.Recv(); !errors.Is(err, io.EOF) {
			t.Fatalf("at the end: %v", err)
		}
	})
}

// holder is a fake server that keeps a stream open until it breaks, and then reports the error.
type holder struct {
	echo
	ended chan error
}

func (h *holder) WatchRoutes(_ *seqpb.RoutesRequest, s seqpb.Seq_WatchRoutesServer) error {
	<-s.Context().Done()
	h.ended <- s.Context().Err()
	return nil
}

func TestAStreamBreaksWhenEitherProcessDies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New(1, journal.New(1000))
		h := &holder{ended: make(chan error, 9)}
		srv, caller := n.Start("a"), n.Start("c")
		n.Listen(srv, h)
		s, err := SeqConn(n.Dial(caller, "a:1")).watch(context.Background(), &seqpb.RoutesRequest{})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		n.Kill(srv, false)
		if _, err := s.Recv(); !errors.Is(err, ErrReset) {
			t.Fatalf("server died: %v", err)
		}
		<-h.ended

		srv = n.Start("a")
		n.Listen(srv, h)
		if _, err = SeqConn(n.Dial(caller, "a:1")).watch(context.Background(), &seqpb.RoutesRequest{}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		n.Kill(caller, false)
		<-h.ended
		n.Close()
	})
}

func TestLongPartitionBreaksStreamButShortPartitionOnlyDelaysIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New(1, journal.New(1000))
		a, b := newEnd(context.Background()), newEnd(context.Background())
		l := newPipe[seqpb.RouteTable](n, "a", "b", "x", a, b)
		l.timeout = time.Second
		n.spawn(l.pump)
		n.Cut("a", "b")
		time.AfterFunc(900*time.Millisecond, func() { n.Heal("a", "b") })
		start := time.Now()
		if err := l.send(&seqpb.RouteTable{MapVersion: 5}); err != nil {
			t.Fatal(err)
		}
		if m, err := l.recv(); err != nil || m.MapVersion != 5 || time.Since(start) < 900*time.Millisecond {
			t.Fatalf("got %v, %v after %s", m, err, time.Since(start))
		}
		n.Cut("a", "b")
		if err := l.send(&seqpb.RouteTable{MapVersion: 6}); err != nil {
			t.Fatal(err)
		}
		if _, err := l.recv(); !errors.Is(err, ErrReset) {
			t.Fatalf("got %v", err)
		}
		if err := l.send(&seqpb.RouteTable{}); !errors.Is(err, ErrTimeout) {
			t.Fatalf("sender: %v", err)
		}
		n.Close()
	})
}

type counter struct{ n atomic.Int32 }

func (c *counter) Apply(*raft.Log) any                 { c.n.Add(1); return nil }
func (c *counter) Snapshot() (raft.FSMSnapshot, error) { return nil, errors.New("none") }
func (c *counter) Restore(io.ReadCloser) error         { return nil }

type acceptAllHost struct{}

func (acceptAllHost) Preamble(string) raftnet.Preamble    { return raftnet.Preamble{} }
func (acceptAllHost) Meet(raftnet.Preamble) error         { return nil }
func (acceptAllHost) NodeAt(string) string                { return "" }
func (acceptAllHost) Whereabouts(string) ([]string, bool) { return nil, true }

func TestRaftElectsAndReplicatesOverTheNetwork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New(3, journal.New(1000))
		n.SetWeather(Rough())
		names := []string{"s1", "s2", "s3"}
		var peers raft.Configuration
		for _, s := range names {
			peers.Servers = append(peers.Servers, raft.Server{ID: raft.ServerID(s), Address: raft.ServerAddress(s + ":1")})
		}
		var nodes []*raft.Raft
		var fsms []*counter
		for _, s := range names {
			p := n.Start(s)
			tr := NewRaftTransport(n, p, s+":1")
			tr.SetHost(acceptAllHost{})
			n.Listen(p, tr)
			st := raft.NewInmemStore()
			cfg := raft.DefaultConfig()
			cfg.LocalID = raft.ServerID(s)
			cfg.Logger = hclog.NewNullLogger()
			snaps := raft.NewInmemSnapshotStore()
			if err := raft.BootstrapCluster(cfg, st, st, snaps, tr, peers); err != nil {
				t.Fatal(err)
			}
			f := &counter{}
			r, err := raft.NewRaft(cfg, f, st, st, snaps, tr)
			if err != nil {
				t.Fatal(err)
			}
			nodes, fsms = append(nodes, r), append(fsms, f)
		}
		applied := 0
		for i := 0; applied < 50 && i < 2000; i++ {
			for _, r := range nodes {
				if r.State() == raft.Leader && r.Apply(bytes.Repeat([]byte{1}, 10), time.Second).Error() == nil {
					applied++
				}
			}
			time.Sleep(20 * time.Millisecond)
		}
		time.Sleep(5 * time.Second)
		for i, f := range fsms {
			if n := int(f.n.Load()); n < applied || applied < 50 {
				t.Errorf("node %d applied %d of %d", i, n, applied)
			}
		}
		for _, r := range nodes {
			r.Shutdown()
		}
		n.Close()
		for _, r := range nodes {
			_ = r.Shutdown().Error()
		}
	})
}
