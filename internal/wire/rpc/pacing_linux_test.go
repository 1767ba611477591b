//go:build !race

package rpc

import (
	"context"
	"crypto/tls"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/certstest"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/tcp"
)

// pacingListener is the tcp.Pacer of the connections that it accepts.
type pacingListener struct {
	net.Listener
	accepted chan net.Conn
	named    atomic.Bool
}

func (l *pacingListener) MustWait() bool { return true }
func (l *pacingListener) Wait()          {}
func (*pacingListener) Refused()         {}
func (l *pacingListener) SetUser(string) { l.named.Store(true) }

func (l *pacingListener) Accept() (net.Conn, error) {
	c, err := tcp.RawIOListener{Listener: l.Listener}.Accept()
	if err == nil {
		tcp.PaceReads(c, l)
		l.accepted <- c
	}
	return c, err
}

func TestClientsReadInTurnsByUserAndNodesAreExempt(t *testing.T) {
	ca := certstest.New(t, "prod")
	for wantPaced, config := range map[bool]*tls.Config{true: ca.Client(), false: ca.Own("a2").ToNodes()} {
		for _, byFrames := range []bool{false, true} {
			plain, err := net.Listen("tcp", "127.0.0.1:0")
			testenv.Must(t, err)
			ln := &pacingListener{Listener: plain, accepted: make(chan net.Conn, 16)}
			s, err := Serve(ln, Services{Seq: &callerEchoSeq{}}, Options{TLS: ca.Own("a1").ForClients(ALPN)})
			testenv.Must(t, err)
			_, err = routes(t, ln.Addr().String(), config, byFrames)
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			_ = s.Stop(ctx)
			cancel()
			testenv.Must(t, err)
			if paced := tcp.PacerOf(<-ln.accepted) != nil; paced != wantPaced || !ln.named.Load() {
				t.Errorf("frames %v: paced %v, want %v; user set: %v", byFrames, paced, wantPaced, ln.named.Load())
			}
		}
	}
}
