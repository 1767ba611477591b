package network

import (
	"context"
	"io"
	"sync"
	"time"

	"github.com/cloudwego/kitex/pkg/streaming"

	"github.com/seqsvr/seqsvr/chaos/sim/random"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// streamQueue limits the messages in flight in one direction of a stream. Beyond it, the sender
// blocks, as under flow control.
const streamQueue = 256

type end struct {
	ctx    context.Context
	cancel context.CancelFunc
	mu     sync.Mutex
	err    error
}

func newEnd(parent context.Context) *end {
	e := &end{}
	e.ctx, e.cancel = context.WithCancel(parent)
	return e
}

// fail closes the endpoint with err. Only the first error is kept.
func (e *end) fail(err error) {
	e.mu.Lock()
	if e.err == nil {
		e.err = err
	}
	e.mu.Unlock()
	e.cancel()
}

func (e *end) reason() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.err != nil {
		return e.err
	}
	return e.ctx.Err()
}

type item[P any] struct {
	m      *Message
	body   P
	plan   plan
	last   bool
	err    error
	sentAt time.Time
}

// pipe is one direction of a stream. It is ordered and lossless until it breaks.
type pipe[T any, P pointer[T]] struct {
	net        *Network
	from, to   string
	addr       string
	method     string
	sender     *end
	receiver   *end
	queue      chan *item[P]
	out        chan *item[P]
	timeout    time.Duration
	breakAfter time.Duration
	// late, if set, takes a message that arrives after the stream has ended, or for a second time.
	late func(P)
}

func newPipe[T any, P pointer[T]](n *Network, from, to, method string, sender, receiver *end) *pipe[T, P] {
	return &pipe[T, P]{
		net: n, from: from, to: to, method: method, sender: sender, receiver: receiver,
		queue: make(chan *item[P], streamQueue), out: make(chan *item[P], streamQueue),
	}
}

func (l *pipe[T, P]) send(body P) error { return l.answer(nil, body) }

// answer sends a message that hooks see as the reply to a request, unless that is nil.
func (l *pipe[T, P]) answer(request *Message, body P) error {
	m := &Message{From: l.from, To: l.to, Method: l.method, Reply: request != nil, Request: request, Body: clone[T, P](body)}
	return l.put(item[P]{m: m, body: m.Body.(P), plan: l.net.plan(m)})
}

// finish closes the pipe. The receiver gets err, or io.EOF if err is nil.
func (l *pipe[T, P]) finish(err error) { _ = l.put(item[P]{last: true, err: err}) }

func (l *pipe[T, P]) put(it item[P]) error {
	if l.sender.ctx.Err() != nil {
		return l.sender.reason() // a handler must not send after its process has died
	}
	it.sentAt = time.Now()
	select {
	case l.queue <- &it:
		return nil
	case <-l.sender.ctx.Done():
		return l.sender.reason()
	}
}

func (l *pipe[T, P]) recv() (P, error) {
	// Deliver the messages that arrived before the stream broke, before returning its error.
	select {
	case it := <-l.out:
		return l.take(it)
	default:
	}
	select {
	case it := <-l.out:
		return l.take(it)
	case <-l.receiver.ctx.Done():
		return nil, l.receiver.reason()
	}
}

func (l *pipe[T, P]) take(it *item[P]) (P, error) {
	if !l.net.awaitResume(l.to) {
		return nil, ErrReset
	}
	if it.last {
		if it.err == nil {
			it.err = io.EOF
		}
		l.receiver.fail(it.err)
		return nil, it.err
	}
	return it.body, nil
}

// pump delivers messages until the stream ends. A partition that outlasts the timeout breaks the
// stream. The sender notices first, and the receiver later.
func (l *pipe[T, P]) pump() {
	n := l.net
	for {
		var it *item[P]
		select {
		case it = <-l.queue:
		case <-l.receiver.ctx.Done():
			return
		case <-n.down:
			return
		}
		if it.plan.lost && l.method == commitMethod {
			n.events.Add("lost        %s", describe{it.m})
			return // Nothing overtakes it, so the stream is silent until the AllocSvr gives it up.
		}
		l.repeat(it)
		if it.plan.verdict.Drop {
			continue
		}
		if it.plan.verdict.Hold != nil && !n.await(it.plan.verdict.Hold) {
			return
		}
		if !n.awaitResume(l.from) || !n.sleep(time.Until(it.sentAt.Add(it.plan.delay))) {
			return
		}
		if !l.cross() {
			l.sender.fail(ErrTimeout)
			if n.sleep(l.breakAfter) {
				l.receiver.fail(ErrReset)
			}
			return
		}
		if !n.awaitResume(l.to) {
			return
		}
		if it.m != nil {
			n.events.Add("stream      %s", describe{it.m})
		}
		if l.late != nil && it.m != nil && l.receiver.ctx.Err() != nil {
			l.late(it.body)
			return
		}
		select {
		case l.out <- it:
		case <-l.receiver.ctx.Done():
			return
		case <-n.down:
			return
		}
	}
}

// repeat delivers the copy of a message, if its plan has one.
func (l *pipe[T, P]) repeat(it *item[P]) {
	n, again := l.net, it.plan.verdict.Again
	if l.late == nil || again == nil && it.plan.again == 0 {
		return
	}
	m := *it.m
	m.Addr, m.Copy = l.addr, true
	body := clone[T, P](it.body)
	n.spawn(func() {
		if n.carry(&m, plan{delay: it.plan.delay + it.plan.again, waitsOut: true, verdict: Verdict{Hold: again}}) {
			l.late(body)
		}
	})
}

