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
	allocs atomic.Int32
}

func (*identifiedSeq) ClusterID() string { return "ours" }
func (*identifiedSeq) NodeName() string  { return "a1" }

func (s *identifiedSeq) Alloc(context.Context, *seqpb.AllocRequest) (*seqpb.AllocReply, error) {
	s.allocs.Add(1)
	return &seqpb.AllocReply{}, nil
}

func (s *identifiedSeq) GetRoutes(context.Context, *seqpb.RoutesRequest) (*seqpb.RouteTable, error) {
	return &seqpb.RouteTable{ClusterId: s.ClusterID()}, nil
}

// revisionZero makes a server report protocol revision 0, which does not support the Cluster frame.
type revisionZero struct{ net.Conn }

func (c revisionZero) Write(b []byte) (int, error) {
	if len(b) == HeadBytes && Kind(b[4]) == Pong {
		b = Append(nil, Pong, 0)
	}
	return c.Conn.Write(b)
}

func dialIdentified(t *testing.T, seq *identifiedSeq, oldServer bool) *Client {
	o := ServiceOptions{MaxMessageBytes: 1 << 20, Slow: time.Minute}
	if !oldServer {
		o.Identity = seq
	}
	c := DialBy(func() (net.Conn, error) {
		ours, theirs := net.Pipe()
		if oldServer {
			theirs = revisionZero{theirs}
		}
		go func() {
			_, _ = io.ReadFull(theirs, make([]byte, len(Preface)))
			NewService(seq, o).Conn(context.Background(), theirs).Serve()
		}()
		return ours, nil
	})
	t.Cleanup(func() { c.Close() })
	return c
}

func allocWithRoutes(t *testing.T, c *Client, setVersion uint64) error {
	return c.call(t.Context(), Alloc, &seqpb.AllocRequest{Uids: []uint64{1}, SetVersion: setVersion}, &seqpb.AllocReply{})
}

func TestCallsRunOnlyInTheExpectedCluster(t *testing.T) {
	seq := &identifiedSeq{}
	c := dialIdentified(t, seq, false)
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

func wantToldToUpgrade(t *testing.T, seq *identifiedSeq, err error) {
	t.Helper()
	if status.CodeOf(err) != seqpb.Code_CODE_INVALID_ARGUMENT || !strings.Contains(err.Error(), "upgrade") || seq.allocs.Load() != 0 {
		t.Errorf("got %v after %d allocations", err, seq.allocs.Load())
	}
}

func TestServerThatCannotCheckTheClusterIsRefused(t *testing.T) {
	seq := &identifiedSeq{}
	c := dialIdentified(t, seq, true)
	c.ExpectCluster(seq.ClusterID)
	wantToldToUpgrade(t, seq, allocWithRoutes(t, c, 9))
}

func TestClientThatFollowsRoutesMustNameItsCluster(t *testing.T) {
	seq := &identifiedSeq{}
	c := dialIdentified(t, seq, false)
	if _, err := c.GetRoutes(t.Context(), &seqpb.RoutesRequest{}); err != nil {
		t.Errorf("routes: %v", err)
	}
	wantToldToUpgrade(t, seq, allocWithRoutes(t, c, 1))
	if err := allocWithRoutes(t, c, 0); err != nil {
		t.Errorf("without routes: %v", err)
	}
}
