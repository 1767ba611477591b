//go:build unix

package frames

import (
	"errors"
	"net"
	"syscall"
)

// nonblockingWriter writes as much to a connection as the kernel accepts without blocking.
type nonblockingWriter struct {
	raw     syscall.RawConn // nil if the connection does not support non-blocking writes
	b       []byte
	written int
	err     error
	try     func(fd uintptr) bool // caches the method value w.attempt, to avoid an allocation per write
}

func (w *nonblockingWriter) init(c net.Conn) {
	w.try = w.attempt
	if sc, ok := c.(syscall.Conn); ok {
		if raw, err := sc.SyscallConn(); err == nil {
			w.raw = raw
		}
	}
}

func (w *nonblockingWriter) write(b []byte) (rest []byte, err error) {
	if w.raw == nil {
		return b, nil
	}
	w.b, w.written, w.err = b, 0, nil
	if err := w.raw.Write(w.try); err != nil {
		return nil, err
	}
	w.b = nil
	return b[w.written:], w.err
}

func (w *nonblockingWriter) attempt(fd uintptr) bool {
	for w.written < len(w.b) {
		n, err := syscall.Write(int(fd), w.b[w.written:])
		switch {
		case n > 0:
			w.written += n
		case errors.Is(err, syscall.EINTR):
		case errors.Is(err, syscall.EAGAIN):
			return true
		default:
			w.err = err
			if err == nil {
				w.err = errors.New("nothing was written")
			}
			return true
		}
	}
	return true
}
