package rpc

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cloudwego/kitex/pkg/remote"
	"github.com/cloudwego/kitex/pkg/remote/trans/nphttp2"
	"github.com/cloudwego/kitex/pkg/remote/trans/nphttp2/grpc"
	"github.com/cloudwego/kitex/pkg/utils"
	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/certs"
	"github.com/seqsvr/seqsvr/internal/commitstream"
	"github.com/seqsvr/seqsvr/internal/crowd"
	"github.com/seqsvr/seqsvr/internal/frames"
	"github.com/seqsvr/seqsvr/internal/relay"
)

// transport accepts Go connections, tells gRPC and lean frames apart by their first
// bytes and runs Kitex's handler or ours, one goroutine a connection. It is Kitex's TransServer, the factory of it, and the
// handler in one.
type transport struct {
	crowd            *crowd.Crowd
	handshakeTimeout time.Duration
	log              *zap.Logger

	grpc remote.ServerTransHandler
	// admin is where administration is; empty: here.
	admin string
	relay OpenRelay
	// frames is nil if nothing is served on lean frames.
	frames *frames.Service
	// commits serves a commit stream; it is nil unless this is a store.
	commits func(ctx context.Context, c *guestConn, slow *time.Timer, activate func())
	// booted is closed when the accept loop has begun.
	booted chan struct{}
	// stopped is closed when a stop begins, finished when it is over.
	stopped, finished chan struct{}

	mu       sync.Mutex
	stopping bool
	stopCtx  context.Context // of the stop
	ln       net.Listener
	// conns has each open connection, and its end of lean frames; nil for gRPC.
	conns map[net.Conn]*frames.ServerConn
	// activating counts connections that have not said yet what they speak.
	serving    sync.WaitGroup
	activating sync.WaitGroup
	count      atomic.Int64
	// framesConns and grpcConns count the connections whose protocol is known.
	framesConns, grpcConns atomic.Int64
	// drains are the ends of connections of lean frames. One begins in stop, or
	// while its connection is serving.
	drains sync.WaitGroup
}

func newTransport(maxConns int, handshakeTimeout time.Duration, log *zap.Logger) *transport {
	return &transport{
		crowd: crowd.New(crowd.Limits{All: maxConns, Strangers: max(1, maxConns/strangersShare)}, log), handshakeTimeout: handshakeTimeout, log: log,
		booted: make(chan struct{}), stopped: make(chan struct{}), finished: make(chan struct{}), conns: map[net.Conn]*frames.ServerConn{},
	}
}

// NewTransHandler builds Kitex's handler of gRPC.
func (t *transport) NewTransHandler(opt *remote.ServerOption) (h remote.ServerTransHandler, err error) {
	t.grpc, err = nphttp2.NewSvrTransHandlerFactory().NewTransHandler(opt)
	return t.grpc, err
}

// NewTransServer is called once, after NewTransHandler.
func (t *transport) NewTransServer(*remote.ServerOption, remote.ServerTransHandler) remote.TransServer {
	return t
}

func (t *transport) CreateListener(a net.Addr) (net.Listener, error) {
	return net.Listen(a.Network(), a.String())
}

func (t *transport) ConnCount() utils.AtomicInt { return utils.AtomicInt(t.count.Load()) }

// BootstrapServer accepts until the listener is closed. It returns only when
// the stop is over: Kitex would end everything at once if it returned before.
func (t *transport) BootstrapServer(ln net.Listener) error {
	t.accept(ln)
	<-t.finished
	return nil
}

func (t *transport) accept(ln net.Listener) {
	t.mu.Lock()
	t.ln = ln
	t.mu.Unlock()
	close(t.booted)
	for {
		c, err := ln.Accept()
		if err != nil {
			t.mu.Lock()
			stopping := t.stopping
			t.mu.Unlock()
			if stopping || errors.Is(err, net.ErrClosed) {
				return
			}
			// Out of file descriptors or the like: it passes, or is seen in the log until it does.
			t.log.Warn("cannot accept an rpc connection", zap.Error(err))
			select {
			case <-time.After(acceptBackoff):
			case <-t.stopped:
				return
			}
			continue
		}
		gc := t.newGuest(c)
		if !t.admit(gc) {
			gc.guest.Leave()
			gc.Close()
			continue
		}
		go t.serve(gc)
		// One at a time: heartbeats do not wait behind hundreds that came together.
		runtime.Gosched()
	}
}

const acceptBackoff = 50 * time.Millisecond

func (t *transport) admit(c net.Conn) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.stopping {
		return false
	}
	t.conns[c] = nil
	t.serving.Add(1)
	t.activating.Add(1)
	t.count.Add(1)
	return true
}

