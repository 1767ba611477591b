package redis

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/certs"
)

// stream serves one client on a dedicated goroutine.
type stream struct {
	client
	nc net.Conn
	// deadline is the time by which the peer must finish sending its current command.
	deadline time.Time
}

// streamBytes is the initial size of a stream's read buffer, and its size while the stream is idle.
const streamBytes = 4 << 10

var workspacePool = sync.Pool{New: func() any { return &workspace{} }}

func (f *stream) run() {
	defer f.guest.Leave()
	defer f.release()
	defer f.nc.Close()
	defer context.AfterFunc(f.s.serving, func() { _ = f.nc.SetReadDeadline(time.Now()) })()
	defer context.AfterFunc(f.s.ctx, func() { f.nc.Close() })()
	if t, ok := f.nc.(*tls.Conn); ok && !f.handshake(t) {
		return
	}
	in := make([]byte, 0, streamBytes)
	for {
		if cap(in)-len(in) < streamBytes/2 {
			in = append(make([]byte, 0, 2*cap(in)), in...)
		}
		n, err := f.nc.Read(in[len(in):cap(in)])
		if n > 0 {
			if f.authorized() {
				f.guest.Active()
			}
			rest, on := f.answer(in[:len(in)+n])
			if !on {
				return
			}
			if len(rest) == 0 && cap(in) > streamBytes {
				in = make([]byte, 0, streamBytes)
			}
			in = append(in[:0], rest...)
			if !f.chargeBuffers(cap(in)) {
				_, _ = f.nc.Write([]byte("-ERR " + errBuffersFull.Error() + "\r\n"))
				f.closeGracefully()
				return
			}
		}
		if f.s.serving.Err() != nil {
			f.closeGracefully()
			return
		}
		if err != nil {
			return
		}
	}
}

// handshake performs the TLS handshake and identifies the client. A client with a certificate needs
// no password.
func (f *stream) handshake(t *tls.Conn) bool {
	ctx, cancel := context.WithTimeout(f.s.serving, f.s.cfg.MaxWait)
	defer cancel()
	if t.HandshakeContext(ctx) != nil {
		return false
	}
	c := certs.Caller(t)
	f.who = f.s.cfg.Guard.Login(c, "")
	f.authed = f.authed || c.User != "" || c.Node != ""
	return true
}

// answer runs the commands in the input and sends their replies. It returns any incomplete command,
// and whether the connection stays open.
func (f *stream) answer(in []byte) (rest []byte, on bool) {
	f.t = workspacePool.Get().(*workspace)
	defer func() {
		f.t.clear()
		workspacePool.Put(f.t)
		f.t = nil
	}()
	before := len(in)
	for {
		used, v := f.process(in)
		in = in[used:]
		if v == waiting {
			f.await()
			continue
		}
		if len(f.t.w.b) > 0 {
			_ = f.nc.SetWriteDeadline(time.Now().Add(f.s.cfg.MaxWait))
			if _, err := f.nc.Write(f.t.w.b); err != nil {
				return nil, false
			}
			f.t.w.b = f.t.w.b[:0]
		}
		switch v {
		case quit:
			f.closeGracefully()
			return nil, false
		case done:
			f.startDeadline(len(in) > 0, len(in) < before)
			return in, true
		}
	}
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

// closeGracefully half-closes the connection after its last reply and discards remaining input,
// like loop.closeGracefully.
func (f *stream) closeGracefully() {
	f.release()
	c, ok := f.nc.(interface{ CloseWrite() error })
	if !ok || c.CloseWrite() != nil {
		return
	}
	wait := f.s.cfg.MaxWait
	if f.s.serving.Err() != nil {
		wait = min(wait, f.s.cfg.linger)
	}
	_ = f.nc.SetReadDeadline(time.Now().Add(wait))
	_, _ = io.CopyN(io.Discard, f.nc, discardMax)
}
