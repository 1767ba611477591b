package frames

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
)

const (
	// replyBytesMax limits the size of a reply. It exceeds the server's request limit, because
	// per-key failures are longer than the keys.
	replyBytesMax = 64 << 20
	// unwrittenBytesMax is the amount of buffered output above which new calls wait.
	unwrittenBytesMax = 4 << 20
	writeStallTimeout = keepalive + keepaliveTimeout
	// A peer that has been silent for the keepalive interval is pinged, and must answer within
	// keepaliveTimeout.
	keepalive        = 10 * time.Second
	keepaliveTimeout = 3 * time.Second
	// drainAfterWriteError is how long the client keeps reading replies after a write has failed.
	drainAfterWriteError = time.Second
)

var (
	// errConnClosed means that the connection accepts no more calls, and that the call was not
	// sent.
	errConnClosed = errors.New("the connection is closed")
	errPeerSilent = errors.New("the peer is unresponsive")
)

// conn is the client's end of one connection. Each caller writes to the socket itself, and also
// flushes frames that other callers have buffered. Callers never block on the peer: a background
// goroutine writes whatever the kernel does not accept at once. Another goroutine reads.
type conn struct {
	c      net.Conn
	usable atomic.Bool // false if the connection is closed or the server is stopping
	wg     *sync.WaitGroup

	mu      sync.Mutex // guards the fields below
	over    bool       // set once no more calls are accepted
	silent  bool       // set if the connection was closed for an unanswered ping
	number  uint64
	waiters map[uint64]*Call
	// f.token returns the current login token, and is nil if the client does not log in.
	// f.sentToken is the token last sent to the server.
	token     func() string
	sentToken string
	// cluster and sentCluster are the same for the expected cluster ID.
	cluster     func() string
	sentCluster string
	// out holds the unwritten frames. writing is set while a goroutine is writing them.
	out     []byte
	writing bool
	drained chan struct{} // closed when the output buffer empties; nil if no call is waiting

	spare    []byte
	now      nonblockingWriter
	belowTLS *tlsBaseConn

	framesRead atomic.Uint64
	alive      *time.Timer
	// checked is the value of framesRead when the keepalive timer last fired.
	checked uint64
	pinged  bool
}

func startConn(c net.Conn, u *tlsBaseConn, token, cluster func() string, wg *sync.WaitGroup) *conn {
	f := &conn{c: c, belowTLS: u, wg: wg, waiters: make(map[uint64]*Call), token: token, cluster: cluster}
	if u == nil {
		f.now.init(c)
	} else {
		u.start()
	}
	f.usable.Store(true)
	f.mu.Lock() // keeps the timer's callback from running before f.alive is assigned
	f.alive = time.AfterFunc(keepalive, f.check)
	f.mu.Unlock()
	wg.Go(f.read)
	return f
}

// close closes the connection. Calls in flight end with an unknown outcome.
func (f *conn) close() { f.c.Close() }

