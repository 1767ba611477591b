package tcp

import (
	"net"
	"syscall"
	"time"
)

// ClientDeadAfter is how long a server keeps what it holds for a client that acknowledges nothing.
const ClientDeadAfter = 30 * time.Second

// TimeoutListener accepts connections that fail after ClientDeadAfter if the client's machine has gone.
// Keepalive alone does not notice that on a stream, because unacknowledged heartbeats suspend its probes.
type TimeoutListener struct{ net.Listener }

// Accept implements net.Listener.
func (l TimeoutListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if socket, ok := c.(syscall.Conn); ok {
		if raw, err := socket.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { setUserTimeout(fd, ClientDeadAfter) }) // It fails only once c is closed.
		}
	}
	return c, err
}

// RawIOListener applies WithRawIO to the connections that it accepts.
type RawIOListener struct{ net.Listener }

// Accept implements net.Listener.
func (l RawIOListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return WithRawIO(c), err
}

// Layer returns the outermost layer of a connection that is a T. It looks through wrappers that have a NetConn method.
func Layer[T any](c net.Conn) (layer T, ok bool) {
	layer, ok = c.(T)
	if wrapper, wraps := c.(interface{ NetConn() net.Conn }); wraps && !ok {
		return Layer[T](wrapper.NetConn())
	}
	return layer, ok
}
