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

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/wire/connlimit"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
)

// A connection's goroutine yields the CPU after reading at least yieldBytes. Otherwise, processing
// that many requests could delay heartbeats by up to 10 ms.
const yieldBytes = 2 << 10

// At most 1/strangersShare of the connection limit is available to connections that have not made
// an authorized call yet.
const strangersShare = 16

// guestConn is an accepted connection that counts toward the connection limit.
type guestConn struct {
	net.Conn
	guest *connlimit.Guest
	// c.watch inspects the incoming bytes once the protocol is known. An error from it closes the
	// connection.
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

// trackFrames marks the connection as active whenever a logged-in client sends bytes.
func (c *guestConn) trackFrames(fc *frames.ServerConn) {
	c.watch = func([]byte) error {
		if fc.LetIn() {
			c.guest.ActiveFor(fc.User())
		}
		return nil
	}
}

// trackHTTP2 enables flood detection. After the first authorized call, it also resets the
// connection's idle time on each request and message.
func (c *guestConn) trackHTTP2() {
	s := &http2Scan{skip: prefaceRest, unended: map[uint32]struct{}{}, active: c.guest.Heard, resets: resetsAllowed.begin(), idle: idleAllowed.begin()}
	c.watch = s.scan
}

// connCalls counts one connection's calls in flight. Route streams, health and reflection calls,
// and all other calls each have their own counter.
type connCalls struct {
	all, routes, open atomic.Int32
	// refused is the number of consecutive rejected calls.
	refused atomic.Int32
	guest   *connlimit.Guest
}

// openCallsMax limits a connection's concurrent health and reflection calls. A health checker needs
// only one.
const openCallsMax = 4

// refusedCallsMax is the number of consecutive rejected calls after which a connection is cut off.
// Rejecting a call costs about as much as answering it.
const refusedCallsMax = 1000

// suspectPause is the delay for new connections from a host that recently flooded the server.
var suspectPause = time.Second

type callsKey struct{}

func withCalls(ctx context.Context, g *connlimit.Guest) context.Context {
	return context.WithValue(ctx, callsKey{}, &connCalls{guest: g})
}

// markAuthorized marks an authorized call's connection as active, so that it is evicted later than
// idle ones.
func markAuthorized(ctx context.Context) {
	if c, _ := ctx.Value(callsKey{}).(*connCalls); c != nil {
		c.guest.ActiveFor(access.LoginOf(ctx).User())
		c.refused.Store(0)
	}
}

func markRejected(ctx context.Context) {
	if c, _ := ctx.Value(callsKey{}).(*connCalls); c != nil && c.refused.Add(1) == refusedCallsMax {
		c.guest.CutOff(&FloodError{"rejected calls"})
	}
}

// delaySuspect delays a connection from a host that recently flooded the server. It returns false
// if the connection ends meanwhile.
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

// beginCallOf registers a call on its connection. It enforces the limit on concurrent calls, which
// Kitex only advertises. It also rejects a call that is already canceled, to avoid wasted work.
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
