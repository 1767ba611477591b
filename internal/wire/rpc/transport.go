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
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/wire/commitstream"
	"github.com/seqsvr/seqsvr/internal/wire/connlimit"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/internal/wire/relay"
	"github.com/seqsvr/seqsvr/internal/wire/tcp"
)

// transport accepts connections, detects each one's protocol from its first bytes, and runs the
// matching handler in one goroutine per connection. It implements Kitex's TransServer,
// TransServerFactory and ServerTransHandlerFactory.
type transport struct {
	crowd            *connlimit.Crowd
	handshakeTimeout time.Duration
	log              *zap.Logger

	grpc   remote.ServerTransHandler
	admin  string
	relay  OpenRelay
	frames *frames.Service
	// commits handles an AllocSvr's stream of write batches. It is nil except on stores.
	commits func(ctx context.Context, c *guestConn, slow *time.Timer, activate func())
	// booted is closed when the accept loop has begun.
	booted chan struct{}
	// The stopped channel is closed when shutdown begins, and the finished channel when it is
	// complete.
	stopped, finished chan struct{}

	mu      sync.Mutex
	stopCtx context.Context
	ln      net.Listener
	// conns maps each open connection to its frames.ServerConn, which is nil for other protocols.
	conns map[net.Conn]*frames.ServerConn
	// serving tracks all open connections. activating tracks the connections still in a handshake.
	serving                sync.WaitGroup
	activating             sync.WaitGroup
	framesConns, grpcConns atomic.Int64
	drains                 sync.WaitGroup
}

func newTransport(maxConns int, handshakeTimeout time.Duration, log *zap.Logger) *transport {
	return &transport{
		crowd: connlimit.New(connlimit.Limits{All: maxConns, Strangers: max(1, maxConns/strangersShare)}, log), handshakeTimeout: handshakeTimeout, log: log,
		booted: make(chan struct{}), stopped: make(chan struct{}), finished: make(chan struct{}), conns: map[net.Conn]*frames.ServerConn{},
	}
}

// NewTransHandler creates Kitex's gRPC handler.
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

func (t *transport) ConnCount() utils.AtomicInt { return utils.AtomicInt(t.crowd.Len()) }

// BootstrapServer accepts connections until the listener is closed. It returns only after stop has
// finished, because Kitex shuts everything down as soon as it returns.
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
			if notify.Closed(t.stopped) || errors.Is(err, net.ErrClosed) {
				return
			}
			// Errors such as running out of file descriptors are usually temporary, so log and
			// retry.
			t.log.Warn("cannot accept an rpc connection", zap.Error(err))
			if !notify.PauseUnless(t.stopped, acceptBackoff) {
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
		// Yield after each accept, so that a burst of connections does not delay heartbeats.
		runtime.Gosched()
	}
}

const acceptBackoff = 50 * time.Millisecond

func (t *transport) admit(c net.Conn) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if notify.Closed(t.stopped) {
		return false
	}
	t.conns[c] = nil
	t.serving.Add(1)
	t.activating.Add(1)
	return true
}

func (t *transport) serve(c *guestConn) {
	activate := sync.OnceFunc(t.activating.Done)
	defer func() {
		activate()
		c.Close()
		c.guest.Leave()
		t.mu.Lock()
		delete(t.conns, c)
		t.mu.Unlock()
		t.serving.Done()
	}()
	// Use a timer instead of a deadline, because Kitex's handler sets its own deadlines.
	slow := time.AfterFunc(t.handshakeTimeout, func() { c.Close() })
	defer slow.Stop()
	head, relayed, ok := t.readPreface(c)
	if !ok {
		activate()
		t.awaitClose(c)
		return
	}
	caller := certs.Caller(c)
	if caller.Node != "" {
		c.guest.Keep()
		tcp.PaceReads(c, nil) // The calls that a node forwards have already waited there.
	} else if !t.delaySuspect(c) {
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
		c.trackHTTP2()
		t.serveGRPC(withCalls(ctx, c.guest), &prefixedConn{Conn: c, in: io.MultiReader(bytes.NewReader(head), c)}, slow, activate)
	}
}

// awaitClose reads until the client closes a connection on which the node has nothing more to say. A TLS client ends
// with a last record. If that record meets a closed socket, the kernel resets the connection, and kubectl port-forward
// exits. The handshake's timer bounds the wait, and a stop of the node ends it.
func (t *transport) awaitClose(c *guestConn) {
	go func() {
		select {
		case <-t.stopped:
			c.Close()
		case <-c.life.Done():
		}
	}()
	const lastRecordsMax = 4 << 10
	_, _ = io.CopyN(io.Discard, c, lastRecordsMax)
}

// readPreface returns the 8 bytes that identify a connection's protocol. It first handles two
// optional prefixes: the marker of a tunneled connection, and a request for the admin address.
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
		ok = replyAdminAddr(c, t.admin) && read()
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
	// Tell Kitex when the connection ends, or its reading goroutine could block forever.
	defer context.AfterFunc(ctx, func() { t.grpc.OnInactive(ctx, c) })()
	_ = t.grpc.OnRead(ctx, c)
}

func (t *transport) serveFrames(ctx context.Context, c *guestConn, slow *time.Timer, activate func()) {
	t.framesConns.Add(1)
	defer t.framesConns.Add(-1)
	t.frames.Guard.Await(ctx)
	fc := t.frames.Conn(ctx, c)
	c.trackFrames(fc)
	t.mu.Lock()
	t.conns[c] = fc
	if notify.Closed(t.stopped) {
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

// Shutdown does nothing, because Kitex calls it only after stop has finished.
func (t *transport) Shutdown() error { return nil }

// stop closes the listener, tells clients to disconnect, and waits for their calls. If ctx ends
// first, it closes the connections and returns false. It must be called only once.
func (t *transport) stop(ctx context.Context) bool {
	t.mu.Lock()
	t.stopCtx = ctx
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
	// Wait for connections that are still in their handshake, because each is about to send a call.
	if waitFor(ctx, &t.activating) {
		// GracefulShutdown polls until no handler is running. It closes the gRPC connections only if ctx's
		// deadline passes first, so a silent client stays connected until ctx ends.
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

// prefixedConn replays the bytes that were read to detect the protocol.
type prefixedConn struct {
	net.Conn
	in io.Reader
}

func (c *prefixedConn) Read(b []byte) (int, error) { return c.in.Read(b) }
