package redis

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/allocsvr/dispatch"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/rediskey"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/wire/connlimit"
)

// Node is the ID and the Redis address of one node.
type Node struct {
	ID, Addr string
}

// Config configures a Server.
type Config struct {
	// Pipeline serves the commands.
	Pipeline *dispatch.Pipeline
	// Spaces returns the cluster's spaces in ID order, or none if they are not known yet.
	Spaces func() []terms.Space
	// Databases is this node's setting redis_databases. The cluster's mapping comes from Guard.
	Databases rediskey.Databases
	// ClusterOnly makes the server refuse all databases until the cluster stores a mapping.
	ClusterOnly bool
	// IgnoreLifetimes makes commands with a lifetime succeed, although counters never expire.
	IgnoreLifetimes bool
	// Node is this node's ID. Nodes lists all serving nodes, so that Redis cluster clients can fail
	// over, the oldest session first: that node is the Sentinel master. If Nodes is nil, only this
	// node is listed.
	Node  string
	Nodes func() []Node
	// Cluster is the cluster's name, which Sentinel clients may use as the master name.
	Cluster string
	// Ready returns an error while this node cannot serve, so that Sentinel clients fail over. If
	// Ready is nil, the node is always ready.
	Ready func() error
	// Replicas returns the number of followers that persist a range reservation before it is used.
	// If Replicas is nil, the number is 0.
	Replicas func() int
	// Password is required from clients that do not log in as a user. If it is empty, no password
	// is required.
	Password string
	// Guard authorizes commands. If it is nil, all commands are allowed.
	Guard *access.Guard
	// TLS enables TLS on the port if it is not nil.
	TLS *tls.Config
	// MaxConns limits the number of connections. At the limit, package connlimit chooses a connection
	// to evict. The default is 10,000. The process's descriptor limit may allow fewer.
	MaxConns int
	// CallTimeout limits the execution time of a command. The default is 5 s.
	CallTimeout time.Duration
	// MaxWait limits how long a peer may take to finish sending a command, to read a reply, or to
	// close after its last reply. The default is 30 s.
	MaxWait time.Duration
	Version string
	Logger  *zap.Logger

	linger time.Duration // overrides lingerMax in tests
}

// lingerMax is how long the server waits for a client to close during shutdown. It is short,
// because active clients close immediately, and idle ones would not notice until their next
// command.
const lingerMax = 100 * time.Millisecond

// discardMax limits how much input is ignored while a connection is closing. It exceeds any command
// that a client would send by mistake.
const discardMax = 4 << 20

// Server serves the Redis protocol on one listener.
type Server struct {
	cfg           Config
	ln            net.Listener
	subscribers   subscribers
	wg            sync.WaitGroup
	crowd         *connlimit.Crowd
	ids           atomic.Int64
	bufferedBytes atomic.Int64 // total buffer memory of all clients

	sentinel sentinelState
	// If this node cannot serve, clients with IDs below disconnectBelow are disconnected so that
	// they fail over.
	disconnectBelow atomic.Int64

	// Shutdown first cancels serving, to stop accepting commands. It later cancels ctx, to abort
	// the commands still running.
	serving, ctx context.Context
	refuse, kill context.CancelFunc
	accepting    chan struct{} // closed when the accept loop has exited
}

// Serve starts a server on ln and takes ownership of ln.
func Serve(ln net.Listener, cfg Config) (*Server, error) {
	cfg.MaxConns = cmp.Or(cfg.MaxConns, 10_000)
	cfg.CallTimeout = cmp.Or(cfg.CallTimeout, 5*time.Second)
	cfg.MaxWait = cmp.Or(cfg.MaxWait, 30*time.Second)
	cfg.linger = cmp.Or(cfg.linger, lingerMax)
	cfg.Logger = cmp.Or(cfg.Logger, zap.NewNop())
	s := &Server{
		cfg: cfg, ln: ln, accepting: make(chan struct{}),
		crowd: connlimit.New(connlimit.Limits{All: cfg.MaxConns, Strangers: max(1, cfg.MaxConns/unauthenticatedShare)}, cfg.Logger),
	}
	s.serving, s.refuse = context.WithCancel(context.Background())
	s.ctx, s.kill = context.WithCancel(context.Background())
	cfg.Pipeline.Metrics().TrackConnections(dispatch.Redis, s.crowd.Len)
	s.wg.Go(s.accept)
	s.wg.Go(s.guideClients)
	return s, nil
}

func (s *Server) maxClients() int {
	capacity, _ := connlimit.Capacity()
	return min(s.cfg.MaxConns, capacity)
}

// Addr returns the listener's address.
func (s *Server) Addr() net.Addr { return s.ln.Addr() }

// Stop stops accepting commands, answers those already read, and briefly waits for peers to read
// the replies. When ctx ends, Stop closes the remaining connections.
func (s *Server) Stop(ctx context.Context) error {
	s.ln.Close()
	<-s.accepting
	s.refuse()
	done := make(chan struct{})
	go func() { s.wg.Wait(); close(done) }()
	defer s.kill()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
	}
	s.kill()
	<-done
	return ctx.Err()
}

// At most 1/unauthenticatedShare of the allowed connections may be unauthenticated. A client counts
// as unauthenticated until its first authorized command.
const unauthenticatedShare = 16

const acceptBackoff = 50 * time.Millisecond

func (s *Server) accept() {
	defer close(s.accepting)
	for {
		nc, err := s.ln.Accept()
		if err != nil {
			if errors.Is(err, net.ErrClosed) {
				return
			}
			s.cfg.Logger.Warn("cannot accept a redis connection", zap.Error(err))
			notify.Pause(s.serving, acceptBackoff)
			continue
		}
		s.cfg.Guard.Await(s.serving)
		s.wg.Go(newStream(nc, s.newClient(nc)).run)
	}
}
