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
	// replyBytesMax bounds a reply. It is more than a server takes, since the
	// failures of many keys are longer than the keys.
	replyBytesMax = 64 << 20
	// unwrittenBytesMax is how much may wait to be written before calls wait for that.
	unwrittenBytesMax = 4 << 20
	// stuckWrite is how long a peer may take nothing before the connection is given up.
	stuckWrite = keepalive + keepaliveTimeout
	// A peer that said nothing for keepalive is asked whether it is there.
	keepalive        = 10 * time.Second
	keepaliveTimeout = 3 * time.Second
	// drainAfterWriteError is how long the last answers are waited for when the
	// server takes no more.
	drainAfterWriteError = time.Second
)

var (
	// errOver: the connection takes no calls any more; this one was not sent.
	errOver = errors.New("the connection is closed")
	// errPeerSilent: not even a ping was answered.
	errPeerSilent = errors.New("the peer is unresponsive")
)

// conn is the client's end of one connection. Callers write, for each
// other too, and never wait for the peer to take what they write: what the
// kernel has no room for, a goroutine writes. Another one reads.
type conn struct {
	c      net.Conn
	usable atomic.Bool // false: calls need another connection
	wg     *sync.WaitGroup

	mu      sync.Mutex // guards what is below
	over    bool       // no call is taken any more
	silent  bool       // because the peer has fallen silent
	number  uint64     // of the last request
	waiters map[uint64]*Call
	// token is what to show (nil: nothing), and shown what was.
	token  func() string
	shown  string
	expect expectation
	// out waits to be written; somebody writes if writing.
	out     []byte
	writing bool
	room    chan struct{} // closed when out has been taken; nil if nobody waits

	spare []byte // the writer's: memory for the next out
	now   writeNow
	under *under // TLS; nil without

	heard atomic.Uint64 // frames read
	alive *time.Timer
	// checked is what heard was at the last check; pinged: an answer to a ping is due.
	checked uint64
	pinged  bool
}

func startConn(c net.Conn, u *under, token func() string, expect expectation, wg *sync.WaitGroup) *conn {
	f := &conn{c: c, under: u, wg: wg, waiters: make(map[uint64]*Call), token: token, expect: expect}
	if u == nil {
		f.now.init(c)
	} else {
		u.start()
	}
	f.usable.Store(true)
	f.mu.Lock() // alive is set before it is used
	f.alive = time.AfterFunc(keepalive, f.check)
	f.mu.Unlock()
	wg.Go(f.read)
	return f
}

// close ends the connection; the calls on it end with an unknown outcome.
func (f *conn) close() { f.c.Close() }

// trySend sends a request if that needs no waiting; false if it would.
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

