package allocsvr

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/allocsvr/evict"
	"github.com/seqsvr/seqsvr/allocsvr/issue"
	"github.com/seqsvr/seqsvr/allocsvr/requestid"
	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/allocsvr/storelink"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/certs/expiry"
	"github.com/seqsvr/seqsvr/internal/dispatch"
	"github.com/seqsvr/seqsvr/internal/lease"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
)

// Server is one AllocSvr.
type Server struct {
	cfg     Config
	log     *zap.Logger
	arena   *arena.Arena
	session *storelink.Session
	queue   *storelink.Queue
	window  *requestid.Window
	hub     *router.Hub
	guard   *access.Guard
	// clusterID is that of the last Welcome; nil before the first.
	clusterID atomic.Pointer[string]
	// serving is nil until the first Welcome, and in the end. Else it is replaced by the session's goroutine only.
	serving atomic.Pointer[serving]

	// starting ends when the node serves for the first time, or has had its time to begin.
	starting <-chan struct{}
	started  context.CancelFunc
	news     *notify.Signal    // something about sections, routes or the lease changed
	settled  *notify.Signal    // the queue has settled items
	seq      *dispatch.Seq     // serves the methods of seqpb.Seq
	issued   issue.Counters    // of all sessions
	held     sections.Counters // of all sessions
	load     loadBook
	report   atomic.Pointer[seqpb.NodeReport]

	cutoverFailure atomic.Value // string

	leaving atomic.Bool
	ended   chan struct{} // the leader said goodbye
	endOnce sync.Once
	die     context.CancelFunc
	dying   <-chan struct{} // callers that wait are let go, and goroutines end
	dieOnce sync.Once
	down    chan struct{} // everything is stopped
	failed  chan error
	wg      sync.WaitGroup

	mu      sync.Mutex
	failure error
}

// serving is what serves in one session.
type serving struct {
	*sections.Table
	cfg     *Config
	hub     *router.Hub
	evicter *evict.Evicter
	issuer  *issue.Issuer
}

// close ends what serves: its callers have left, and nothing touches the arena for it any more.
func (v *serving) close() {
	if v != nil {
		v.Close()
		v.evicter.Close()
	}
}

var (
	_ seqpb.Seq  = (*Server)(nil)
	_ seqpb.Peer = (*Server)(nil)
)

// Start makes an AllocSvr and returns at once; it serves as soon as the leader
// of its Set gave it sections. An error means that it cannot run as configured.
func Start(cfg Config) (*Server, error) {
	if err := cfg.setDefaults(); err != nil {
		return nil, err
	}
	log := cfg.Logger.With(zap.String("node", cfg.Node))
	s := &Server{
		cfg: cfg, log: log, news: notify.NewSignal(), settled: notify.NewSignal(),
		ended: make(chan struct{}), down: make(chan struct{}), failed: make(chan error, 1),
	}
	table, err := cachedRoutes(&cfg, log)
	if err != nil {
		return nil, err
	}
	s.hub = router.NewHub(table)
	s.guard = cachedUsers(&cfg, log)
	s.seq = dispatch.New(s.PipelineConfig()).Seq(dispatch.Frames)
	s.arena, err = arena.Open(arena.Options{
		Path: cfg.ArenaPath, Cluster: cfg.Cluster, Node: cfg.Node, MaxBytes: cfg.ArenaMaxBytes, HugePages: cfg.ArenaHugePages,
		BootID: cfg.BootID, Region: cfg.Region, Logger: log, Bugs: cfg.Bugs.Arena,
	})
	if err != nil {
		return nil, fmt.Errorf("allocsvr %s: %w", cfg.Node, err)
	}
	s.window = requestid.NewWindow(requestid.Options{
		Arena: s.arena, EntriesMax: cfg.WindowEntriesMax, FillPercent: cfg.ArenaHighWater - evict.Hysteresis, Window: cfg.Window, Logger: log,
	})
	previous, err := s.arena.Previous()
	if err != nil && !errors.Is(err, arena.ErrNone) {
		log.Warn("arena of an earlier process is not used; a new session starts empty", zap.Error(err))
	}
	s.session = storelink.NewSession(storelink.Config{
		Peer: storelink.Peer{
			Node: cfg.Node, Cluster: cfg.Cluster, Addr: cfg.Addr, RedisAddr: cfg.RedisAddr, HTTPAddr: cfg.HTTPAddr, Version: cfg.Version,
		},
		Stores: cfg.Stores, Dial: cfg.Dial, Handler: &leader{Server: s, previous: previous}, Clock: cfg.Clock, Logger: log, Jitter: cfg.Jitter,
		Resume: previous,
		Memory: s.arena,
		Bugs:   lease.Bugs{IgnoreLease: cfg.Bugs.IgnoreLease},
	})
	s.queue = storelink.NewQueue(storelink.QueueConfig{Executor: s.session, Logger: log, Jitter: cfg.Jitter, Settled: s.settled.Give})
	ctx, die := context.WithCancel(context.Background())
	s.die, s.dying = die, ctx.Done()
	starting, started := context.WithTimeout(ctx, startupWait)
	s.starting, s.started = starting.Done(), started
	s.guard.Starting = s.starting
	if cfg.DataDir != "" {
		s.wg.Go(func() { saveRoutes(ctx, filepath.Join(cfg.DataDir, routesFile), s.hub, table, log) })
	}
	arenaPath := s.arena.Name()
	s.wg.Go(func() { s.updateReports(ctx, arenaPath) })
	s.wg.Go(func() { expiry.Log(ctx, cfg.Certificate, log) })
	s.session.Start()
	return s, nil
}

