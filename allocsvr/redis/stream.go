package redis

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/certs"
	"github.com/seqsvr/seqsvr/internal/wire/tcp"
)

// stream serves one connection on its own goroutine.
type stream struct {
	socket *socket
	// nc carries the commands. It is the socket, or a TLS connection over it.
	nc interface {
		net.Conn
		halfCloser
	}
	// secure is nil without TLS.
	secure *tls.Conn
	// partial holds the start of a command whose end has not arrived.
	partial []byte

	// mu guards the fields below and all replies. The stream's goroutine holds it except while it
	// waits for input, so that pushed messages fall between replies.
	mu sync.Mutex
	client
	// deadline is the time by which the peer must finish sending its current command.
	deadline time.Time
	// closing is set once the last reply has been sent.
	closing bool
}

const (
	// streamBytes is the size of a stream's read buffer while the stream is idle.
	streamBytes = 4 << 10
	// burstBytes is how much input a stream collects before it runs the commands.
	burstBytes = 64 << 10
	// crowdedWait replaces Config.MaxWait for a large reply while the clients' buffers are full.
	crowdedWait = 100 * time.Millisecond
)

var workspacePool = sync.Pool{New: func() any { return &workspace{} }}

func newStream(nc net.Conn, c client) *stream {
	s := c.s
	f := &stream{client: c, socket: newSocket(nc, s.cfg.MaxWait), partial: make([]byte, 0, streamBytes)}
	f.nc = f.socket
	f.secure, _ = nc.(*tls.Conn) // the listener may provide TLS itself
	if s.cfg.TLS != nil {
		f.secure = tls.Server(f.socket, s.cfg.TLS)
		f.nc = f.secure
	}
	f.guest = s.crowd.Enter(f.socket)
	return f
}

func (f *stream) run() {
	defer f.guest.Leave()
	defer context.AfterFunc(f.s.ctx, func() { f.socket.Close() })()
	defer f.close()
	defer context.AfterFunc(f.s.serving, f.interrupt)()
	if f.secure != nil && !f.handshake() {
		return
	}
	for open := true; open; {
		open = f.step()
	}
	if f.closing {
		tcp.PaceReads(f.socket, nil) // A turn could take longer than closeWait.
		_, _ = io.CopyN(io.Discard, f.nc, discardMax)
	}
}

// handshake performs the TLS handshake and identifies the client. A client with a certificate needs
// no password.
func (f *stream) handshake() bool {
	ctx, cancel := context.WithTimeout(f.s.serving, f.s.cfg.MaxWait)
	defer cancel()
	if f.secure.HandshakeContext(ctx) != nil {
		return false
	}
	c := certs.Caller(f.secure)
	f.who = f.s.cfg.Guard.Login(c, "")
	f.authed = f.authed || c.User != "" || c.Node != ""
	return true
}

// step waits for input and answers it. It reports whether more commands may follow.
func (f *stream) step() (open bool) {
	in := slices.Grow(f.partial, streamBytes/2)
	n, err := f.nc.Read(in[len(in):cap(in)])
	f.partial = in

	f.mu.Lock()
	defer f.mu.Unlock()
	if n > 0 {
		f.takeWorkspace()
		defer f.returnWorkspace()
		if f.authorized() {
			f.guest.ActiveFor(f.who.User())
		}
		in = in[:len(in)+n]
		if err == nil {
			in, err = f.collect(in)
		}
		if !f.answer(in) {
			return false
		}
	}
	if f.s.serving.Err() != nil {
		f.closeGracefully() // a partial command is discarded
		return false
	}
	return err == nil
}

// collect appends the input that has already arrived, so that its commands share a commit. One read
// is not enough: with TLS it returns one record, and many clients send a record per command.
func (f *stream) collect(in []byte) (_ []byte, err error) {
	f.socket.polling = true
	for err == nil && len(in) < burstBytes {
		if len(in) == cap(in) {
			f.t.burst = append(slices.Grow(f.t.burst[:0], burstBytes), in...)
			in = f.t.burst
		}
		var n int
		n, err = f.nc.Read(in[len(in):cap(in)])
		in = in[:len(in)+n]
	}
	f.socket.polling = false
	if errors.Is(err, errNoInput) {
		return in, nil
	}
	return in, err
}

