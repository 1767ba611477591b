package rpc

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/certs"
	"github.com/seqsvr/seqsvr/internal/testkit/certstest"
	"github.com/seqsvr/seqsvr/internal/testkit/servers"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/relay"
)

func TestNodeResetsNoConnectionAfterItsLastAnswer(t *testing.T) {
	ca := certstest.New(t, "prod")
	refuse := func(access.Caller, relay.Request) (net.Conn, error) { return nil, io.ErrClosedPipe }
	node := start(t, Options{TLS: ca.Own("a1").ForClients(ALPN), Admin: "127.0.0.1:1", Relay: refuse})
	for name, request := range map[string]string{
		"the admin port":    whereIsAdmin,
		"the relay's probe": relay.Preface + "\x00\x02{}",
		"a refused tunnel":  relay.Preface + "\x00\x0e" + `{"target":"x"}`,
	} {
		t.Run(name, func(t *testing.T) {
			forward, reset := servers.ListenProxy(t, "127.0.0.1"), make(chan bool)
			forward.Serve(func(c net.Conn) { reset <- servers.PortForward(c, node.addr, 20*time.Millisecond) })
			raw, err := net.Dial("tcp", forward.Addr())
			testenv.Must(t, err)
			c, err := certs.Secure(t.Context(), raw, ca.Client(), forward.Addr())
			testenv.Must(t, err)
			_, err = io.WriteString(c, request)
			testenv.Must(t, err)
			_, err = c.Read(make([]byte, 1))
			testenv.Must(t, err)
			c.Close()
			if <-reset {
				t.Error("the node has reset the connection")
			}
		})
	}
}
