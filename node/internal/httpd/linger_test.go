package httpd

import (
	"context"
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/certstest"
	"github.com/seqsvr/seqsvr/internal/testkit/servers"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestServerDoesNotResetAConnectionAfterItsLastRequest(t *testing.T) {
	ca := certstest.New(t, "prod")
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	s, err := Serve(ln, Config{TLS: ca.Own("a1").ForClients(ALPN)})
	testenv.Must(t, err)
	defer s.Stop(context.Background())
	forward, reset := servers.ListenProxy(t, "127.0.0.1"), make(chan bool)
	forward.Serve(func(c net.Conn) { reset <- servers.PortForward(c, s.Addr().String(), 20*time.Millisecond) })

	client := &http.Client{Transport: &http.Transport{TLSClientConfig: ca.Client(), DisableKeepAlives: true}}
	reply, err := client.Get("https://" + forward.Addr() + "/healthz")
	testenv.Must(t, err)
	_, err = io.Copy(io.Discard, reply.Body)
	testenv.Must(t, err)
	reply.Body.Close()
	if <-reset {
		t.Error("the server has reset the connection")
	}
	testenv.Eventually(t, time.Minute, "the connection's end", func() bool { return s.Connections() == 0 })
}
