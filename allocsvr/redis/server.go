package redis

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/crowd"
	"github.com/seqsvr/seqsvr/internal/dispatch"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/rediskey"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// Node is a server like this one, as clients reach it.
type Node struct {
	ID, Addr string
}

// Config of a Server.
type Config struct {
	// Pipeline serves the commands. If it is nil, one is built from Local and Forward.
	Pipeline *dispatch.Pipeline
	Local    Local
	Forward  Forward
	// Spaces are the cluster's, by id; none while they are not known yet.
	Spaces func() []terms.Space
	// Databases maps database numbers to the names of their spaces, where the default does not fit.
	Databases rediskey.Databases
	// Node is this one's ID; Nodes are all that serve, so that clients of a Redis
	// cluster find another one when theirs is gone. nil: only this one.
	Node  string
	Nodes func() []Node
	// Cluster is a master name for Sentinel clients.
	Cluster string
	// Ready reports why this node cannot serve, so that Sentinel clients go elsewhere. nil: it always can.
	Ready func() error
	// Replicas is how many stores besides the leader have a reservation before it is used. nil: none.
	Replicas func() int
	// Password that clients must give, unless they log in as a user; "" for none.
	Password string
	// Guard says what clients may do; nil: everything.
	Guard *access.Guard
	// TLS secures the port; nil: it is not.
	TLS *tls.Config
	// MaxConns bounds the connections. For one more, others make room: package crowd says which. 0: 10 000.
	MaxConns int
	// CallTimeout bounds a command. 0: 5 s.
	CallTimeout time.Duration
	// MaxWait bounds the time from the first byte of a command to its last, the
	// writing of a reply, and the time a peer has to close after its last one. 0: 30 s.
	MaxWait time.Duration
	Version string
	Logger  *zap.Logger

	linger  time.Duration // 0: lingerMax
	streams bool          // no event loop, also where there is one
}

// lingerMax is how long a peer has to close when the server stops. One that waits for
// replies does so at once; one that keeps idle connections finds out when it next
// uses them, and is not waited for any longer.
const lingerMax = 100 * time.Millisecond

// discardMax is how much of what a peer sends after its last reply is thrown away.
// It is more than any command that a client would send by mistake.
const discardMax = 4 << 20

// Server serves until Stop.
type Server struct {
	cfg   Config
	ln    net.Listener
	loops loops
	wg    sync.WaitGroup
	crowd *crowd.Crowd
	ids   atomic.Int64
	held  atomic.Int64 // bytes that client.hold has counted

	// sentinelOnce starts disconnectWhenUnready, which ends the clients whose id is less than disconnectBelow.
	sentinelOnce    sync.Once
	disconnectBelow atomic.Int64

	// serving ends when no new commands are taken, ctx when those under way need not be
	// answered either.
	serving, ctx context.Context
	refuse, kill context.CancelFunc
	accepting    chan struct{} // closed when nothing is accepted any more
}

// Serve serves on ln, which it owns from now on, also when it fails. Sockets are
// served by an event loop where there is one; all else, as connections under TLS,
// by a goroutine each.
func Serve(ln net.Listener, cfg Config) (*Server, error) {
	cfg.MaxConns = cmp.Or(cfg.MaxConns, 10_000)
	cfg.CallTimeout = cmp.Or(cfg.CallTimeout, 5*time.Second)
	cfg.MaxWait = cmp.Or(cfg.MaxWait, 30*time.Second)
	cfg.linger = cmp.Or(cfg.linger, lingerMax)
	cfg.Logger = cmp.Or(cfg.Logger, zap.NewNop())
	if cfg.Pipeline == nil {
		cfg.Pipeline = pipelineOf(&cfg)
	}
	if cfg.TLS != nil {
		ln = tls.NewListener(ln, cfg.TLS)
	}
	s := &Server{
		cfg: cfg, ln: ln, accepting: make(chan struct{}),
		crowd: crowd.New(crowd.Limits{All: cfg.MaxConns, Strangers: max(1, cfg.MaxConns/strangersShare)}, cfg.Logger),
	}
	s.serving, s.refuse = context.WithCancel(context.Background())
	s.ctx, s.kill = context.WithCancel(context.Background())
	if err := s.loops.start(s); err != nil {
		ln.Close()
		return nil, fmt.Errorf("redis port: %w", err)
	}
	cfg.Pipeline.Metrics().TrackConnections(dispatch.Redis, s.crowd.Len)
	s.wg.Go(s.accept)
	return s, nil
}

// Addr is where it listens.
func (s *Server) Addr() net.Addr { return s.ln.Addr() }

// Stop takes no new commands, answers those that were read, and gives the peers a
// moment to read that; it waits for all of it until ctx ends.
func (s *Server) Stop(ctx context.Context) error {
	s.ln.Close()
	<-s.accepting
	s.refuse()
	s.loops.lookAround()
	done := make(chan struct{})
	go func() { s.wg.Wait(); close(done) }()
	defer s.kill()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
	}
	s.kill()
	s.loops.lookAround()
	<-done
	return ctx.Err()
}

// strangersShare of all connections may be open without having said anything.
const strangersShare = 16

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
		c := client{s: s, id: s.ids.Add(1), authed: s.cfg.Password == "", resp: 2}
		c.who = s.cfg.Guard.Login(access.Caller{Addr: nc.RemoteAddr().String()}, "")
		if s.cfg.streams || !s.loops.take(nc, c) {
			c.guest = s.crowd.Enter(nc)
			s.wg.Go((&stream{client: c, nc: nc}).run)
		}
	}
}
