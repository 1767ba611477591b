package redis

import (
	"errors"
	"net"
	"syscall"
	"time"

	"github.com/seqsvr/seqsvr/internal/wire/tcp"
)

// socket is an accepted connection, below TLS if the port has it. It adds reads that do not wait,
// and a timeout for writes.
type socket struct {
	net.Conn
	// raw is nil if the connection has no descriptor.
	raw     syscall.RawConn
	maxWait time.Duration
	// While polling is set, Read returns errNoInput instead of waiting.
	polling bool
	// filled is set if the last read filled its buffer, so that more input has probably arrived.
	filled        bool
	writeDeadline time.Time
}

// errNoInput is a temporary net.Error. After any other error, a tls.Conn could not be read again.
var errNoInput error = syscall.EAGAIN

func newSocket(nc net.Conn, maxWait time.Duration) *socket {
	s := &socket{Conn: tcp.WithRawIO(nc), maxWait: maxWait}
	if sc, ok := nc.(syscall.Conn); ok {
		s.raw, _ = sc.SyscallConn() // it fails only for a closed connection, and then so does Read
	}
	return s
}

func (s *socket) Read(b []byte) (n int, err error) {
	switch {
	case !s.polling:
		n, err = s.Conn.Read(b)
	case s.filled && s.raw != nil:
		n, err = s.readArrived(b)
	default:
		err = errNoInput
	}
	s.filled = n == len(b)
	return n, err
}

// readArrived reads without waiting. It leaves the end of the input for the next blocking read to
// report.
func (s *socket) readArrived(b []byte) (int, error) {
	var n int
	var readErr error
	err := s.raw.Read(func(fd uintptr) bool {
		n, readErr = syscall.Read(int(fd), b)
		return true
	})
	switch {
	case err != nil:
		return 0, err
	case n == 0 || errors.Is(readErr, syscall.EINTR):
		return 0, errNoInput
	}
	return max(n, 0), readErr
}

// Write gives the peer at least maxWait to make room. The deadline has some slack, so that a busy
// connection does not reset a timer for every reply.
func (s *socket) Write(b []byte) (int, error) {
	if time.Until(s.writeDeadline) < s.maxWait {
		s.writeDeadline = time.Now().Add(s.maxWait + s.maxWait/8)
		_ = s.SetWriteDeadline(s.writeDeadline)
	}
	return s.Conn.Write(b)
}

// NetConn returns the underlying connection.
func (s *socket) NetConn() net.Conn { return s.Conn }

type halfCloser interface{ CloseWrite() error }

func (s *socket) CloseWrite() error {
	if c, ok := s.Conn.(halfCloser); ok {
		return c.CloseWrite()
	}
	return errors.ErrUnsupported
}
