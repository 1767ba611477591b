package client

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/internal/wire/relay"
)

// These are the default values of the options.
const (
	DefaultBudget   = 5 * time.Second
	DefaultMaxBatch = 1000
	DefaultInFlight = 2
	DefaultQueue    = 1 << 16
)

type options struct {
	relay          RelayMode
	transport      frames.Transport
	frames         framesTransport
	identify       func(ctx context.Context, addr string) string // see seedCheck
	tls            *tlsSettings
	cluster        string
	clusterID      string
	defaultTimeout time.Duration
	maxBatch       int
	inFlight       int
	queue          int
	cache          string
	offlineStart   bool
	logger         *slog.Logger
	clusterLog     *slog.Logger // has the warnings about other clusters, which are not discarded by default
	rand           *lockedRand
	onCall         func(context.Context, CallEvent)
}

// Option changes how a Client works.
type Option func(*options)

func defaults() options {
	return options{
		defaultTimeout: DefaultBudget,
		maxBatch:       DefaultMaxBatch,
		inFlight:       DefaultInFlight,
		queue:          DefaultQueue,
		logger:         slog.New(slog.DiscardHandler),
		clusterLog:     slog.Default().With("library", "seqsvr"),
		rand:           &lockedRand{r: rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))},
	}
}

// WithToken authenticates to clusters that have users (docs/operate/security.md). Keep tokens in
// files or the environment, not in code. Whitespace around the token is ignored.
func WithToken(token string) Option { return WithTokenSource(func() string { return token }) }

// WithTokenSource is like WithToken for a token that may change. The function is called for every
// request, so it must not block.
func WithTokenSource(token func() string) Option {
	return func(o *options) {
		o.frames.token = token
		if token != nil {
			o.frames.token = func() string { return access.TrimToken(token()) }
		}
	}
}

// WithCluster rejects servers whose cluster has a different name. Two clusters can share a name, so
// WithClusterID is the stricter check.
func WithCluster(name string) Option { return func(o *options) { o.cluster = name } }

// WithBudget limits the total time, over all attempts, of a call whose context has no deadline. It
// is also how long WatchKeys retries a key before reporting it as unwatched.
func WithBudget(d time.Duration) Option { return func(o *options) { o.defaultTimeout = d } }

// WithMaxBatch sets the maximum number of keys in one RPC.
func WithMaxBatch(keys int) Option { return func(o *options) { o.maxBatch = keys } }

// WithInFlight limits how many unanswered batches the client may have per node and space. Even
// below the limit, the client sends a concurrent batch only if that batch is full, if its space is
// exact, or if the previous reply is late.
//
// If the previous batch had several keys but was not full, and the node has answered within 2 ms in the
// last 10 s, a batch that starts with an allocation without a request ID waits for the previous reply.
// A crash of the node then leaves fewer results unknown.
func WithInFlight(batches int) Option { return func(o *options) { o.inFlight = batches } }

// WithQueue sets how many keys per space may be queued for a node. Beyond that limit, calls wait for
// their turn, and fail with Busy at their deadline. The client starts no further call while half as
// many keys of similar calls, and at least 1,024, are unanswered in a Set.
func WithQueue(keys int) Option { return func(o *options) { o.queue = keys } }

// WithRouteCache keeps the routes in a file, so that a client can start while
// no server answers. A file that cannot be read is logged and replaced. Without WithClusterID, Dial still
// waits up to 500 ms to learn whether its addresses now belong to another cluster, and then ignores the file.
//
// If the client has a token but no TLS, and dials only loopback, it also needs RelayNever to start that way.
func WithRouteCache(path string) Option { return func(o *options) { o.cache = path } }

// WithOfflineStart lets a program start while seqsvr is down. If Dial gets no route table in time, it returns a client
// that keeps trying in the background. Until that succeeds, Routes is empty, and calls fail at once with the error of
// Client.Err. Dial still fails if a server refuses the credentials.
func WithOfflineStart() Option { return func(o *options) { o.offlineStart = true } }

// WithLogger logs the problems that the client cannot return as errors, such as lost subscriptions
// and unusable cache files. By default the client logs only that its addresses lead to another cluster, or that
// it cannot check them. Those warnings go to slog.Default().
func WithLogger(l *slog.Logger) Option {
	return func(o *options) { o.logger, o.clusterLog = l, l }
}

// wire applies the internal settings.
func (o *options) wire(w frames.Wiring) {
	o.transport = w.Transport
	if w.Rand != nil {
		o.rand = &lockedRand{r: rand.New(w.Rand)}
	}
}

func (o *options) validate() error {
	if o.logger == nil {
		return invalid(Key{}, "option logger must not be nil")
	}
	for _, c := range []struct {
		bad  bool
		name string
	}{
		{o.defaultTimeout <= 0, "budget"},
		{o.maxBatch < 1, "max batch"},
		{o.inFlight < 1, "in flight"},
		{o.queue < 1, "queue"},
	} {
		if c.bad {
			return invalid(Key{}, "option %s must be positive or non-empty", c.name)
		}
	}
	if o.tls != nil {
		if err := o.tls.load(); err != nil {
			return invalid(Key{}, "%w", err)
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

// WithRequestID makes a call safe to retry. While the ID is in the server's deduplication cache (20
// minutes by default), a call with the same ID and key gets the same numbers, with Replayed set. A
// call with a different count is rejected. IDs are scoped to a key, so one ID can be used for all
// keys of an AllocMany. The client also retries the call itself when its outcome is unknown.
//
// Use the UUID of the object that is being numbered; it must not be zero. For other identifiers,
// see WithRequestIDText.
func WithRequestID(id [16]byte) CallOption {
	return func(o *callOptions) { o.requestID, o.hasRequestID, o.badRequestID = id, true, nil }
}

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

// framesTransport is the default transport.
type framesTransport struct {
	dialer *relay.Dialer
	// secure performs the TLS handshake on a new connection. It is nil without TLS.
	// Using a function value keeps TLS code out of binaries that use no TLS option.
	secure func(c net.Conn, addr string) (net.Conn, error)
	// token returns the login token. It is nil if the client does not log in.
	token func() string
}

func (t framesTransport) Dial(addr string, cluster func() string) (frames.Conn, error) {
	c, err := frames.DialVia(t.dialer, addr, t.secure)
	if err != nil {
		return nil, err
	}
	c.LogIn(t.token)
	c.ExpectCluster(cluster)
	return c.AsConn(), nil
}
