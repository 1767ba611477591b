package connlimit

import (
	"github.com/seqsvr/seqsvr/internal/wire/tcp"
	"net"
)

// Listener wraps ln so that accepted connections are registered in the Crowd. Use GuestOf to get a
// connection's Guest.
func (c *Crowd) Listener(ln net.Listener) net.Listener { return &listener{ln, c} }

type listener struct {
	net.Listener
	crowd *Crowd
}

func (l *listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &conn{Conn: c, guest: l.crowd.Enter(c)}, nil
}

type conn struct {
	net.Conn
	guest *Guest
}

// GuestOf returns the Guest of a connection that a Listener accepted, even if it is wrapped in TLS.
// It returns nil for other connections.
func GuestOf(c net.Conn) *Guest {
	if accepted, ok := tcp.Layer[*conn](c); ok {
		return accepted.guest
	}
	return nil
}

func (c *conn) Close() error {
	c.guest.Leave()
	return c.Conn.Close()
}

// NetConn returns the underlying connection.
func (c *conn) NetConn() net.Conn { return c.Conn }
