package clienttest

import (
	"context"
	"fmt"
	"io"
	"net"
	"slices"

	"github.com/seqsvr/seqsvr/internal/wire/frames"
)

func (c *Cluster) accept(ln net.Listener, node *frames.Service) {
	defer context.AfterFunc(c.ctx, func() { ln.Close() })()
	for {
		conn, err := ln.Accept()
		if err != nil {
			return
		}
		go c.serve(conn, node)
	}
}

func (c *Cluster) serve(conn net.Conn, node *frames.Service) {
	if !c.conns.Enter() {
		conn.Close()
		return
	}
	defer c.conns.Leave()
	defer conn.Close()
	defer context.AfterFunc(c.ctx, func() { conn.Close() })()
	if _, err := io.ReadFull(conn, make([]byte, len(frames.Preface))); err == nil {
		node.Conn(context.Background(), conn).Serve()
	}
}

type memory struct{ c *Cluster }

func (m memory) Dial(addr string, _ func() string) (frames.Conn, error) {
	i := slices.Index(m.c.Addrs(), addr)
	if i < 0 {
		return nil, fmt.Errorf("%s is not a node of this cluster", addr)
	}
	return frames.DialBy(func() (net.Conn, error) {
		ours, theirs := net.Pipe()
		go m.c.serve(theirs, m.c.services[i])
		return ours, nil
	}).AsConn(), nil
}
