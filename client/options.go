package client

import (
	"context"
	"crypto/tls"
	"log/slog"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/certs"
	"github.com/seqsvr/seqsvr/internal/frames"
	"github.com/seqsvr/seqsvr/internal/relay"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Defaults of the options.
const (
	DefaultBudget   = 5 * time.Second
	DefaultMaxBatch = 1000
	DefaultInFlight = 2
	DefaultQueue    = 1 << 16
)

type options struct {
	relay     RelayMode
	transport Transport // nil: frames
	frames    framesTransport
	cluster   string
	clusterID func() string
	budget    time.Duration
	maxBatch  int
	inFlight  int
	queue     int
	cache     string
	logger    logger
	rand      *lockedRand
}

// Option changes how a Client works.
type Option func(*options)

func defaults() options {
	return options{
		budget:   DefaultBudget,
		maxBatch: DefaultMaxBatch,
		inFlight: DefaultInFlight,
		queue:    DefaultQueue,
		logger:   slog.New(slog.DiscardHandler),
		rand:     &lockedRand{r: rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))},
	}
}

// WithTransport replaces the connections, in tests and simulations.
func WithTransport(t Transport) Option { return func(o *options) { o.transport = t } }

// WithToken logs in at clusters that have users (docs/operate/security.md). Keep tokens in files
// or the environment, not in code. Whitespace around the token is ignored.
func WithToken(token string) Option { return WithTokenSource(func() string { return token }) }

// WithTokenSource is WithToken for a token that may change: it is asked for each
// call, so it must answer at once.
func WithTokenSource(token func() string) Option {
	return func(o *options) {
		if o.frames.token = token; token != nil {
			o.frames.token = func() string { return access.TrimToken(token()) }
		}
	}
}

// WithTLS secures the connections, as servers with certificates want it. RootCAs must
// have the cluster's authority; Certificates are for users who log in by one. Unless
// ServerName is set, each server's certificate must be for the host in its address.
func WithTLS(c *tls.Config) Option {
	return func(o *options) {
		o.frames.secure = func(conn net.Conn, addr string) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(context.Background(), tlsTimeout)
			defer cancel()
			return certs.Secure(ctx, conn, c, addr)
		}
	}
}

// tlsTimeout bounds the handshake of a connection.
const tlsTimeout = 2 * time.Second

// WithCluster refuses servers whose cluster has another name. Names need not be
// unique; see WithClusterID.
func WithCluster(name string) Option { return func(o *options) { o.cluster = name } }

// WithBudget is how long a call whose context has no deadline may take in all
// its attempts, and how long WatchKeys tries to have a key watched before it tells.
func WithBudget(d time.Duration) Option { return func(o *options) { o.budget = d } }

// WithMaxBatch is how many keys may ride in one RPC.
func WithMaxBatch(keys int) Option { return func(o *options) { o.maxBatch = keys } }

// WithInFlight is how many batches of one space may be under way to a node at a
// time. More than one are only if they are full, or take long. A batch counts until its
// first reply, so keys that wait for a commit do not count.
func WithInFlight(batches int) Option { return func(o *options) { o.inFlight = batches } }

// WithQueue is how many keys of one space may wait for a node. Past it calls
// back off, and fail with Busy at their deadline.
func WithQueue(keys int) Option { return func(o *options) { o.queue = keys } }

// WithRouteCache keeps the routes in a file, so that a client can start while
// no server answers. A file that cannot be read is logged and replaced.
func WithRouteCache(path string) Option { return func(o *options) { o.cache = path } }

// WithLogger has the client log what it cannot return: lost subscriptions,
// unusable cache files. Without it nothing is logged.
//
// l is a *slog.Logger or a *zap.Logger. Dial rejects nil and other types.
func WithLogger(l any) Option { return func(o *options) { o.logger = loggerOf(l) } }

// WithSeed makes the order of servers and the jitter of back-offs repeatable.
func WithSeed(seed uint64) Option {
	return func(o *options) { o.rand = &lockedRand{r: rand.New(rand.NewPCG(seed, 0))} }
}

func (o *options) validate() error {
	if o.logger == nil {
		return invalid(Key{}, "option logger must be a non-nil *slog.Logger or *zap.Logger")
	}
	for _, c := range []struct {
		bad  bool
		name string
	}{
		{o.budget <= 0, "budget"},
		{o.maxBatch < 1, "max batch"},
		{o.inFlight < 1, "in flight"},
		{o.queue < 1, "queue"},
	} {
		if c.bad {
			return invalid(Key{}, "option %s must be positive or non-empty", c.name)
		}
	}
	return nil
}

// CallOption changes one call.
type CallOption func(*callOptions)

type callOptions struct {
	requestID    [16]byte
	hasRequestID bool
	badRequestID error
}

