package clienttest

import (
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/fake"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
)

// port is the server side of one fake node.
type port struct {
	c       *Cluster
	service *frames.Service
	ln      net.Listener // nil for an in-memory cluster
	conns   map[net.Conn]struct{}
}

func newPort(c *Cluster, n *fake.Node) *port {
	return &port{
		c: c, conns: make(map[net.Conn]struct{}),
		service: frames.NewService(n, frames.ServiceOptions{MaxMessageBytes: 4 << 20, Slow: 10 * time.Second}),
	}
}

func (p *port) accept() {
	for {
		conn, err := p.ln.Accept()
		if err != nil {
			return
		}
		p.serve(conn)
	}
}

func (p *port) serve(conn net.Conn) {
	p.c.mu.Lock()
	defer p.c.mu.Unlock()
	if p.c.closed {
		conn.Close()
		return
	}
	p.conns[conn] = struct{}{}
	p.c.wg.Go(func() {
		if _, err := io.ReadFull(conn, make([]byte, len(frames.Preface))); err == nil {
			p.service.Conn(context.Background(), conn).Serve()
		}
		conn.Close()
		p.c.mu.Lock()
		delete(p.conns, conn)
		p.c.mu.Unlock()
	})
}

func (p *port) closeLocked() {
	if p.ln != nil {
		p.ln.Close()
	}
	for conn := range p.conns {
		conn.Close()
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
		m.c.ports[i].serve(theirs)
		return ours, nil
	}).AsConn(), nil
}
