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
	by time.Time
}

// streamBytes is the initial size of a stream's read buffer, and its size while the stream is idle.
const streamBytes = 4 << 10

var turns = sync.Pool{New: func() any { return &turn{} }}

func (f *stream) run() {
	defer f.guest.Leave()
	defer f.release()
	defer f.nc.Close()
	defer context.AfterFunc(f.s.serving, func() { _ = f.nc.SetReadDeadline(time.Now()) })()
	defer context.AfterFunc(f.s.ctx, func() { f.nc.Close() })()
	if t, ok := f.nc.(*tls.Conn); ok && !f.shakeHands(t) {
		return
	}
	in := make([]byte, 0, streamBytes)
	for {
		if cap(in)-len(in) < streamBytes/2 {
			in = append(make([]byte, 0, 2*cap(in)), in...)
		}
		n, err := f.nc.Read(in[len(in):cap(in)])
		if n > 0 {
			if f.letIn() {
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
			if !f.hold(cap(in)) {
				_, _ = f.nc.Write([]byte("-ERR " + errNoRoom.Error() + "\r\n"))
				f.leave()
				return
			}
		}
		if f.s.serving.Err() != nil {
			f.leave()
			return
		}
		if err != nil {
			return
		}
	}
}

// handshake performs the TLS handshake and identifies the peer. A client certificate replaces the
// password.
func (f *stream) shakeHands(t *tls.Conn) bool {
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
	f.t = turns.Get().(*turn)
	defer func() {
		f.t.clear()
		turns.Put(f.t)
		f.t = nil
	}()
	before := len(in)
	for {
		used, v := f.carryOut(in)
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
			f.leave()
			return nil, false
		case done:
			f.hurry(len(in) > 0, len(in) < before)
			return in, true
		}
	}
}

// startDeadline sets the read deadline to MaxWait after the first byte of a partial command, and
// clears it if there is no partial command.
func (f *stream) hurry(part, anew bool) {
	was := f.by
	switch {
	case !part:
		f.by = time.Time{}
	case anew || f.by.IsZero():
		f.by = time.Now().Add(f.s.cfg.MaxWait)
	}
	if f.by != was {
		_ = f.nc.SetReadDeadline(f.by)
	}
}

// closeGracefully half-closes the connection after its last reply and discards remaining input,
// like loop.closeGracefully.
func (f *stream) leave() {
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
