package redis

import (
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"
)

// readBytes is the size of one read from a connection.
const readBytes = 64 << 10

// loop is an event loop that serves some of the connections. Other goroutines may use only its post
// method and its atomic fields.
type loop struct {
	s    *Server
	poll *poller
	buf  []byte
	t    *workspace
	// spare holds unused workspaces. A connection whose command blocks takes over the loop's
	// workspace, and the loop continues with a spare.
	spare []*workspace

	// Number of epoll_wait, read and write system calls, for tests.
	calls uint64

	// Connections indexed by conn.slot, and the unused indexes.
	slots []*conn
	free  []int32
	open  int
	// The again list holds the connections that have more to read. They are served after all other
	// ready connections.
	again, turns []*conn
	// The timer fires at the earliest deadline of these connections.
	withDeadline map[*conn]struct{}
	timer        *time.Timer
	expires      atomic.Bool
	stopped      bool // set when the loop accepts no more commands
	// Arrival time of the latest events.
	now time.Time
	// evictPending means that a connection must be closed; see conn.evicted.
	evictPending atomic.Bool
	// pushPending means that pub/sub messages wait for a connection.
	pushPending atomic.Bool

	mu sync.Mutex
	// inbox holds connections that are new or have finished waiting. Its length is roughly bounded
	// by Config.MaxConns.
	inbox, taken []*conn
	wakePending  bool // a wakeup was signaled and has not been handled yet
	closed       bool
}

const spareMax = 8

func newLoop(s *Server) (*loop, error) {
	p, err := newPoller()
	if err != nil {
		return nil, err
	}
	return &loop{s: s, poll: p, buf: make([]byte, readBytes), t: &workspace{}, withDeadline: map[*conn]struct{}{}}, nil
}

// post wakes the loop and, unless c is nil, passes it a connection. Any goroutine may call it.
func (l *loop) post(c *conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		if c != nil {
			c.close()
		}
		return
	}
	if c != nil {
		l.inbox = append(l.inbox, c)
	}
	if !l.wakePending {
		l.wakePending = true
		l.poll.wake()
	}
}

// run serves connections until the server has stopped and all of them are closed.
func (l *loop) run() {
	defer l.end()
	for steps := 1; !l.step(); steps++ {
		if steps%yieldEvery == 0 {
			runtime.Gosched()
		}
	}
}

// yieldEvery is the number of iterations after which a busy loop yields to other goroutines.
// Without yielding, the Go runtime would preempt the loop, which makes the runtime's monitor thread
// use more CPU.
const yieldEvery = 64

// step handles one round of events, and blocks if none is ready. It reports whether the loop has
// finished.
func (l *loop) step() (over bool) {
	events, err := l.poll.wait(len(l.again) == 0)
	l.calls++
	if err != nil {
		l.broken(err)
	}
	woken := err != nil
	if len(events) > 0 {
		l.now = time.Now()
	}
	for i := range events {
		if ev := &events[i]; ev.Fd == wakeSlot {
			woken = true
		} else {
			l.handleEvents(l.slots[ev.Fd], ev.Events)
		}
	}
	l.again, l.turns = l.turns[:0], l.again
	for _, c := range l.turns {
		c.queued = false
		l.readAndServe(c)
	}
	if woken {
		l.checkNotifications()
	}
	return l.stopped && l.open == 0
}

// broken shuts down the server after an epoll error, so that clients do not hang.
func (l *loop) broken(err error) {
	l.s.cfg.Logger.Error("epoll failed; shutting down the redis port", zap.Error(err))
	l.s.ln.Close()
	l.s.refuse()
	l.s.kill()
	l.s.loops.checkNotifications()
}