// WithRequestID makes a call repeatable: within the server's window (20 minutes
// by default) the same id for the same key gets the same numbers, with Replayed
// set. With another count it is refused. An id belongs to its key: for another key
// it is another request, so that one id may serve for all keys of an AllocMany. The
// client then also repeats the call itself when its outcome is unknown.
// Use the UUID of what the number is for; it must not be zero. For other identifiers,
// see WithRequestIDText.
func WithRequestID(id [16]byte) CallOption {
	return func(o *callOptions) { o.requestID, o.hasRequestID, o.badRequestID = id, true, nil }
}

// lockedRand is a source of randomness for several goroutines.
type lockedRand struct {
	mu sync.Mutex
	r  *rand.Rand
}

func (l *lockedRand) intN(n int) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.r.IntN(n)
}

func (l *lockedRand) float() float64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.r.Float64()
}

// Transport connects to AllocSvrs. The default speaks lean frames (docs/reference/frames.md).
type Transport interface {
	// Dial makes a connection without waiting for it to be up.
	Dial(addr string) (Conn, error)
}

// Conn is one connection, used by many goroutines at once. It comes up, and
// again after a loss, by itself.
//
// What decides whether a call is repeated is its error:
//   - with a method SeqCode() seqpb.Code (NotSent, status.Failure): the call was
//     not executed, unless the code is CODE_UNKNOWN_RESULT;
//   - without one: it may have been executed. When in doubt, have no code.
type Conn interface {
	// StartAlloc and StartCurrent send a request; they do not wait. told gets the
	// outcome, once, from another goroutine, perhaps before they return. It does not
	// wait, and does not close the connection. The deadline is when nobody waits for
	// the answer any more. If req.Incremental is set, told may first get replies
	// with More set; a Conn that ignores it and returns one reply is correct too.
	StartAlloc(deadline time.Time, req *seqpb.AllocRequest, told func(*seqpb.AllocReply, error)) Started
	StartCurrent(deadline time.Time, req *seqpb.CurrentRequest, told func(*seqpb.CurrentReply, error)) Started
	Gaps(context.Context, *seqpb.GapsRequest) (*seqpb.GapsReply, error)
	GetRoutes(context.Context, *seqpb.RoutesRequest) (*seqpb.RouteTable, error)
	WatchRoutes(context.Context, *seqpb.RoutesRequest) (RouteStream, error)
	WatchKeys(context.Context, *seqpb.WatchKeysRequest) (KeyStream, error)
	// Close is called once no call is in flight.
	Close() error
}

// Started is a call under way.
type Started interface {
	// Cancel ends it as its deadline would; the outcome is told soon.
	Cancel()
}

// RouteStream is a subscription; it ends with its context, with Close, or by the server.
type RouteStream interface {
	Recv() (*seqpb.RouteTable, error)
	Close() error
}

// KeyStream is a subscription to keys; see RouteStream.
type KeyStream interface {
	Recv() (*seqpb.KeyValues, error)
	Close() error
}

// NotSent wraps the error of a call that surely reached no server: the dial
// failed, or the server said that it took nothing.
type NotSent = status.NotSent

// framesTransport is the default.
type framesTransport struct {
	dialer *relay.Dialer
	// secure puts TLS on a new connection to an address; nil: there is none. Programs
	// without it so do not carry TLS.
	secure func(c net.Conn, addr string) (net.Conn, error)
	// token is what to log in with; nil: nothing.
	token func() string
	// cluster returns the ID of the cluster in which calls must run.
	cluster func() string
}

func (t framesTransport) Dial(addr string) (Conn, error) {
	c, err := frames.DialVia(t.dialer, addr, t.secure)
	if err != nil {
		return nil, err
	}
	c.LogIn(t.token)
	c.ExpectCluster(t.cluster)
	return framesConn{c}, nil
}

// framesConn has the results as Conn's interfaces.
type framesConn struct{ *frames.Client }

func (c framesConn) StartAlloc(deadline time.Time, req *seqpb.AllocRequest, told func(*seqpb.AllocReply, error)) Started {
	return c.Client.StartAlloc(deadline, req, told)
}

func (c framesConn) StartCurrent(deadline time.Time, req *seqpb.CurrentRequest, told func(*seqpb.CurrentReply, error)) Started {
	return c.Client.StartCurrent(deadline, req, told)
}

func (c framesConn) WatchRoutes(ctx context.Context, req *seqpb.RoutesRequest) (RouteStream, error) {
	return c.Client.WatchRoutes(ctx, req), nil
}

func (c framesConn) WatchKeys(ctx context.Context, req *seqpb.WatchKeysRequest) (KeyStream, error) {
	return c.Client.WatchKeys(ctx, req), nil
}
