package redis

import (
	"errors"
	"fmt"
	"net"
	"os"
	"runtime"
	"sync/atomic"
	"syscall"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"
)

// The loops type distributes plain socket connections over the event loops.
type loops struct {
	all  []*loop
	next int
}

func (ls *loops) start(s *Server) error {
	for range max(1, runtime.GOMAXPROCS(0)/2) {
		l, err := newLoop(s)
		if err != nil {
			for _, l := range ls.all {
				l.end()
			}
			return err
		}
		ls.all = append(ls.all, l)
	}
	for _, l := range ls.all {
		s.wg.Go(l.run)
	}
	return nil
}

// take assigns a connection to an event loop. It returns false if the connection is not a plain
// socket.
func (ls *loops) take(nc net.Conn, c client) bool {
	sc, ok := nc.(syscall.Conn)
	if !ok {
		return false
	}
	fd, err := detach(nc, sc)
	if err != nil {
		c.s.cfg.Logger.Warn("cannot serve a redis connection", zap.Error(err))
		return true
	}
	l := ls.all[ls.next%len(ls.all)]
	ls.next++
	k := &conn{client: c, l: l, fd: fd}
	k.guest = c.s.crowd.Enter(limitedConn{k, nc.RemoteAddr()})
	l.post(k)
	return true
}

func (ls *loops) checkNotifications() {
	for _, l := range ls.all {
		l.post(nil)
	}
}

// detach removes a connection's socket from package net, whose poller would otherwise also receive
// all of its events.
func detach(nc net.Conn, sc syscall.Conn) (fd int, err error) {
	defer nc.Close()
	raw, err := sc.SyscallConn()
	if err != nil {
		return 0, err
	}
	if cerr := raw.Control(func(have uintptr) {
		// The new descriptor shares the original's O_NONBLOCK and TCP_NODELAY settings.
		fd, err = unix.FcntlInt(have, unix.F_DUPFD_CLOEXEC, 0)
	}); cerr != nil {
		return 0, cerr
	}
	if err != nil {
		return 0, fmt.Errorf("duplicate a socket: %w", err)
	}
	return fd, nil
}

// conn is a client connection that belongs to an event loop. While a command blocks, the goroutine
// that runs it owns the embedded client.
type conn struct {
	client
	l *loop
	// fd is -1 after the connection is closed. slot is the connection's index in loop.slots.
	fd   int
	slot int32

	// Unprocessed input (rest) and replies that the socket has not accepted yet (unsent). The loop
	// neither reads nor runs commands until all replies are sent.
	rest, unsent []byte
	// The socket may have input while readable is set. Once the client has closed its side, hungUp
	// is set and the loop reads until EOF.
	readable, hungUp bool
	// waits is true while another goroutine runs a blocking command for this connection.
	// closeAfterWait closes the connection when that command ends.
	waits, closeAfterSend, closeAfterWait bool
	queued                                bool // true while the connection is in loop.again
	// halfClosed is set after the last reply was sent. The discarded field counts the bytes
	// received since then.
	halfClosed bool
	discarded  int
	// deadline is the time by which the peer must finish its command, read its replies, or close a
	// half-closed connection.
	deadline time.Time
	// The evicted flag means that another goroutine has asked for this connection to be closed.
	evicted atomic.Bool
}

func (c *conn) keep(rest []byte) {
	if len(rest) == 0 && cap(c.rest) > 1<<10 {
		c.rest = nil
		return
	}
	c.rest = append(c.rest[:0], rest...)
}

func (c *conn) close() {
	unix.Close(c.fd)
	c.fd = -1
	c.s.subscribers.remove(c, &c.client)
	c.release()
	c.guest.Leave()
}

// wake implements subscriber.
func (c *conn) wake() {
	c.l.pushPending.Store(true)
	c.l.post(nil)
}

// disconnect requests that the loop close the connection. Closing the descriptor directly is unsafe,
// because its number may have been reused.
func (c *conn) disconnect() {
	c.evicted.Store(true)
	c.l.evictPending.Store(true)
	c.l.post(nil)
}

// limitedConn adapts a conn to the interface of the port's connection limiter.
type limitedConn struct {
	c    *conn
	addr net.Addr
}

func (p limitedConn) RemoteAddr() net.Addr { return p.addr }

func (p limitedConn) Close() error {
	p.c.disconnect()
	return nil
}

// poller wraps an epoll instance. Events are edge-triggered, so the caller must remember each event
// until it has handled it.
type poller struct {
	fd, wakeFD int
	events     []unix.EpollEvent
}

// wakeSlot is the fake connection number that identifies a wakeup event.
const wakeSlot = -1

// eventsMax is the maximum number of events that one epoll_wait returns.
const eventsMax = 128

func newPoller() (*poller, error) {
	fd, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("epoll_create1", err)
	}
	p := &poller{fd: fd, events: make([]unix.EpollEvent, eventsMax)}
	if p.wakeFD, err = unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK); err != nil {
		unix.Close(fd)
		return nil, os.NewSyscallError("eventfd", err)
	}
	if err := p.add(p.wakeFD, wakeSlot); err != nil {
		p.close()
		return nil, err
	}
	return p, nil
}

func (p *poller) close() {
	unix.Close(p.wakeFD)
	unix.Close(p.fd)
}

// add registers fd with epoll until fd is closed. Its events carry the given connection number.
func (p *poller) add(fd int, slot int32) error {
	ev := unix.EpollEvent{Events: unix.EPOLLIN | unix.EPOLLOUT | unix.EPOLLRDHUP | unix.EPOLLET, Fd: slot}
	if err := unix.EpollCtl(p.fd, unix.EPOLL_CTL_ADD, fd, &ev); err != nil {
		return fmt.Errorf("watch a connection: %w", os.NewSyscallError("epoll_ctl", err))
	}
	return nil
}

// wake interrupts a call to poller.wait. Any goroutine may call it until the poller is closed.
func (p *poller) wake() {
	// The eventfd never needs to be read, because edge-triggered epoll reports every write to it.
	one := [8]byte{1}
	_, _ = unix.Write(p.wakeFD, one[:])
}

// wait returns the ready events. If the block parameter is false, it may return none.
//
// It blocks in epoll_wait directly, because Go's network poller would add a thread switch per
// event. Other goroutines still run, since the Go runtime moves them off a thread that blocks for
// 20 µs. Yielding to them first would make a single command about 14% more expensive.
func (p *poller) wait(block bool) ([]unix.EpollEvent, error) {
	timeout := 0
	if block {
		timeout = -1
	}
	for {
		n, err := unix.EpollWait(p.fd, p.events, timeout)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			return nil, os.NewSyscallError("epoll_wait", err)
		}
		return p.events[:n], nil
	}
}