// cross blocks while the network between the stream's two ends is partitioned. It returns false if
// the stream times out or ends first.
func (l *pipe[T, P]) cross() bool {
	n := l.net
	timer := time.NewTimer(l.timeout)
	defer timer.Stop()
	for {
		cut := n.cutBetween(l.from, l.to, l.addr)
		if cut == nil {
			return true
		}
		select {
		case <-cut:
		case <-timer.C:
			return false
		case <-l.receiver.ctx.Done():
			return false
		case <-n.down:
			return false
		}
	}
}

type stream[U, D any, UP pointer[U], DP pointer[D]] struct {
	up   *pipe[U, UP]
	down *pipe[D, DP]
}

// open connects to the process at addr and runs its handler with the server side of a new stream.
// The stream ends with the caller's context, and breaks if either process dies.
func open[U, D any, UP pointer[U], DP pointer[D]](
	c Conn, ctx context.Context, method string, handler func(*Process) func(*serverSide[U, D, UP, DP]) error,
) (*clientSide[U, D, UP, DP], error) {
	n, from, addr := c.net, c.From, c.addr
	dialing := &Message{From: from.Host, To: hostOf(addr), Addr: addr, Method: method + " open"}
	p := n.plan(dialing)
	if p.lost || from.ctx.Err() != nil {
		n.sleep(p.delay)
		return nil, ErrRefused
	}
	arrived := make(chan bool, 1)
	n.spawn(func() { arrived <- n.carry(dialing, plan{delay: p.delay}) })
	timer := time.NewTimer(callTimeout)
	defer timer.Stop()
	select {
	case ok := <-arrived:
		if !ok {
			return nil, ErrRefused
		}
	case <-timer.C:
		return nil, ErrTimeout
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-from.ctx.Done():
		return nil, ErrReset
	}
	srv := n.enter(addr)
	if srv == nil {
		return nil, ErrRefused
	}
	h := handler(srv)
	if h == nil {
		srv.Handlers.Done()
		return nil, ErrRefused
	}

	r := random.New(n.seed, random.Hash(from.Host+addr+method), uint64(time.Since(n.events.Start)))
	caller, server := newEnd(ctx), newEnd(srv.ctx)
	s := &stream[U, D, UP, DP]{
		up:   newPipe[U, UP](n, from.Host, srv.Host, method, caller, server),
		down: newPipe[D, DP](n, srv.Host, from.Host, method, server, caller),
	}
	s.up.addr = addr
	s.up.timeout, s.down.timeout = r.Between(200*time.Millisecond, 4*time.Second), r.Between(200*time.Millisecond, 4*time.Second)
	s.up.breakAfter, s.down.breakAfter = r.Between(0, 3*time.Second), r.Between(0, 3*time.Second)

	n.mu.Lock()
	n.serverPipes[[2]string{from.Host, method}] = s.down
	n.mu.Unlock()

	// When one side closes, the other notices after a short delay. If the machine was lost, the
	// other side notices only after a timeout.
	watch := func(self, peer *end, proc *Process) {
		select {
		case <-self.ctx.Done():
		case <-proc.ctx.Done():
			self.fail(ErrReset)
		case <-n.down:
			self.fail(ErrReset)
		}
		wait := p.delay
		n.mu.Lock()
		if proc.silent {
			wait = s.up.timeout
		}
		n.mu.Unlock()
		n.sleep(wait)
		peer.fail(ErrReset)
	}
	if !n.spawn(s.up.pump) || !n.spawn(s.down.pump) ||
		!n.spawn(func() { watch(caller, server, from) }) || !n.spawn(func() { watch(server, caller, srv) }) {
		caller.fail(ErrReset)
		server.fail(ErrReset)
		srv.Handlers.Done()
		return nil, ErrReset
	}
	started := n.spawn(func() {
		defer srv.Handlers.Done()
		err := h(&serverSide[U, D, UP, DP]{s: s})
		s.down.finish(err)
		// Let the last messages arrive before closing the connection.
		go func() {
			n.sleep(100 * time.Millisecond)
			server.fail(ErrReset)
		}()
	})
	if !started {
		srv.Handlers.Done()
	}
	return &clientSide[U, D, UP, DP]{s: s}, nil
}

// Tell sends a message on an AllocSvr's session as if it came from the leader. It returns false if
// the AllocSvr has no session.
func (n *Network) Tell(node string, d *seqpb.SessionDown) bool {
	n.mu.Lock()
	down, ok := n.serverPipes[[2]string{node, "Session"}].(*pipe[seqpb.SessionDown, *seqpb.SessionDown])
	n.mu.Unlock()
	return ok && down.send(d) == nil
}

type clientSide[U, D any, UP pointer[U], DP pointer[D]] struct {
	streaming.Stream
	s *stream[U, D, UP, DP]
}

func (c *clientSide[U, D, UP, DP]) Context() context.Context { return c.s.up.sender.ctx }
func (c *clientSide[U, D, UP, DP]) Send(m UP) error          { return c.s.up.send(m) }
func (c *clientSide[U, D, UP, DP]) Recv() (DP, error)        { return c.s.down.recv() }
func (c *clientSide[U, D, UP, DP]) CloseSend() error         { c.s.up.finish(nil); return nil }
func (c *clientSide[U, D, UP, DP]) Close() error             { return c.CloseSend() }

type serverSide[U, D any, UP pointer[U], DP pointer[D]] struct {
	streaming.Stream
	s *stream[U, D, UP, DP]
}

func (v *serverSide[U, D, UP, DP]) Context() context.Context { return v.s.down.sender.ctx }
func (v *serverSide[U, D, UP, DP]) Send(m DP) error          { return v.s.down.send(m) }
func (v *serverSide[U, D, UP, DP]) Recv() (UP, error)        { return v.s.up.recv() }
func (v *serverSide[U, D, UP, DP]) Close() error             { return nil }
