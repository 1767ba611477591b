package cluster

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
)

func TestSilentClientsDoNotFailAStop(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := start(t, Options{Stores: 1, Allocs: 1, HTTP: "127.0.0.1:0", Redis: "127.0.0.1:0"})
	at := c.Endpoints()
	const grpcHandshake = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00"
	for _, client := range []struct{ addr, lastWords string }{
		{at.RPC, ""},
		{at.RPC, frames.Preface},
		{at.RPC, grpcHandshake},
		{c.storeAddrs("s1")[0], grpcHandshake},
		{at.Redis, "*2\r\n$4\r\nINCR\r\n"},
		{at.HTTP, "POST /v1/alloc HTTP/1.1\r\nHost: localhost\r\nContent-Length: 99\r\n\r\n{"},
	} {
		conn, err := net.Dial("tcp", client.addr)
		must(t, err)
		defer conn.Close()
		_, err = io.WriteString(conn, client.lastWords)
		must(t, err)
	}
	// By itself, the gRPC server waits a minute for a silent client.
	must(t, c.Stop(within(t, 50*time.Second)))
}
