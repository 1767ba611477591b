package frames

import (
	"context"
	"errors"
	"io"
	"net"
	"runtime/debug"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// InlineSeq is a Seq whose hot calls say when they are about to wait. Those that
// do not are carried out by the goroutine that reads the connection, without a
// switch of goroutines. A call fills rep, which is empty but for memory to use
// again; both messages are the call's until it returns. wait is to be called
// before anything that may take long, as many keys do; it gives the context to wait with, and the
// same one each time.
type InlineSeq interface {
	AllocInline(l *access.Login, req *seqpb.AllocRequest, rep *seqpb.AllocReply, wait func() context.Context) error
	CurrentInline(l *access.Login, req *seqpb.CurrentRequest, rep *seqpb.CurrentReply, wait func() context.Context) error
}

// Service serves Seq on connections that speak in frames.
type Service struct {
	seq seqpb.Seq
	hot InlineSeq
	// incremental is nil if every request gets one reply.
	incremental IncrementalSeq
	ServiceOptions
}

// ServiceOptions of a server; all but the functions must be set.
type ServiceOptions struct {
	// MaxMessageBytes bounds a received message.
	MaxMessageBytes int
	// Slow bounds how long a peer may take over a frame that it has begun, and over
	// taking replies.
	Slow time.Duration
	// Guard identifies callers; nil: nobody logs in. The Seq authorizes each call.
	Guard *access.Guard
	// Identity is nil to serve the clients of any cluster.
	Identity Identity
	// Reserve asks for the room of a large message, and Release gives it back. nil: there is room.
	Reserve func(bytes int) bool
	Release func(bytes int)
	// Panicked is told of a handler's bug; its caller learns little. nil: nobody is.
	Panicked func(kind Kind, value any, stack []byte)
}

// NewService serves s, whose hot calls are carried out where they are read if it is an InlineSeq.
func NewService(s seqpb.Seq, o ServiceOptions) *Service {
	hot, ok := s.(InlineSeq)
	if !ok {
		hot = waitingSeq{s}
	}
	incremental, _ := s.(IncrementalSeq)
	return &Service{seq: s, hot: hot, incremental: incremental, ServiceOptions: o}
}

// waitingSeq is a Seq of which nobody knows when it waits.
type waitingSeq struct{ seqpb.Seq }

func (s waitingSeq) AllocInline(l *access.Login, req *seqpb.AllocRequest, rep *seqpb.AllocReply, wait func() context.Context) error {
	r, err := s.Alloc(access.WithLogin(wait(), l), req)
	if err == nil {
		first := append(rep.First, r.First...) // the memory of rep stays its own
		*rep = *r
		rep.First = first
	}
	return err
}

func (s waitingSeq) CurrentInline(l *access.Login, req *seqpb.CurrentRequest, rep *seqpb.CurrentReply, wait func() context.Context) error {
	r, err := s.Current(access.WithLogin(wait(), l), req)
	if err == nil {
		current := append(rep.Current, r.Current...)
		*rep = *r
		rep.Current = current
	}
	return err
}

const (
	// flushBytes of replies are written even if more requests are at hand.
	flushBytes = 64 << 10
	// keptMessageKeys is how many keys' memory a call keeps for the next one.
	keptMessageKeys = 4096
	// waitingMax is how many hot calls of a connection may wait, and how many others be under way.
	waitingMax = 1024
	// RouteWatchesMax is how many streams of routes a connection may have. One is enough, and
	// each change of the routes is sent on all of them.
	RouteWatchesMax = 16
	// lingerAfterEnd is how long a client may take to close after it was told to.
	lingerAfterEnd = time.Second
)

// ServerConn is the server's end of one connection. One goroutine at a time
// reads: it carries out what it reads, and when a call is about to wait, has
// another one read on. Replies that gather while requests are at hand are
// written together.
type ServerConn struct {
	*Service
	c      net.Conn
	ctx    context.Context // of the calls that wait; ends with the connection
	cancel context.CancelFunc
	// subscribed is that of the streams; it ends with a stop already.
	subscribed context.Context
	endStreams context.CancelCauseFunc
	reader     Reader
	// login is the reader's: who has logged in. A wrong token is told to each request.
	login      *access.Login
	provenance provenance
	timed      bool // the reader's: a read deadline is set
	// waiting has room for the calls that wait. While it is full nothing is read.
	waiting chan struct{}
	wg      sync.WaitGroup
	later   laterReplies

	mu sync.Mutex // guards what is below, and writing
	// out is replies that are not written yet.
	out []byte
	// takenBy is the write deadline that is set.
	takenBy time.Time
	failed  bool // a write failed: nothing is written any more
	running int  // calls that have begun and have no reply in out
	// draining: no call begins any more. idle is closed when none is running either.
	draining bool
	idle     chan struct{}
	ended    bool // End is written
	// cancels has the calls that wait, and streams those that are streams.
	cancels map[uint64]context.CancelFunc
	streams map[uint64]window
	others  int // calls under way that are not hot
	routes  int // of which are streams of routes
	// parked calls wait without a goroutine. writeLater runs from the first one on.
	parked       int
	writingLater bool
}

// Conn is for a connection whose Preface has been read. ctx is that of all its calls.
func (s *Service) Conn(ctx context.Context, c net.Conn) *ServerConn {
	sc := &ServerConn{
		Service: s, c: c,
		waiting: make(chan struct{}, waitingMax), later: laterReplies{ready: make(chan struct{}, 1)},
		idle: make(chan struct{}), cancels: make(map[uint64]context.CancelFunc), streams: make(map[uint64]window),
	}
	sc.ctx, sc.cancel = context.WithCancel(ctx)
	sc.subscribed, sc.endStreams = context.WithCancelCause(sc.ctx)
	sc.login = s.Guard.Login(access.From(ctx), "")
	sc.reader = Reader{Src: c, Max: s.MaxMessageBytes, BeforeRead: sc.beforeRead, Known: sc.LetIn, Reserve: s.Reserve, Release: s.Release}
	return sc
}

// Serve returns when the connection is over and no call of it runs.
func (c *ServerConn) Serve() {
	defer c.cancel()
	defer c.c.Close()
	if _, err := io.WriteString(c.c, Hello); err != nil {
		return
	}
	c.wg.Go(c.read)
	c.wg.Wait()
}

var getRoutesRule = access.RuleOf(access.RPC, "Seq/GetRoutes")

// LetIn tells whether its client may do anything that needs a login. It is for whoever
// reads from the connection.
func (c *ServerConn) LetIn() bool { return c.login.May(getRoutesRule) == nil }

// Kill ends the contexts of the calls, and the connection.
func (c *ServerConn) Kill() {
	c.cancel()
	c.c.Close()
}

// Drain ends the connection well: streams end, calls that have begun are answered,
// others are told that they never will be. It returns when the client knows, or with ctx.
func (c *ServerConn) Drain(ctx context.Context) {
	c.endStreams(ErrStopping)
	c.mu.Lock()
	if c.draining {
		c.mu.Unlock()
		return
	}
	c.draining = true
	c.idleLocked()
	c.mu.Unlock()
	select {
	case <-c.idle:
	case <-c.ctx.Done(): // the connection is over
		return
	case <-ctx.Done():
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ended = true
	c.out = Append(c.out, End, 0)
	c.flushLocked()
	// Until the client has closed its side, or for a while, what it still sends is
	// read: closing on unread bytes would take the answers away from it.
	_ = c.c.SetReadDeadline(time.Now().Add(lingerAfterEnd))
	if w, ok := c.c.(interface{ CloseWrite() error }); ok {
		_ = w.CloseWrite()
	}
}

func (c *ServerConn) idleLocked() {
	if c.draining && c.running == 0 {
		select {
		case <-c.idle:
		default:
			close(c.idle)
		}
	}
}

// beforeRead writes what has gathered, and has a frame that was begun come to its end in time.
func (c *ServerConn) beforeRead(inFrame bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.flushLocked()
	if inFrame == c.timed || c.ended {
		return nil
	}
	c.timed = inFrame
	if inFrame {
		return c.c.SetReadDeadline(time.Now().Add(c.Slow))
	}
	return c.c.SetReadDeadline(time.Time{})
}

// flushLocked writes the replies. A peer that does not take them costs its
// connection after a while.
func (c *ServerConn) flushLocked() {
	if len(c.out) == 0 {
		return
	}
	if !c.failed {
		if now := time.Now(); c.takenBy.Sub(now) < c.Slow/2 {
			c.takenBy = now.Add(c.Slow)
			_ = c.c.SetWriteDeadline(c.takenBy)
		}
		if _, err := c.c.Write(c.out); err != nil {
			c.failed = true
			c.c.Close() // the reader ends by it
		}
	}
	if c.out = c.out[:0]; cap(c.out) > 2*flushBytes {
		c.out = nil
	}
}

// read carries out what comes, until the connection ends or a call that it
// carries out is about to wait: then another goroutine has taken over.
func (c *ServerConn) read() {
	call := newHotCall(c)
	defer call.recycle()
	for {
		h, body, err := c.reader.Next()
		if err != nil {
			var refused *RefusedError
			if errors.As(err, &refused) && !refused.Kind.FromServer() {
				why := &Failure{grpcResourceExhausted, err.Error()}
				if denied := c.login.May(getRoutesRule); refused.Unknown && denied != nil {
					why, _ = FailureOf(denied)
				}
				c.refuse(refused.Number, why)
				continue
			}
		}
		if err != nil || h.Kind.FromServer() {
			c.over()
			return
		}
		switch h.Kind {
		case Ping:
			c.pong(h)
		case Cancel:
			c.cancelCall(h.Number)
		case Taken:
			c.taken(h.Number)
		case Login:
			c.login = c.login.WithToken(string(body))
			c.reader.Done()
		case Cluster:
			c.provenance.expected = string(body)
			c.reader.Done()
		case Gaps, GetRoutes, WatchRoutes, WatchKeys, Advance:
			c.other(h, body)
		default:
			if call.run(h, body); call.waits != nil {
				return
			}
		}
	}
}

// over ends the calls that nobody will hear of.
func (c *ServerConn) over() {
	c.mu.Lock()
	c.flushLocked()
	c.mu.Unlock()
	c.cancel()
	c.c.Close()
}

// begin counts a call in; false if the server stops: the caller is told.
func (c *ServerConn) begin(number uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.draining {
		c.running++
		return true
	}
	if !c.ended { // else all are told together
		c.out = Append(c.out, Unprocessed, number)
	}
	return false
}

// refuse answers a request that was not begun.
func (c *ServerConn) refuse(number uint64, why *Failure) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.ended {
		c.out = appendFailure(c.out, number, why)
	}
}

func appendFailure(b []byte, number uint64, f *Failure) []byte {
	at := len(b)
	b = append(Begin(b, Status, f.Code, number), f.Text...)
	Finish(b, at)
	return b
}

func (c *ServerConn) cancelCall(number uint64) {
	c.mu.Lock()
	cancel := c.cancels[number]
	c.mu.Unlock()
	if cancel != nil {
		cancel()
	}
}

// hotCall is one request under way, and its memory, for the next one too.
type hotCall struct {
	conn   *ServerConn
	number uint64
	kind   Kind
	leftMS uint32 // that the caller will wait; 0 for no end

	allocReq   seqpb.AllocRequest
	allocRep   seqpb.AllocReply
	currentReq seqpb.CurrentRequest
	currentRep seqpb.CurrentReply

	// waits is the context of a call that waits, and that so has another goroutine
	// read the connection; nil for one that did not have to.
	waits  context.Context
	cancel context.CancelFunc
	wait   func() context.Context // detach, bound once
	// rest is set if the call has answered only some of its keys; see IncrementalSeq.
	rest func(send func(*seqpb.AllocReply)) (cancel func())
}

var hotCalls sync.Pool // of *hotCall

func newHotCall(c *ServerConn) *hotCall {
	k, _ := hotCalls.Get().(*hotCall)
	if k == nil {
		k = &hotCall{}
		k.wait = k.detach
	}
	k.conn = c
	return k
}

// recycle gives the call's memory back, unless it is much.
func (k *hotCall) recycle() {
	k.conn, k.waits, k.cancel = nil, nil, nil
	if max(cap(k.allocReq.Uids), cap(k.allocReq.Counts), cap(k.allocRep.First), cap(k.currentReq.Uids), cap(k.currentRep.Current)) <= keptMessageKeys {
		hotCalls.Put(k)
	}
}

// run carries a request out. The body is not used any more when the call waits.
func (k *hotCall) run(h Head, body []byte) {
	c := k.conn
	k.number, k.kind, k.leftMS = h.Number, h.Kind, h.Arg
	if !c.begin(k.number) {
		return
	}
	var err error
	var setVersion uint64
	if k.kind == Alloc {
		err = ParseAllocRequest(body, &k.allocReq)
		setVersion = k.allocReq.SetVersion
	} else {
		err = ParseCurrentRequest(body, &k.currentReq)
		setVersion = k.currentReq.SetVersion
	}
	c.reader.Done()
	if err != nil {
		err = malformedRequest(err)
	} else if err = c.checkCluster(k.kind, setVersion); err == nil {
		err = k.execute()
	}
	k.finish(err)
}

func (k *hotCall) execute() (err error) {
	defer k.conn.recoverTo(k.kind, &err)
	if k.kind == Alloc {
		k.allocRep = seqpb.AllocReply{First: k.allocRep.First[:0]}
		if seq := k.conn.incremental; seq != nil && k.allocReq.Incremental {
			k.rest, err = seq.AllocIncremental(k.conn.login, &k.allocReq, &k.allocRep, k.wait)
			return err
		}
		return k.conn.hot.AllocInline(k.conn.login, &k.allocReq, &k.allocRep, k.wait)
	}
	k.currentRep = seqpb.CurrentReply{Current: k.currentRep.Current[:0]}
	if seq := k.conn.incremental; seq != nil && k.currentReq.Incremental {
		return seq.CurrentIncremental(k.conn.login, &k.currentReq, &k.currentRep, k.wait, k.answerEarly)
	}
	return k.conn.hot.CurrentInline(k.conn.login, &k.currentReq, &k.currentRep, k.wait)
}

// recoverTo is deferred around a handler.
func (s *Service) recoverTo(kind Kind, err *error) {
	if v := recover(); v != nil {
		if s.Panicked != nil {
			s.Panicked(kind, v, debug.Stack())
		}
		*err = &Failure{grpcInternal, PanicText}
	}
}

// PanicText is what a caller learns of a handler's bug.
const PanicText = "the handler panicked; the server's log has the stack"

// detach has another goroutine read on, since this one is about to wait.
func (k *hotCall) detach() context.Context {
	if k.waits != nil {
		return k.waits
	}
	c := k.conn
	c.mu.Lock()
	c.flushLocked()
	k.waits, k.cancel = withMillis(c.ctx, k.leftMS)
	c.cancels[k.number] = k.cancel
	c.mu.Unlock()
	select {
	case c.waiting <- struct{}{}:
	case <-c.ctx.Done(): // it will not wait long
		k.cancel()
		c.waiting <- struct{}{}
	}
	c.wg.Go(func() {
		growStack(0)
		c.read()
	})
	return k.waits
}

// growStack grows a new goroutine's stack once, while it is cheap to copy,
// instead of several times in the middle of a request.
//
//go:noinline
func growStack(i int) byte {
	var frame [6 << 10]byte
	return frame[i]
}

// finish puts the reply on its way.
func (k *hotCall) finish(err error) {
	c := k.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if k.waits != nil {
		delete(c.cancels, k.number)
		k.cancel()
		<-c.waiting
	}
	switch {
	case k.rest != nil:
		k.parkLocked()
	case k.kind == Alloc:
		c.endLocked(k.number, &k.allocRep, err)
	default:
		c.endLocked(k.number, &k.currentRep, err)
	}
	if k.waits != nil || len(c.out) > flushBytes {
		c.flushLocked()
	}
	c.idleLocked()
}

// endLocked appends the last frame of a call, and counts it out.
func (c *ServerConn) endLocked(number uint64, reply message, err error) {
	c.out = appendReply(c.out, number, reply, false, err)
	c.running--
}

// appendReply appends a reply, or err if that is not nil.
func appendReply(b []byte, number uint64, reply message, more bool, err error) []byte {
	at, arg := len(b), uint32(0)
	if more {
		arg = moreFollows
	}
	if err == nil {
		b, err = appendMessage(Begin(b, Reply, arg, number), reply)
		Finish(b, at)
	}
	if err != nil {
		f, _ := FailureOf(err)
		b = appendFailure(b[:at], number, f)
	}
	return b
}
