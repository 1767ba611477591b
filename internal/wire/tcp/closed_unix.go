//go:build unix

package tcp

import (
	"errors"
	"net"
	"syscall"
)

// PeerHasClosed reports whether a connection has ended and has no unread input. It does not block. It
// looks through wrappers that have a NetConn method, and returns false if it finds no socket.
func PeerHasClosed(c net.Conn) bool {
	socket, ok := Layer[syscall.Conn](c)
	if !ok {
		return false
	}
	closed := true // SyscallConn and Control fail only if this side has closed.
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			n, _, err := syscall.Recvfrom(int(fd), make([]byte, 1), syscall.MSG_PEEK)
			closed = (n == 0 && err == nil) || errors.Is(err, syscall.ECONNRESET)
		})
	}
	return closed
}
