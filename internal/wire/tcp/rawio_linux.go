//go:build !race

package tcp

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"unsafe"
)

// WithRawIO wraps c so that its non-blocking reads and writes use raw system calls, which bypass
// the Go scheduler. An ordinary system call wakes the runtime's monitor thread, which is the main
// cost of I/O on a mostly idle server. Connections other than TCP are returned unchanged.
func WithRawIO(c net.Conn) net.Conn {
	tc, ok := c.(*net.TCPConn)
	if !ok {
		return c
	}
	raw, err := tc.SyscallConn()
	if err != nil {
		return c
	}
	r := &rawConn{TCPConn: tc, raw: raw}
	r.in.attempt, r.out.attempt = r.in.read, r.out.write
	return r
}

type rawConn struct {
	*net.TCPConn
	raw     syscall.RawConn
	in, out transfer
}

// transfer is the read or write in progress. Keeping it in the connection avoids allocations.
type transfer struct {
	// attempt is the callback for syscall.RawConn. It returns false if the socket is not ready.
	attempt func(fd uintptr) bool

	mu    sync.Mutex
	buf   []byte
	done  int
	errno syscall.Errno

	// pacer is nil for writes. blocked is set once a read has found no input, and postponed if it has
	// ended without reading, to wait for the pacer.
	pacer              Pacer
	blocked, postponed bool
}

func (c *rawConn) pacer() *Pacer { return &c.in.pacer }

func (c *rawConn) Read(b []byte) (int, error) {
	n, err := c.run("read", &c.in, c.raw.Read, b)
	if n == 0 && err == nil && len(b) > 0 {
		err = io.EOF
	}
	return n, err
}

func (c *rawConn) Write(b []byte) (int, error) { return c.run("write", &c.out, c.raw.Write, b) }

// run performs one read or write, and wraps errors in the same way as net.TCPConn.
func (c *rawConn) run(op string, t *transfer, poll func(func(uintptr) bool) error, b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.buf, t.done, t.errno, t.blocked = b, 0, 0, false
	err := errors.Unwrap(poll(t.attempt))
	for t.postponed {
		t.pacer.Wait() // Inside poll, this would hold up Close.
		t.blocked, t.postponed = false, false
		err = errors.Unwrap(poll(t.attempt))
	}
	if t.buf = nil; t.errno != 0 {
		err = os.NewSyscallError(op, t.errno)
	}
	if err != nil {
		err = &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
	}
	return t.done, err
}

func (t *transfer) read(fd uintptr) bool {
	if t.blocked && t.pacer != nil && t.pacer.MustWait() {
		t.postponed = true
		return true
	}
	t.blocked = len(t.buf) > 0 && !t.call(syscall.SYS_READ, fd)
	return !t.blocked
}

func (t *transfer) write(fd uintptr) bool {
	for t.done < len(t.buf) && t.errno == 0 {
		if !t.call(syscall.SYS_WRITE, fd) {
			return false
		}
	}
	return true
}

// call reads or writes the rest of the buffer with one system call. It returns false on EAGAIN.
func (t *transfer) call(trap, fd uintptr) bool {
	for rest := t.buf[t.done:]; ; {
		switch n, _, errno := syscall.RawSyscall(trap, fd, uintptr(unsafe.Pointer(&rest[0])), uintptr(len(rest))); errno {
		case syscall.EINTR:
		case syscall.EAGAIN:
			return false
		case 0:
			t.done += int(n)
			return true
		default:
			t.errno = errno
			return true
		}
	}
}