// Guard says what callers of this node's ports may do.
func (s *Server) Guard() *access.Guard { return s.guard }

// ClusterID is empty until a leader has accepted this process.
func (s *Server) ClusterID() string {
	if id := s.clusterID.Load(); id != nil {
		return *id
	}
	return ""
}

// NodeName is Config.Node.
func (s *Server) NodeName() string { return s.cfg.Node }

// SetVersion is the version of the routes of this node's Set; 0 while it has none.
func (s *Server) SetVersion() uint64 {
	_, version, _ := routeSource{s}.Versions(0, 0)
	return version
}

// Routes is the hub of the newest routes that this node knows.
func (s *Server) Routes() *router.Hub { return s.hub }

// Leader is the RPC address of the Set's leader; "" while none is known.
func (s *Server) Leader() string { return s.session.Leader() }

// ClusterVersion is the Set's cluster version, as the leader last reported it.
func (s *Server) ClusterVersion() uint32 { return s.session.ClusterVersion() }

// Stop hands everything back and ends. While it does, and for StopLinger
// after, callers are told who serves instead. If no leader takes the sections
// within StopTimeout (or ctx), it ends all the same and keeps the arena, from
// which the next process resumes; that is the error it returns then.
func (s *Server) Stop(ctx context.Context) error {
	s.leaving.Store(true)
	sv := s.serving.Load()
	if sv == nil {
		// Nothing was served. What a process before this one left stays in the arena.
		return s.shutdown(false)
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.StopTimeout)
	defer cancel()
	by, _ := ctx.Deadline()
	sv.Hurry(by.Add(-time.Until(by) / 4)) // The rest is for what does not go at the first try.
	s.session.Leave("stop")
	select {
	case <-s.ended:
		notify.Pause(ctx, s.cfg.StopLinger)
	case <-s.down:
	case <-s.releasedWithoutLeader(ctx):
	case <-ctx.Done():
		err := fmt.Errorf("sections not released (%w); the arena is kept: restart this node on the same machine before its lease ends, to lose no number", ctx.Err())
		return errors.Join(err, s.shutdown(false))
	}
	return s.shutdown(true)
}

// Kill ends at once and says nothing to anybody, as a crash would. The arena stays.
func (s *Server) Kill() { _ = s.shutdown(false) }

func (s *Server) shutdown(removeArena bool) (err error) {
	s.dieOnce.Do(func() {
		s.die()
		s.session.Close()
		s.queue.Close()
		s.serving.Swap(nil).close()
		s.hub.Close()
		s.wg.Wait()
		err = s.arena.Close(removeArena)
		close(s.down)
	})
	<-s.down
	return err
}

// Failed delivers what makes this node useless until an operator acts: it joined
// the wrong cluster, or its arena does not fit. A refusal that comes while the node
// serves is only logged. Whoever runs the node should end it; it goes on trying meanwhile.
func (s *Server) Failed() <-chan error { return s.failed }

// ErrNotReady is wrapped by what Ready answers before the node serves.
var ErrNotReady = errors.New("not ready")

// Ready is nil once the node has a session, a lease, and knows its sections.
func (s *Server) Ready() error {
	sv := s.serving.Load()
	switch {
	case isClosed(s.dying):
		return fmt.Errorf("%w: stopping", ErrNotReady)
	case s.leaving.Load():
		return fmt.Errorf("%w: leaving, sections are being released", ErrNotReady)
	case sv == nil || sv.Lost():
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.failure != nil {
			return fmt.Errorf("%w: %w", ErrNotReady, s.failure)
		}
		return fmt.Errorf("%w: no session: none of the stores %v has answered as the leader", ErrNotReady, s.cfg.Stores)
	case !s.session.Alive():
		return fmt.Errorf("%w: the lease has run out", ErrNotReady)
	}
	if closed := sv.Closed(); closed != nil {
		return fmt.Errorf("%w: %s", ErrNotReady, closed.Message)
	}
	if !sv.Told() {
		return fmt.Errorf("%w: not told yet which sections to serve", ErrNotReady)
	}
	return nil
}

// changed tells everybody who waits that something about sections, routes or
// the lease is different.
func (s *Server) changed() {
	s.news.Give()
	if !isClosed(s.starting) && s.Ready() == nil {
		s.started()
	}
}
