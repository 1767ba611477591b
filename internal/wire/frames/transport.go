package frames

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Wiring is what the simulator, the fake cluster and the nodes change in an SDK client. It reaches client.Dial in the
// context, because applications could use an option.
type Wiring struct {
	// Transport, if not nil, replaces the network.
	Transport Transport
	// Rand, if not nil, makes the order of servers and the jitter of back-offs repeatable.
	Rand rand.Source
	// InNode marks the client that a node dials for itself.
	InNode bool
}

type wiringKey struct{}

// WithWiring returns a context with which client.Dial applies w.
func WithWiring(ctx context.Context, w Wiring) context.Context {
	return context.WithValue(ctx, wiringKey{}, w)
}

// WiringOf returns what was given to WithWiring, or the zero value.
func WiringOf(ctx context.Context) Wiring {
	w, _ := ctx.Value(wiringKey{}).(Wiring)
	return w
}

// Transport connects the SDK to AllocSvrs. The default one dials a Client.
type Transport interface {
	// Dial returns a connection without waiting for it to be established. A node must reject
	// its calls, except route requests, unless it belongs to the cluster with the ID that cluster returns.
	Dial(addr string, cluster func() string) (Conn, error)
}

// Conn is a connection to one node. It must be safe for concurrent use, and must connect and
// reconnect automatically.
//
// A call's error determines whether the client may retry it:
//   - If the error has a method SeqCode() seqpb.Code (status.NotSent, status.Failure), the call was not
//     executed, unless the code is CODE_UNKNOWN_RESULT.
//   - Otherwise the call may have been executed. When in doubt, return an error without a code.
type Conn interface {
	// StartAlloc and StartCurrent send a request without blocking. The Conn must call the callback
	// with the final outcome exactly once, from another goroutine. It may do so before the method
	// returns. The callback never blocks or closes the connection. The client does not wait for a
	// reply after the deadline.
	//
	// If req.Incremental is set, the Conn may first call the callback with partial replies, which
	// have their More field set.
	StartAlloc(deadline time.Time, req *seqpb.AllocRequest, told func(*seqpb.AllocReply, error)) Started
	StartCurrent(deadline time.Time, req *seqpb.CurrentRequest, told func(*seqpb.CurrentReply, error)) Started
	Advance(context.Context, *seqpb.AdvanceRequest) (*seqpb.AdvanceReply, error)
	Gaps(context.Context, *seqpb.GapsRequest) (*seqpb.GapsReply, error)
	GetRoutes(context.Context, *seqpb.RoutesRequest) (*seqpb.RouteTable, error)
	WatchRoutes(context.Context, *seqpb.RoutesRequest) (RouteStream, error)
	WatchKeys(context.Context, *seqpb.WatchKeysRequest) (KeyStream, error)
	// Close is called once no call is in flight.
	Close() error
}

// Started is a handle for canceling a request in flight.
type Started interface {
	// Cancel ends the call as its deadline would. The callback receives the outcome soon
	// afterwards.
	Cancel()
}

// RouteStream is a subscription to route changes. It ends when its context ends, when Close is
// called, or when the server ends it.
type RouteStream interface {
	Recv() (*seqpb.RouteTable, error)
	Close() error
}

// KeyStream is a subscription to changes of key counters. It ends under the same conditions as a
// RouteStream.
type KeyStream interface {
	Recv() (*seqpb.KeyValues, error)
	// Send sends an edit.
	Send(*seqpb.WatchKeysRequest) error
	Close() error
}

// AsConn returns the client as a Conn.
func (c *Client) AsConn() Conn { return clientConn{c} }

type clientConn struct{ *Client }

func (c clientConn) StartAlloc(deadline time.Time, req *seqpb.AllocRequest, told func(*seqpb.AllocReply, error)) Started {
	return c.Client.StartAlloc(deadline, req, told)
}

func (c clientConn) StartCurrent(deadline time.Time, req *seqpb.CurrentRequest, told func(*seqpb.CurrentReply, error)) Started {
	return c.Client.StartCurrent(deadline, req, told)
}

func (c clientConn) WatchRoutes(ctx context.Context, req *seqpb.RoutesRequest) (RouteStream, error) {
	return c.Client.WatchRoutes(ctx, req), nil
}

func (c clientConn) WatchKeys(ctx context.Context, req *seqpb.WatchKeysRequest) (KeyStream, error) {
	return c.Client.WatchKeys(ctx, req), nil
}