func (f *conn) trySend(deadline time.Time, k *Call) bool {
	left := time.Duration(0)
	if !deadline.IsZero() {
		if left = time.Until(deadline); left <= 0 {
			return false
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return !f.over && len(f.out) <= unwrittenBytesMax && f.sendLocked(k, left) == nil
}

// send waits for space in the output buffer, and then sends a request. After an error, nothing was
// sent.
func (f *conn) send(ctx context.Context, k *Call) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for len(f.out) > unwrittenBytesMax && !f.over {
		if err := f.awaitDrainLocked(ctx); err != nil {
			return err
		}
	}
	if f.over {
		return errConnClosed
	}
	left := time.Duration(0)
	if d, ok := ctx.Deadline(); ok {
		left = max(time.Until(d), 1)
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return f.sendLocked(k, left)
}

// sendLocked registers a call and writes its request. left is the time until the call's deadline,
// or 0 if it has none.
func (f *conn) sendLocked(k *Call, left time.Duration) error {
	var arg uint32
	if left > 0 {
		arg = uint32(min(max(left.Milliseconds(), 1), math.MaxUint32))
	}
	f.sendClusterLocked()
	f.sendTokenLocked()
	at := len(f.out)
	out, err := k.request.Marshal(Begin(f.out, k.kind, arg, f.number+1))
	if err != nil {
		return err
	}
	Finish(out, at)
	f.out = out
	f.number++
	k.conn, k.number = f, f.number
	f.waiters[f.number] = k
	f.writeLocked()
	return nil
}

func (f *conn) sendTokenLocked() {
	if f.token == nil {
		return
	}
	if t := f.token(); t != f.sentToken {
		f.out, f.sentToken = appendText(f.out, Login, t), t
	}
}

func (f *conn) awaitDrainLocked(ctx context.Context) error {
	if f.drained == nil {
		f.drained = make(chan struct{})
	}
	drained := f.drained
	f.mu.Unlock()
	defer f.mu.Lock()
	select {
	case <-drained:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// abandon ends a call and sends a Cancel frame, unless its reply has already arrived.
func (f *conn) abandon(k *Call, why error) {
	f.mu.Lock()
	under := f.waiters[k.number] == k
	if under {
		delete(f.waiters, k.number)
		f.sendControlLocked(Cancel, k.number)
	}
	f.mu.Unlock()
	if under {
		k.done(why)
	}
}

// taken acknowledges a stream message, which lets the server send another.
func (f *conn) taken(number uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.waiters[number] != nil {
		f.sendControlLocked(Taken, number)
	}
}

// editWatch sends an edit of a stream, unless that has ended. The output buffer needs no limit, because
// each stream has at most one edit that is not yet applied.
func (f *conn) editWatch(k *Call, q message) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.over || f.waiters[k.number] != k {
		return errConnClosed
	}
	at := len(f.out)
	out, err := q.Marshal(Begin(f.out, EditWatch, 0, k.number))
	if err != nil {
		return err
	}
	Finish(out, at)
	f.out = out
	f.writeLocked()
	return nil
}

// sendControlLocked sends a frame without a body. It drops the frame if the output buffer is full,
// so that a peer that does not read cannot grow the buffer.
func (f *conn) sendControlLocked(kind Kind, number uint64) {
	if !f.over && len(f.out) <= unwrittenBytesMax {
		f.out = Append(f.out, kind, number)
		f.writeLocked()
	}
}

// writeLocked writes as much buffered output as it can without blocking, and starts a goroutine for
// the rest. It does nothing if another goroutine is already writing.
func (f *conn) writeLocked() {
	if f.writing {
		return
	}
	f.writing = true
	for len(f.out) > 0 {
		b := f.takeLocked()
		f.mu.Unlock()
		rest, all, err := f.write(b)
		f.mu.Lock()
		if err != nil {
			f.writeFailedLocked()
			return
		}
		if f.over {
			return
		}
		if !all {
			f.wg.Go(func() { f.writeRest(b, rest) }) // wg.Wait cannot return yet: the reading goroutine is still running
			return
		}
		f.wroteLocked(b)
	}
	f.writing = false
}

// write writes as much as the kernel accepts at once. If it returns false, the caller must finish
// with writeBlocking.
func (f *conn) write(b []byte) (rest []byte, all bool, err error) {
	if f.belowTLS == nil {
		rest, err = f.now.write(b)
		return rest, len(rest) == 0, err
	}
	_, err = f.c.Write(b)
	return nil, !f.belowTLS.hasPending(), err
}

func (f *conn) writeBlocking(b []byte) error {
	_, err := f.c.Write(b)
	if err == nil && f.belowTLS != nil {
		err = f.belowTLS.finish()
	}
	return err
}

func (f *conn) takeLocked() []byte {
	b := f.out
	f.out, f.spare = f.spare[:0], nil
	if f.drained != nil {
		close(f.drained)
		f.drained = nil
	}
	return b
}

func (f *conn) wroteLocked(b []byte) {
	if cap(b) <= 2*flushBytes {
		f.spare = b
	}
}

// writeRest writes what the kernel did not accept at once, and then any frames buffered since.
func (f *conn) writeRest(b, rest []byte) {
	for {
		_ = f.c.SetWriteDeadline(time.Now().Add(writeStallTimeout))
		err := f.writeBlocking(rest)
		f.mu.Lock()
		if err != nil {
			f.writeFailedLocked()
			f.mu.Unlock()
			return
		}
		f.wroteLocked(b)
		if len(f.out) == 0 {
			_ = f.c.SetWriteDeadline(time.Time{}) // clear the deadline, or it would make a later write fail
			f.writing = false
			f.mu.Unlock()
			return
		}
		b = f.takeLocked()
		rest = b
		f.mu.Unlock()
	}
}

// writeFailedLocked stops accepting calls. The reader continues briefly, to receive replies that
// the server sent before it closed.
func (f *conn) writeFailedLocked() {
	f.overLocked()
	_ = f.c.SetReadDeadline(time.Now().Add(drainAfterWriteError))
}

func (f *conn) overLocked() {
	f.over = true
	f.usable.Store(false)
	if f.drained != nil {
		close(f.drained)
		f.drained = nil
	}
}

// read delivers replies until the connection ends, and then fails the remaining calls.
func (f *conn) read() {
	r := Reader{Src: f.c, Max: replyBytesMax}
	err := f.readFrom(&r)
	f.alive.Stop()
	f.mu.Lock()
	f.overLocked()
	if f.silent {
		err = errPeerSilent
	}
	waiters := f.waiters
	f.waiters = nil
	f.mu.Unlock()
	f.c.Close()
	for _, k := range waiters {
		k.done(err)
	}
}

func (f *conn) readFrom(r *Reader) error {
	for {
		h, body, err := r.Next()
		if err != nil {
			return fmt.Errorf("connection lost: %w", err)
		}
		f.framesRead.Store(f.framesRead.Load() + 1) // only this goroutine writes the counter
		switch h.Kind {
		case Reply, Status, Unprocessed:
			f.mu.Lock()
			k := f.waiters[h.Number]
			take := k.continuation(h)
			goesOn := take != nil
			if !goesOn {
				delete(f.waiters, h.Number)
			}
			if h.Kind == Unprocessed {
				f.overLocked() // the server is stopping, but will answer the calls that it has begun
			}
			f.mu.Unlock()
			switch {
			case goesOn:
				if err := take(body); err != nil {
					f.abandon(k, err)
				}
			case k != nil:
				k.done(k.outcome(h, body))
			}
		case Pong:
		case End:
			return &status.NotSent{Err: errStoppedBefore}
		default:
			return &MalformedError{Reason: fmt.Sprintf("a server sent a frame of kind %#x", h.Kind)}
		}
	}
}

func (k *Call) continuation(h Head) func([]byte) error {
	switch {
	case k == nil || h.Kind != Reply:
		return nil
	case k.message == nil && h.Arg == moreFollows:
		return k.partial
	}
	return k.message
}

var errStoppedBefore = errors.New("the server stopped before processing the call")

func (k *Call) outcome(h Head, body []byte) error {
	switch h.Kind {
	case Unprocessed:
		return &status.NotSent{Err: errStoppedBefore}
	case Status:
		st := &Failure{h.Arg, string(body)}
		if refused := st.Refusal(); refused != nil {
			return refused
		}
		if h.Arg != grpcOK {
			return st
		}
		if k.message == nil {
			return &MalformedError{Reason: "a failure with status OK"}
		}
		return io.EOF
	}
	if err := k.reply.Unmarshal(body); err != nil {
		return malformedReply(err)
	}
	return nil
}

func malformedReply(err error) error {
	return &MalformedError{Reason: "malformed reply: " + err.Error()}
}

// check runs on the keepalive timer. It pings a silent peer, and closes the connection if the ping
// goes unanswered.
func (f *conn) check() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.over {
		return
	}
	heard := f.framesRead.Load()
	switch {
	case heard != f.checked:
		f.checked, f.pinged = heard, false
		f.alive.Reset(keepalive)
	case !f.pinged:
		f.pinged = true
		f.out = Append(f.out, Ping, 0)
		f.writeLocked()
		f.alive.Reset(keepaliveTimeout)
	default:
		f.overLocked()
		f.silent = true
		f.c.Close()
	}
}
