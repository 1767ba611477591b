package rpc

import (
	"context"
	"crypto/tls"
	"net"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/certs"
	"github.com/seqsvr/seqsvr/internal/testkit/certstest"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// callerEchoSeq returns the caller's identity in the Cluster field of GetRoutes.
type callerEchoSeq struct{ seqpb.Seq }

func (callerEchoSeq) GetRoutes(ctx context.Context, _ *seqpb.RoutesRequest) (*seqpb.RouteTable, error) {
	c := access.From(ctx)
	if c.Addr == "" {
		c.Addr = "nowhere"
	}
	return &seqpb.RouteTable{Cluster: c.Node + "/" + c.User, ClusterId: c.Addr}, nil
}

func startTLS(t *testing.T, own *certs.Own) string {
	t.Helper()
	s, err := Listen("127.0.0.1:0", Services{Seq: &callerEchoSeq{}, Store: &fakeStore{done: make(chan error, 10)}}, Options{TLS: own.ForClients(ALPN)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		_ = s.Stop(ctx)
	})
	return s.Addr().String()
}

func routes(t *testing.T, addr string, c *tls.Config, byFrames bool) (*seqpb.RouteTable, error) {
	t.Helper()
	if byFrames {
		conn, err := frames.Dial(addr, func(c2 net.Conn, addr string) (net.Conn, error) { return certs.Secure(t.Context(), c2, c, addr) })
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		return conn.GetRoutes(t.Context(), &seqpb.RoutesRequest{})
	}
	conn, err := Dialer{TLS: c}.Seq(addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	return conn.GetRoutes(t.Context(), &seqpb.RoutesRequest{})
}

func TestServerIdentifiesCallerByCertificate(t *testing.T) {
	ca := certstest.New(t, "prod")
	addr := startTLS(t, ca.Own("a1"))
	for want, c := range map[string]*tls.Config{
		"a2/":    ca.Own("a2").ToNodes(),
		"/alice": ca.Client(ca.Of("alice", time.Hour)),
		"/":      ca.Client(),
	} {
		for _, byFrames := range []bool{false, true} {
			r, err := routes(t, addr, c, byFrames)
			if err != nil {
				t.Fatalf("%s: %v", want, err)
			}
			if r.Cluster != want || !strings.HasPrefix(r.ClusterId, "127.0.0.1:") {
				t.Errorf("frames %v: %q at %q, want %q", byFrames, r.Cluster, r.ClusterId, want)
			}
		}
	}
}

func TestCallersWithWrongCertificatesAreRefused(t *testing.T) {
	ca, foreign := certstest.New(t, "prod"), certstest.New(t, "prod")
	addr := startTLS(t, ca.Own("a1"))
	for name, c := range map[string]*tls.Config{
		"expired":           ca.Client(ca.Of("alice", -time.Minute)),
		"foreign authority": ca.Client(foreign.Of("alice", time.Hour)),
		"another cluster":   ca.Client(ca.Renamed("test").Of("alice", time.Hour)),
		"no TLS":            nil,
	} {
		for _, byFrames := range []bool{false, true} {
			if c == nil && byFrames {
				continue
			}
			if r, err := routes(t, addr, c, byFrames); err == nil {
				t.Errorf("%s, frames %v: answered %v", name, byFrames, r)
			}
		}
	}
}

func TestCallersRefuseServersWithWrongCertificates(t *testing.T) {
	testenv.Slow(t)
	ca, foreign := certstest.New(t, "prod"), certstest.New(t, "prod")
	node := ca.Own("a1").ToNodes()
	for name, c := range map[string]struct {
		server *certs.Own
		caller *tls.Config
	}{
		"foreign authority, to a node": {foreign.Own("a2"), node},
		"foreign authority, to a user": {foreign.Own("a2"), ca.Client()},
		"another cluster, to a node":   {ca.Renamed("test").Own("a2"), node},
		"another host, to a user":      {ca.OwnAt("a2", "10.1.2.3"), ca.Client()},
	} {
		for _, byFrames := range []bool{false, true} {
			if r, err := routes(t, startTLS(t, c.server), c.caller, byFrames); err == nil {
				t.Errorf("%s, frames %v: asked, and got %v", name, byFrames, r)
			}
		}
	}
	if _, err := routes(t, startTLS(t, ca.OwnAt("a2", "10.1.2.3")), node, false); err != nil {
		t.Errorf("between nodes the host does not matter: %v", err)
	}
}

func heartbeat(t *testing.T, conn *StoreConn) error {
	s, err := conn.Session(t.Context())
	if err != nil {
		return err
	}
	if err := s.Send(&seqpb.SessionUp{Heartbeat: &seqpb.Heartbeat{Number: 1}}); err != nil {
		return err
	}
	_, err = s.Recv()
	return err
}

func TestNodeServicesRequireNodeCertificate(t *testing.T) {
	ca := certstest.New(t, "prod")
	addr := startTLS(t, ca.Own("s1"))
	for name, c := range map[string]struct {
		by *tls.Config
		ok bool
	}{
		"a node": {ca.Own("a1").ToNodes(), true}, "a user": {ca.Client(ca.Of("alice", time.Hour)), false}, "nobody": {ca.Client(), false},
	} {
		conn, err := Dialer{TLS: c.by}.Store(addr)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		_, err = conn.Read(t.Context(), &seqpb.ReadRequest{})
		if c.ok != (err == nil) {
			t.Errorf("%s: %v", name, err)
		}
		if !c.ok && !strings.Contains(err.Error(), "for nodes of the cluster") {
			t.Errorf("%s is told %v", name, err)
		}
		if err := heartbeat(t, conn); c.ok != (err == nil) {
			t.Errorf("%s, in a session: %v", name, err)
		}
	}
}

// Kitex closes a connection when its client is garbage-collected, even while a stream is opening.
func TestGarbageCollectionDoesNotBreakOpeningASessionStream(t *testing.T) {
	testenv.Slow(t)
	defer debug.SetGCPercent(debug.SetGCPercent(1))
	ca := certstest.New(t, "prod")
	for range 60 {
		conn, err := Dialer{TLS: ca.Own("a1").ToNodes()}.Store(startTLS(t, ca.Own("s1")))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err := conn.Read(t.Context(), &seqpb.ReadRequest{}); err != nil {
			t.Fatal(err)
		}
		if err := heartbeat(t, conn); err != nil {
			t.Fatal(err)
		}
	}
}