// answer runs the commands in the input, sends their replies, and keeps any incomplete command. It
// reports whether more commands may follow.
func (f *stream) answer(in []byte) (open bool) {
	before := len(in)
	for {
		used, v := f.process(in)
		in = in[used:]
		if v == waiting {
			f.await()
			continue
		}
		f.s.subscribers.track(f)
		if !f.send() {
			return false
		}
		switch v {
		case quit:
			f.closeGracefully()
			return false
		case done:
			f.startDeadline(len(in) > 0, len(in) < before)
			return f.keep(in)
		}
	}
}

// keep saves an incomplete command. It closes the connection if there is no memory for it.
func (f *stream) keep(rest []byte) (open bool) {
	if len(rest) <= streamBytes/2 && cap(f.partial) > streamBytes {
		f.partial = make([]byte, 0, streamBytes)
	}
	f.partial = append(f.partial[:0], rest...)
	if f.chargeBuffers(cap(f.partial)) {
		return true
	}
	f.t.w.error("ERR " + errBuffersFull.Error())
	if f.send() {
		f.closeGracefully()
	}
	return false
}

// send writes the buffered replies. It closes the socket and returns false if that fails.
func (f *stream) send() bool {
	out := f.t.w.b
	if len(out) == 0 {
		return true
	}
	f.t.w.b = out[:0]
	if len(out) > bufferedBytesFree {
		held := int64(cap(out) + cap(f.t.burst))
		defer f.s.bufferedBytes.Add(-held)
		// A peer that reads its replies must get them even then, because their numbers are issued.
		if f.s.bufferedBytes.Add(held) > bufferedBytesMax {
			defer time.AfterFunc(crowdedWait, func() { f.socket.Close() }).Stop()
		}
	}
	_, err := f.nc.Write(out)
	if err != nil {
		f.socket.Close()
	}
	return err == nil
}

func (f *stream) takeWorkspace() { f.t = workspacePool.Get().(*workspace) }

func (f *stream) returnWorkspace() {
	f.t.clear()
	workspacePool.Put(f.t)
	f.t = nil
}

// wake sends the waiting pub/sub messages between two replies, without blocking. It needs a second
// goroutine, because the stream's own may be waiting for input.
func (f *stream) wake() {
	f.s.wg.Go(func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.takeWorkspace()
		defer f.returnWorkspace()
		f.s.subscribers.deliver(f)
		f.send()
	})
}

// startDeadline gives the client MaxWait to finish a partial command. It clears the deadline if
// there is no such command.
func (f *stream) startDeadline(part, anew bool) {
	was := f.deadline
	switch {
	case !part:
		f.deadline = time.Time{}
	case anew || f.deadline.IsZero():
		f.deadline = time.Now().Add(f.s.cfg.MaxWait)
	}
	if f.deadline != was {
		_ = f.nc.SetReadDeadline(f.deadline)
	}
}

// interrupt ends the wait for input when the server stops.
func (f *stream) interrupt() {
	f.mu.Lock()
	defer f.mu.Unlock()
	deadline := time.Now()
	if f.closing {
		deadline = deadline.Add(f.closeWait())
	}
	_ = f.nc.SetReadDeadline(deadline)
}

// closeGracefully half-closes the connection after its last reply. A full close with unread input
// would reset the connection, and the client could lose that reply. stream.run therefore discards
// input until the client closes. It gives up after discardMax bytes or a timeout.
func (f *stream) closeGracefully() {
	f.partial = nil
	f.s.subscribers.remove(f)
	f.release()
	f.closing = f.nc.CloseWrite() == nil
	if f.closing && f.secure != nil {
		_ = f.socket.CloseWrite() // Java's clients do not notice TLS's close_notify alone
	}
	_ = f.nc.SetReadDeadline(time.Now().Add(f.closeWait()))
}

// closeWait returns how long the peer may take to close after its last reply.
func (f *stream) closeWait() time.Duration {
	if f.s.serving.Err() != nil {
		return min(f.s.cfg.MaxWait, f.s.cfg.linger)
	}
	return f.s.cfg.MaxWait
}

func (f *stream) close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.release()
	f.s.subscribers.remove(f)
	f.nc.Close()
}
