package rpc

import (
	"context"
	"errors"
	"net"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/cloudwego/kitex/pkg/remote/trans/nphttp2/codes"
	"github.com/cloudwego/kitex/pkg/remote/trans/nphttp2/status"

	"github.com/seqsvr/seqsvr/internal/connlimit"
	"github.com/seqsvr/seqsvr/internal/frames"
)

// yieldBytes is the read size at which a connection's goroutine yields the processor, because such
// a read holds many requests. The runtime preempts a busy goroutine only every 10 ms, which would
// delay heartbeats.
const yieldBytes = 2 << 10

// strangersShare limits never-active connections to 1/strangersShare of the connection limit.
const strangersShare = 16

// guestConn is an accepted connection that is registered with the connection limiter. It lets the
// transport inspect incoming bytes before the protocol handler does.
type guestConn struct {
	net.Conn
	guest *connlimit.Guest
	// watch is called with each read, once the protocol is known. If it returns an error, the
	// connection is cut off.
	watch func(b []byte) error
	life  context.Context
	end   context.CancelFunc
}

func (t *transport) newGuest(c net.Conn) *guestConn {
	gc := &guestConn{Conn: c}
	gc.life, gc.end = context.WithCancel(context.Background())
	gc.guest = t.crowd.Enter(gc)
	return gc
}

func (c *guestConn) Close() error {
	c.end()
	return c.Conn.Close()
}

func (c *guestConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 && c.watch != nil {
		if werr := c.watch(b[:n]); werr != nil {
			c.guest.CutOff(werr)
			return 0, werr
		}
		if n >= yieldBytes {
			// The handler now has a lot of work, so let waiting heartbeats run first.
			runtime.Gosched()
		}
	}
	return n, err
}

// CloseWrite half-closes the connection.
func (c *guestConn) CloseWrite() error {
	if w, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return w.CloseWrite()
	}
	return errors.ErrUnsupported
}

// NetConn returns the underlying connection.
func (c *guestConn) NetConn() net.Conn { return c.Conn }

// trackFrames counts incoming bytes as activity while the client has an authorized login.
func (c *guestConn) trackFrames(fc *frames.ServerConn) {
	c.watch = func([]byte) error {
		if fc.LetIn() {
			c.guest.Active()
		}
		return nil
	}
}

// trackHTTP2 enables flood detection. Once a call has been authorized, each request and message
// counts as activity.
func (c *guestConn) trackHTTP2() {
	s := &http2Scan{skip: prefaceRest, unended: map[uint32]struct{}{}, active: c.guest.Heard, resets: resetsAllowed.begin(), idle: idleAllowed.begin()}
	c.watch = s.scan
}

// connCalls counts one connection's calls in flight, in three groups: route streams (routes),
// health and reflection calls (open), and everything else (all).
type connCalls struct {
	all, routes, open atomic.Int32
	// refused counts the calls rejected since the last authorized one.
	refused atomic.Int32
	guest   *connlimit.Guest
}

// openCallsMax limits a connection's concurrent health and reflection calls. A health checker needs
// only one.
const openCallsMax = 4

// refusedCallsMax is the number of consecutive rejected calls after which a connection is cut off.
// Rejecting a call costs about as much as answering it.
const refusedCallsMax = 1000

// suspectPause delays a new connection from a host that was recently cut off, so that a flood
// cannot resume at once.
var suspectPause = time.Second

type callsKey struct{}

func withCalls(ctx context.Context, g *connlimit.Guest) context.Context {
	return context.WithValue(ctx, callsKey{}, &connCalls{guest: g})
}

// markAuthorized records that a call was authorized, so that its connection counts as active for
// eviction.
func markAuthorized(ctx context.Context) {
	if c, _ := ctx.Value(callsKey{}).(*connCalls); c != nil {
		c.guest.Active()
		c.refused.Store(0)
	}
}

// markRejected records a rejected call, and cuts the connection off after refusedCallsMax in a row.
func markRejected(ctx context.Context) {
	if c, _ := ctx.Value(callsKey{}).(*connCalls); c != nil && c.refused.Add(1) == refusedCallsMax {
		c.guest.CutOff(&FloodError{"rejected calls"})
	}
}

// delaySuspect delays a connection from a suspect host. It returns false if the connection ends
// meanwhile.
func (t *transport) delaySuspect(c *guestConn) bool {
	if !c.guest.Suspect() {
		return true
	}
	select {
	case <-time.After(suspectPause):
		return true
	case <-t.stopped:
		return true
	case <-c.life.Done():
		return false
	}
}

// beginCallOf registers a call on its connection, and fails if the connection has too many in
// flight. Kitex advertises that limit to clients, but does not enforce it.
//
// A call that has already been canceled is not started, because it would cost as much as any other.
func beginCallOf(ctx context.Context, method string) (end func(), err error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	c, _ := ctx.Value(callsKey{}).(*connCalls)
	if c == nil {
		return func() {}, nil
	}
	n, most := &c.all, int32(maxStreamsPerConn)
	switch method {
	case "WatchRoutes":
		n, most = &c.routes, frames.RouteWatchesMax
	case "Check", "Watch", "ServerReflectionInfo":
		n, most = &c.open, openCallsMax
	}
	if n.Add(1) > most {
		n.Add(-1)
		return nil, status.Errorf(codes.ResourceExhausted, "more than %d calls of %s at once on one connection", most, method)
	}
	return func() { n.Add(-1) }, nil
}
