package main

import (
	"bytes"
	"io"
	"net"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// hiddenAddrs replaces the nodes' host with one where they do not listen.
type hiddenAddrs struct{ io.Writer }

func (w hiddenAddrs) Write(p []byte) (int, error) {
	return w.Writer.Write(bytes.ReplaceAll(p, []byte("127.0.0.1:"), []byte("127.0.0.2:")))
}

// portForward returns an address that leads to the node. No address in its replies can be reached.
func portForward(t *testing.T, node string) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	t.Cleanup(func() { listener.Close() })
	forward := func(near net.Conn) {
		defer near.Close()
		far, err := net.Dial("tcp", node)
		if err != nil {
			return
		}
		go func() {
			defer far.Close()
			_, _ = io.Copy(far, near)
		}()
		_, _ = io.Copy(hiddenAddrs{near}, far)
	}
	go func() {
		for {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			go forward(near)
		}
	}()
	return listener.Addr().String()
}

func TestCommandsCoverTheSetBehindAPortForward(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	c := threeSets(t)
	for node, leftOut := range []string{"leaves out set s2, set s3:", "leaves out set s1, set s3:"} {
		server := portForward(t, c.Addrs()[node])
		expectOutput(t, server, "nodes", 0, "leader", leftOut)
		expectOutput(t, server, "rebalance", 0, "nothing to move", leftOut)
	}
}
