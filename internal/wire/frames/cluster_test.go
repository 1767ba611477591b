package frames

import (
	"context"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

type identifiedSeq struct {
	seqpb.Seq
	allocs      atomic.Int32
	provisional bool
}

func (*identifiedSeq) ClusterID() string   { return "ours" }
func (*identifiedSeq) NodeName() string    { return "a1" }
func (s *identifiedSeq) Provisional() bool { return s.provisional }

func (s *identifiedSeq) Alloc(context.Context, *seqpb.AllocRequest) (*seqpb.AllocReply, error) {
	s.allocs.Add(1)
	return &seqpb.AllocReply{}, nil
}

func (s *identifiedSeq) GetRoutes(context.Context, *seqpb.RoutesRequest) (*seqpb.RouteTable, error) {
	return &seqpb.RouteTable{ClusterId: s.ClusterID()}, nil
}

func serveIdentified(seq *identifiedSeq) net.Conn {
	ours, theirs := net.Pipe()
	go func() {
		_, _ = io.ReadFull(theirs, make([]byte, len(Preface)))
		NewService(seq, ServiceOptions{MaxMessageBytes: 1 << 20, Slow: time.Minute, Identity: seq}).Conn(context.Background(), theirs).Serve()
	}()
	return ours
}

func dialIdentified(t *testing.T, seq *identifiedSeq) *Client {
	c := DialBy(func() (net.Conn, error) { return serveIdentified(seq), nil })
	t.Cleanup(func() { c.Close() })
	return c
}

func TestServerSaysWhetherItIsProvisional(t *testing.T) {
	for _, provisional := range []bool{false, true} {
		conn := serveIdentified(&identifiedSeq{provisional: provisional})
		got, err := Identify(conn)
		conn.Close()
		if want := (Identified{ClusterID: "ours", Node: "a1", Provisional: provisional}); got != want || err != nil {
			t.Errorf("got %+v, %v, want %+v", got, err, want)
		}
	}
}

func allocWithRoutes(t *testing.T, c *Client, setVersion uint64) error {
	return c.call(t.Context(), Alloc, &seqpb.AllocRequest{Uids: []uint64{1}, SetVersion: setVersion}, &seqpb.AllocReply{})
}

func TestCallsRunOnlyInTheExpectedCluster(t *testing.T) {
	seq := &identifiedSeq{}
	c := dialIdentified(t, seq)
	var expected atomic.Value
	c.ExpectCluster(func() string { return expected.Load().(string) })
	for _, id := range []string{"theirs", "ours", "theirs"} {
		expected.Store(id)
		err := allocWithRoutes(t, c, 9)
		if id == "ours" && err != nil || id != "ours" && status.CodeOf(err) != seqpb.Code_CODE_UNAVAILABLE {
			t.Errorf("expecting %s: %v", id, err)
		}
		if _, err := c.GetRoutes(t.Context(), &seqpb.RoutesRequest{}); err != nil {
			t.Errorf("routes, expecting %s: %v", id, err)
		}
	}
	if n := seq.allocs.Load(); n != 1 {
		t.Errorf("%d allocations ran, want 1", n)
	}
}

func TestClientThatFollowsRoutesMustNameItsCluster(t *testing.T) {
	seq := &identifiedSeq{}
	c := dialIdentified(t, seq)
	if _, err := c.GetRoutes(t.Context(), &seqpb.RoutesRequest{}); err != nil {
		t.Errorf("routes: %v", err)
	}
	err := allocWithRoutes(t, c, 1)
	if status.CodeOf(err) != seqpb.Code_CODE_INVALID_ARGUMENT || !strings.Contains(err.Error(), "upgrade") || seq.allocs.Load() != 0 {
		t.Errorf("got %v after %d allocations", err, seq.allocs.Load())
	}
	if err := allocWithRoutes(t, c, 0); err != nil {
		t.Errorf("without routes: %v", err)
	}
}
