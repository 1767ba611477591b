package httpd

import (
	"io"
	"net"
	"sync/atomic"
	"time"
)

// lingerTime is how long a connection waits for its client to close it, after the last reply.
const lingerTime = 2 * time.Second

// lingeringConn lies beneath TLS. A TLS client answers the end of a connection with a last record. If that record
// meets a closed socket, the kernel resets the connection, and kubectl port-forward exits.
type lingeringConn struct {
	net.Conn
	// lastRequest is set once the client has asked the server to close the connection after the reply.
	lastRequest atomic.Bool
}

type lingeringListener struct{ net.Listener }

func (l lingeringListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &lingeringConn{Conn: c}, nil
}

// NetConn returns the underlying connection.
func (c *lingeringConn) NetConn() net.Conn { return c.Conn }

// Close does not block. The connection counts toward the limit until it is really closed, and can be evicted meanwhile.
func (c *lingeringConn) Close() error {
	if !c.lastRequest.Load() || c.SetReadDeadline(time.Now().Add(lingerTime)) != nil {
		return c.Conn.Close()
	}
	go func() {
		defer c.Conn.Close()
		_, _ = io.Copy(io.Discard, c.Conn)
	}()
	return nil
}

type lingeringKey struct{}
