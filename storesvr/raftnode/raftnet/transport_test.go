package raftnet

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/goleak"
	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/certs"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

type testHost struct {
	says  Preamble
	wants string
	// Known addresses by node ID. If the map is nil, the host accepts unknown nodes.
	at map[string]string
}

func (h testHost) Preamble(string) Preamble { return h.says }
func (h testHost) NodeAt(string) string     { return h.wants }

func (h testHost) Whereabouts(node string) (at []string, open bool) {
	if addr := h.at[node]; addr != "" {
		at = append(at, addr)
	}
	return at, h.at == nil
}

func (h testHost) Meet(in Preamble) error {
	if in.Refused != "" {
		return errors.New("it says: " + in.Refused)
	}
	return h.says.Disagrees(&in)
}

func testLayer(t *testing.T, id, cluster, set string) *streamLayer {
	t.Helper()
	return testLayerOf(t, id, cluster, set, nil)
}

func testLayerOf(t *testing.T, id, cluster, set string, own *certs.Own) *streamLayer {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if own != nil {
		ln = tls.NewListener(ln, own.ForNodes())
	}
	cfg := TransportConfig{Logger: zap.NewNop(), Certs: own}
	l := newStreamLayer(ln, raft.ServerAddress(ln.Addr().String()), &cfg)
	l.setHost(testHost{says: Preamble{Cluster: cluster, Set: set, Node: id}})
	t.Cleanup(func() { l.Close(); l.wg.Wait() })
	return l
}

func (l *streamLayer) want(node string) {
	h := l.host.(testHost)
	h.wants = node
	l.setHost(h)
}

func TestHandshakeRejectsMismatchedPeerWithReason(t *testing.T) {
	b, reborn := testLayer(t, "n2", "c", "s1"), testLayer(t, "n1", "c", "s1")
	b.setHost(testHost{says: Preamble{Cluster: "c", Set: "s1", Node: "n2", BootstrapID: "first"}})
	reborn.setHost(testHost{says: Preamble{Cluster: "c", Set: "s1", Node: "n1", BootstrapID: "second"}})
	for name, c := range map[string]struct {
		from *streamLayer
		want string
		says string
	}{
		"another cluster": {testLayer(t, "n1", "other", "s1"), "", `it belongs to cluster "other"`},
		"another set":     {testLayer(t, "n1", "c", "s9"), "", `it belongs to set "s9"`},
		"our own name":    {testLayer(t, "n2", "c", "s1"), "", `"n2", as this node is`},
		"another node":    {testLayer(t, "n1", "c", "s1"), "n3", `it wants "n3"`},
		"another life":    {reborn, "", "bootstrapped twice"},
	} {
		c.from.want(c.want)
		_, err := c.from.Dial(b.advertised, time.Second)
		if err == nil || !strings.Contains(err.Error(), "handshake failed") || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestGarbageOnTheRaftPortIsRefusedInBoundedMemory(t *testing.T) {
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
	cfg := TransportConfig{RaftAddr: testenv.FreeAddr(t), Logger: zap.NewNop()}
	tr, err := NewTransport(cfg, cfg.RaftAddr)
	if err != nil {
		t.Fatal(err)
	}
	defer tr.Close()
	tr.SetHost(testHost{says: Preamble{Cluster: "c", Set: "s1", Node: "n1"}})
	head := append([]byte(preambleMagic), 0, preambleVersion)
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	for name, b := range map[string][]byte{
		"garbage":         bytes.Repeat([]byte{0xde, 0xad}, 1<<20),
		"raft, no magic":  append([]byte{0}, bytes.Repeat([]byte{0xdd, 0xff, 0xff, 0xff, 0xff}, 1000)...),
		"newer version":   append([]byte(preambleMagic), 0, 99),
		"cut short":       head,
		"http":            []byte("GET / HTTP/1.1\r\nHost: x\r\n\r\n"),
		"nobody":          append(head, append([]byte{0, 27}, `{"cluster":"c","set":"s1"} `...)...),
		"no preamble":     append(head, 0, 2, '[', ']'),
		"lengths too big": append(head, bytes.Repeat([]byte{255}, 4096)...),
	} {
		for range 20 {
			c, err := net.Dial("tcp", cfg.RaftAddr)
			if err != nil {
				t.Fatal(err)
			}
			c.SetDeadline(time.Now().Add(10 * time.Second))
			_, _ = c.Write(b)
			c.(*net.TCPConn).CloseWrite()
			if _, err := io.Copy(io.Discard, c); err != nil && !strings.Contains(err.Error(), "reset") {
				t.Fatalf("%s: %v", name, err)
			}
			c.Close()
		}
	}
	runtime.GC()
	runtime.ReadMemStats(&after)
	if grown := int64(after.HeapAlloc) - int64(before.HeapAlloc); grown > 8<<20 {
		t.Errorf("%d bytes more after the garbage", grown)
	}
	select {
	case rpc := <-tr.Consumer():
		t.Fatalf("garbage reached raft: %+v", rpc)
	default:
	}
}

func TestStalledHandshakesTimeOutAndDoNotBlockPeers(t *testing.T) {
	testenv.Slow(t)
	l := testLayer(t, "n1", "c", "s1")
	var conns []net.Conn
	for range handshakesMax {
		c, err := net.Dial("tcp", string(l.advertised))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		conns = append(conns, c)
	}
	testenv.Eventually(t, 5*time.Second, "all slots are taken", func() bool { return l.handshaking.Len() == handshakesMax })
	peer := testLayer(t, "n2", "c", "s1")
	c, err := peer.Dial(l.advertised, time.Second)
	if err != nil {
		t.Fatalf("a peer is kept out by connections that say nothing: %v", err)
	}
	c.Close()
	// Sending a byte does not extend the handshake's deadline.
	start := time.Now()
	conns[len(conns)-1].Write([]byte("S"))
	testenv.Eventually(t, handshakeTimeout+3*time.Second, "the slots are free again", func() bool { return l.handshaking.Len() == 0 })
	if took := time.Since(start); took > handshakeTimeout+2*time.Second {
		t.Errorf("slots were held for %v", took)
	}
}