// checkNotifications handles requests from other goroutines: new or resumed connections, timeouts,
// evictions, messages and shutdown.
func (l *loop) checkNotifications() {
	l.mu.Lock()
	// Check under the mutex. Before it, the loop would miss a stop that shares the pending wakeup.
	// After it, the loop could end with a connection in l.inbox.
	stopping := l.s.serving.Err() != nil
	l.taken, l.inbox, l.wakePending = l.inbox, l.taken[:0], false
	l.mu.Unlock()
	for i, c := range l.taken {
		l.taken[i] = nil
		if c.waits {
			l.resume(c)
		} else {
			l.join(c)
		}
	}
	if l.expires.Swap(false) {
		l.expire()
	}
	if l.evictPending.Swap(false) {
		l.each(func(c *conn) {
			if c.evicted.Load() {
				l.abort(c)
			}
		})
	}
	if l.pushPending.Swap(false) {
		l.each(func(c *conn) {
			if c.subscribed && !c.waits && len(c.unsent) == 0 { // the others return to answer by themselves
				l.answer(c, c.rest)
			}
		})
	}
	if stopping && !l.stopped {
		l.stopped = true
		l.each(func(c *conn) {
			if !c.waits && len(c.unsent) == 0 {
				l.closeGracefully(c) // a partial command is discarded
			}
		})
	}
	if l.s.ctx.Err() != nil {
		l.each(l.abort)
	}
}

// abort closes a connection, or marks it to be closed when its pending command finishes.
func (l *loop) abort(c *conn) {
	if c.closeAfterWait = true; !c.waits {
		l.drop(c)
	}
}

func (l *loop) each(f func(*conn)) {
	for _, c := range l.slots {
		if c != nil {
			f(c)
		}
	}
}