// send waits until what others have written is on its way. After an error nothing was sent.
func (f *conn) send(ctx context.Context, k *Call) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for len(f.out) > unwrittenBytesMax && !f.over {
		if err := f.awaitRoomLocked(ctx); err != nil {
			return err
		}
	}
	if f.over {
		return errOver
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

// sendLocked puts a request on the books and on its way; left is 0 for one without end.
func (f *conn) sendLocked(k *Call, left time.Duration) error {
	var arg uint32
	if left > 0 {
		arg = uint32(min(max(left.Milliseconds(), 1), math.MaxUint32))
	}
	if err := f.expectClusterLocked(k.kind); err != nil {
		return err
	}
	f.showTokenLocked()
	at := len(f.out)
	out, err := appendMessage(Begin(f.out, k.kind, arg, f.number+1), k.request)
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

// showTokenLocked has the server know who calls from now on, if it does not yet.
func (f *conn) showTokenLocked() {
	if f.token == nil {
		return
	}
	if t := f.token(); t != f.shown {
		f.out, f.shown = appendText(f.out, Login, t), t
	}
}

func (f *conn) awaitRoomLocked(ctx context.Context) error {
	if f.room == nil {
		f.room = make(chan struct{})
	}
	room := f.room
	f.mu.Unlock()
	defer f.mu.Lock()
	select {
	case <-room:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// abandon ends a call unless its answer is here already, and has the server know.
func (f *conn) abandon(k *Call, why error) {
	f.mu.Lock()
	under := f.waiters[k.number] == k
	if under {
		delete(f.waiters, k.number)
		f.tellLocked(Cancel, k.number)
	}
	f.mu.Unlock()
	if under {
		k.told(why)
	}
}

// taken lets the server send another message of a stream.
func (f *conn) taken(number uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.waiters[number] != nil {
		f.tellLocked(Taken, number)
	}
}

// tellLocked sends a frame without a body. A peer that takes nothing is told nothing
// either: what waits stays bounded.
func (f *conn) tellLocked(kind Kind, number uint64) {
	if !f.over && len(f.out) <= unwrittenBytesMax {
		f.out = Append(f.out, kind, number)
		f.writeLocked()
	}
}

// writeLocked has out written: by this goroutine as far as that needs no wait, and
// by the one that writes already, if there is one.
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
			f.wg.Go(func() { f.writeRest(b, rest) }) // wg has the reader too, since it is not over
			return
		}
		f.wroteLocked(b)
	}
	f.writing = false
}

// write writes what the kernel takes at once. If that is not all, writeOn has to go on with the rest.
func (f *conn) write(b []byte) (rest []byte, all bool, err error) {
	if f.under == nil {
		rest, err = f.now.write(b)
		return rest, len(rest) == 0, err
	}
	_, err = f.c.Write(b)
	return nil, !f.under.waits(), err
}

// writeOn writes all, and waits for that.
func (f *conn) writeOn(b []byte) error {
	_, err := f.c.Write(b)
	if err == nil && f.under != nil {
		err = f.under.finish()
	}
	return err
}

// takeLocked takes what is to be written.
func (f *conn) takeLocked() []byte {
	b := f.out
	f.out, f.spare = f.spare[:0], nil
	if f.room != nil {
		close(f.room)
		f.room = nil
	}
	return b
}

func (f *conn) wroteLocked(b []byte) {
	if cap(b) <= 2*flushBytes {
		f.spare = b
	}
}

// writeRest writes what the kernel had no room for, and what has gathered since.
func (f *conn) writeRest(b, rest []byte) {
	for {
		_ = f.c.SetWriteDeadline(time.Now().Add(stuckWrite))
		err := f.writeOn(rest)
		f.mu.Lock()
		if err != nil {
			f.writeFailedLocked()
			f.mu.Unlock()
			return
		}
		f.wroteLocked(b)
		if len(f.out) == 0 {
			_ = f.c.SetWriteDeadline(time.Time{}) // which else ends a write that comes long after
			f.writing = false
			f.mu.Unlock()
			return
		}
		b = f.takeLocked()
		rest = b
		f.mu.Unlock()
	}
}

// writeFailedLocked takes no more calls. What the server may have said before it
// closed is still read.
func (f *conn) writeFailedLocked() {
	f.overLocked()
	_ = f.c.SetReadDeadline(time.Now().Add(drainAfterWriteError))
}

func (f *conn) overLocked() {
	f.over = true
	f.usable.Store(false)
	if f.room != nil {
		close(f.room)
		f.room = nil
	}
}

// read hands out the answers, until the connection is over.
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
		k.told(err)
	}
}

// readFrom returns why there will be no more answers.
func (f *conn) readFrom(r *Reader) error {
	for {
		h, body, err := r.Next()
		if err != nil {
			return fmt.Errorf("connection lost: %w", err)
		}
		f.heard.Store(f.heard.Load() + 1) // this goroutine alone writes it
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
				f.overLocked() // the server is stopping; what is under way will be answered
			}
			f.mu.Unlock()
			switch {
			case goesOn:
				if err := take(body); err != nil {
					f.abandon(k, err)
				}
			case k != nil:
				err := k.outcome(h, body)
				f.noteCluster(k.reply)
				k.told(err)
			}
		case Pong:
		case End:
			return &status.NotSent{Err: errStoppedBefore}
		default:
			return &MalformedError{Reason: fmt.Sprintf("a server sent a frame of kind %#x", h.Kind)}
		}
	}
}

// continuation returns what takes the frame's body if the frame does not end the call, else nil.
func (k *Call) continuation(h Head) func([]byte) error {
	switch {
	case k == nil || h.Kind != Reply:
		return nil
	case k.message == nil && h.Arg == moreFollows:
		return k.part
	}
	return k.message
}

var errStoppedBefore = errors.New("the server stopped before it began with the call")

// outcome of a call by the frame that ends it.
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
	if err := parseMessage(body, k.reply); err != nil {
		return notItsMessage(err)
	}
	return nil
}

func notItsMessage(err error) error {
	return &MalformedError{Reason: "malformed reply: " + err.Error()}
}

// check notices a peer that vanished without a word. It runs on the timer.
func (f *conn) check() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.over {
		return
	}
	heard := f.heard.Load()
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
		f.c.Close() // the reader tells the calls
	}
}