func (t *transport) serve(c *guestConn) {
	activated := false
	activate := func() {
		if !activated {
			activated = true
			t.activating.Done()
		}
	}
	defer func() {
		activate()
		c.Close()
		c.guest.Leave()
		t.mu.Lock()
		delete(t.conns, c)
		t.mu.Unlock()
		t.count.Add(-1)
		t.serving.Done()
	}()
	// A timer and not a deadline, as Kitex's handler sets deadlines of its own.
	slow := time.AfterFunc(t.handshakeTimeout, func() { c.Close() })
	defer slow.Stop()
	head, relayed, ok := t.readPreface(c)
	if !ok {
		return
	}
	caller := certs.Caller(c)
	if caller.Node != "" {
		c.guest.Keep()
	} else if !t.awaitTurn(c) {
		return
	}
	ctx := access.With(c.life, caller)
	if relayed {
		ctx = context.WithValue(ctx, relayedKey{}, true)
	}
	if string(head) == relay.Preface && t.relay != nil {
		t.serveRelay(c, caller, slow, activate)
		return
	}
	if string(head) == frames.Preface && t.frames != nil {
		t.serveFrames(ctx, c, slow, activate)
		return
	}
	if string(head) == commitstream.Preface && t.commits != nil {
		t.commits(ctx, c, slow, activate)
		return
	}
	if bytes.HasPrefix(grpc.ClientPreface, head) {
		c.speaksHTTP2()
		t.serveGRPC(withCalls(ctx, c.guest), &prefixedConn{Conn: c, head: head}, slow, activate)
	}
}

// readPreface returns the first bytes of the protocol, after what may precede them.
func (t *transport) readPreface(c net.Conn) (head []byte, relayed, ok bool) {
	head = make([]byte, 8)
	read := func() bool {
		_, err := io.ReadFull(c, head)
		return err == nil
	}
	ok = read()
	if ok && string(head) == relay.ClientMark {
		relayed, ok = true, read()
	}
	if ok && string(head) == whereIsAdmin {
		ok = tellAdmin(c, t.admin) && read()
	}
	return head, relayed, ok
}

func (t *transport) serveGRPC(ctx context.Context, c net.Conn, slow *time.Timer, activate func()) {
	t.grpcConns.Add(1)
	defer t.grpcConns.Add(-1)
	ctx, err := t.grpc.OnActive(ctx, c)
	if err != nil {
		return
	}
	slow.Stop()
	activate()
	defer t.grpc.OnInactive(ctx, c)
	// Kitex's reader may be waiting for its writer, which has ended with the connection.
	defer context.AfterFunc(ctx, func() { t.grpc.OnInactive(ctx, c) })()
	_ = t.grpc.OnRead(ctx, c) // until the connection ends
}

func (t *transport) serveFrames(ctx context.Context, c *guestConn, slow *time.Timer, activate func()) {
	t.framesConns.Add(1)
	defer t.framesConns.Add(-1)
	t.frames.Guard.Await(ctx)
	fc := t.frames.Conn(ctx, c)
	c.speaksFrames(fc)
	t.mu.Lock()
	t.conns[c] = fc
	if t.stopping {
		t.drainLocked(fc)
	}
	t.mu.Unlock()
	slow.Stop()
	activate()
	fc.Serve()
}

func (t *transport) drainLocked(fc *frames.ServerConn) {
	t.drains.Go(func() { fc.Drain(t.stopCtx) })
}

// Shutdown is Kitex's way to stop, reached after stop has done the work.
func (t *transport) Shutdown() error { return nil }

// stop is called once. It ends the server: no new connections, GOAWAY to the open ones, a wait
// for their calls. When ctx ends first, the connections are closed; false then.
func (t *transport) stop(ctx context.Context) bool {
	t.mu.Lock()
	t.stopping, t.stopCtx = true, ctx
	close(t.stopped)
	if t.ln != nil {
		t.ln.Close()
	}
	for _, fc := range t.conns {
		if fc != nil {
			t.drainLocked(fc)
		}
	}
	t.mu.Unlock()
	// A connection in its handshake has a client with a call in hand.
	if waitFor(ctx, &t.activating) {
		// Polls till no handler runs, or until ctx's deadline; then closes all.
		if g, ok := t.grpc.(remote.GracefulShutdown); ok {
			_ = g.GracefulShutdown(ctx)
		}
	}
	clean := waitFor(ctx, &t.serving)
	if deadline, ok := ctx.Deadline(); ok && !time.Now().Before(deadline) {
		clean = false // Kitex has closed the connections itself
	}
	if !clean {
		t.mu.Lock()
		for c, fc := range t.conns {
			c.Close()
			if fc != nil {
				fc.Kill()
			}
		}
		t.mu.Unlock()
		t.serving.Wait()
	}
	t.drains.Wait()
	close(t.finished)
	return clean
}

func waitFor(ctx context.Context, wg *sync.WaitGroup) bool {
	done := make(chan struct{})
	go func() { wg.Wait(); close(done) }()
	select {
	case <-done:
		return true
	case <-ctx.Done():
		return false
	}
}

// prefixedConn gives back the bytes that were read to tell the protocol.
type prefixedConn struct {
	net.Conn
	head []byte
}

func (c *prefixedConn) Read(b []byte) (int, error) {
	if len(c.head) > 0 {
		n := copy(b, c.head)
		c.head = c.head[n:]
		return n, nil
	}
	return c.Conn.Read(b)
}