func (l *loop) end() {
	if l.timer != nil {
		l.timer.Stop()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	l.poll.close()
}

func (l *loop) join(c *conn) {
	if n := len(l.free); n > 0 {
		c.slot, l.free = l.free[n-1], l.free[:n-1]
		l.slots[c.slot] = c
	} else {
		c.slot = int32(len(l.slots))
		l.slots = append(l.slots, c)
	}
	l.open++
	if l.stopped {
		l.drop(c)
		return
	}
	if err := l.poll.add(c.fd, c.slot); err != nil {
		l.s.cfg.Logger.Warn("cannot serve a redis connection", zap.Error(err))
		l.drop(c)
	}
}

func (l *loop) drop(c *conn) {
	if c.fd < 0 {
		return
	}
	c.close()
	l.slots[c.slot] = nil
	l.free = append(l.free, c.slot)
	l.open--
	delete(l.withDeadline, c)
}

func (l *loop) handleEvents(c *conn, events uint32) {
	const hangUp = unix.EPOLLRDHUP | unix.EPOLLHUP | unix.EPOLLERR
	if events&(unix.EPOLLIN|hangUp) != 0 {
		c.readable = true
	}
	if events&hangUp != 0 {
		c.hungUp = true
	}
	if len(c.unsent) > 0 && events&(unix.EPOLLOUT|unix.EPOLLHUP|unix.EPOLLERR) != 0 {
		l.sendRest(c)
		return
	}
	l.readAndServe(c)
}

func (l *loop) readAndServe(c *conn) {
	if c.fd < 0 || !c.readable || c.waits || len(c.unsent) > 0 {
		return
	}
	n, err := unix.Read(c.fd, l.buf)
	l.calls++
	switch {
	case errors.Is(err, unix.EINTR):
		l.later(c)
		return
	case errors.Is(err, unix.EAGAIN):
		c.readable = false
		return
	case err != nil || n <= 0:
		l.drop(c)
		return
	}
	if c.authorized() {
		c.guest.ActiveAt(l.now)
	}
	c.readable = n == len(l.buf) || c.hungUp
	if c.halfClosed {
		l.discard(c, n)
		return
	}
	in := l.buf[:n]
	if len(c.rest) > 0 {
		c.rest = append(c.rest, in...)
		in = c.rest
	}
	l.answer(c, in)
}

func (l *loop) later(c *conn) {
	if c.fd >= 0 && c.readable && !c.waits && len(c.unsent) == 0 && !c.queued {
		c.queued = true
		l.again = append(l.again, c)
	}
}

// answer runs the commands in the input and sends their replies. It stops early if a command must
// wait, the socket is full or the connection closes.
func (l *loop) answer(c *conn, in []byte) {
	c.t = l.t
	for {
		used, v := c.process(in)
		in = in[used:]
		if used > 0 {
			l.clearDeadline(c)
		}
		if v == waiting {
			c.keep(in)
			l.wait(c)
			return
		}
		l.s.subscribers.track(c, &c.client)
		if v == done {
			l.s.subscribers.deliver(c, &c.client)
		}
		out := l.t.w.b
		sent, ok := l.send(c, out)
		if !ok {
			l.t.clear()
			l.drop(c)
			return
		}
		if sent < len(out) {
			c.unsent = append(c.unsent[:0], out[sent:]...)
			c.closeAfterSend = v == quit
			l.t.clear()
			c.keep(in)
			if !c.chargeBuffers(cap(c.rest) + cap(c.unsent)) {
				l.drop(c)
				return
			}
			l.clearDeadline(c)
			l.startDeadline(c)
			return
		}
		l.t.clear()
		if v == quit || v == done && l.stopped {
			l.closeGracefully(c)
			return
		}
		if v == done {
			break
		}
	}
	c.keep(in)
	if !c.chargeBuffers(cap(c.rest)) {
		_, _ = l.send(c, []byte("-ERR "+errBuffersFull.Error()+"\r\n"))
		l.closeGracefully(c)
		return
	}
	if len(in) > 0 {
		l.startDeadline(c)
	}
	l.later(c)
}

// send writes as much as the socket accepts without blocking. ok is false if the connection is
// broken.
func (l *loop) send(c *conn, out []byte) (sent int, ok bool) {
	for sent < len(out) {
		n, err := unix.Write(c.fd, out[sent:])
		l.calls++
		switch {
		case errors.Is(err, unix.EINTR):
		case errors.Is(err, unix.EAGAIN):
			return sent, true
		case err != nil:
			return sent, false
		default:
			sent += n
		}
	}
	return sent, true
}

// sendRest sends the buffered replies of a connection that has become writable, and then resumes
// its commands.
func (l *loop) sendRest(c *conn) {
	sent, ok := l.send(c, c.unsent)
	if !ok {
		l.drop(c)
		return
	}
	if sent < len(c.unsent) {
		c.unsent = append(c.unsent[:0], c.unsent[sent:]...)
		return
	}
	c.unsent = nil
	l.clearDeadline(c)
	if c.closeAfterSend {
		l.closeGracefully(c)
		return
	}
	l.answer(c, c.rest)
}

// closeGracefully half-closes a connection after its last reply. A full close with unread input
// would reset the connection, and the client could lose that reply. The loop therefore discards
// input until the client closes. It gives up after discardMax bytes or a timeout.
func (l *loop) closeGracefully(c *conn) {
	if unix.Shutdown(c.fd, unix.SHUT_WR) != nil {
		l.drop(c)
		return
	}
	c.halfClosed, c.rest = true, nil
	l.s.subscribers.remove(c, &c.client)
	c.release()
	l.clearDeadline(c)
	l.startDeadline(c)
	l.later(c)
}

// discard counts ignored input, and closes the connection once the total exceeds discardMax.
func (l *loop) discard(c *conn, n int) {
	if c.discarded += n; c.discarded > discardMax {
		l.drop(c)
		return
	}
	l.later(c)
}

// wait runs a blocking command on a new goroutine. The connection keeps the current command
// buffers, and the loop switches to spare ones.
func (l *loop) wait(c *conn) {
	c.waits = true
	l.clearDeadline(c)
	if n := len(l.spare); n > 0 {
		l.t, l.spare = l.spare[n-1], l.spare[:n-1]
	} else {
		l.t = &workspace{}
	}
	l.s.wg.Go(func() {
		c.await()
		l.post(c)
	})
}

// resume sends the reply of a blocking command that has finished, and runs the commands that
// followed it.
func (l *loop) resume(c *conn) {
	c.waits = false
	if len(l.spare) < spareMax {
		l.spare = append(l.spare, l.t)
	}
	l.t = c.t
	if c.closeAfterWait {
		l.t.clear()
		l.drop(c)
		return
	}
	l.answer(c, c.rest)
}
