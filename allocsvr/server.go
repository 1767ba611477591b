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
	"github.com/seqsvr/seqsvr/allocsvr/dispatch"
	"github.com/seqsvr/seqsvr/allocsvr/evict"
	"github.com/seqsvr/seqsvr/allocsvr/issue"
	"github.com/seqsvr/seqsvr/allocsvr/keywatch"
	"github.com/seqsvr/seqsvr/allocsvr/requestid"
	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/allocsvr/storelink"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/certs/expiry"
	"github.com/seqsvr/seqsvr/internal/lease"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
)

// Server is one AllocSvr.
type Server struct {
	// Seq serves the calls for keys, without forwarding. The Server has methods of its own for the routes.
	seqpb.Seq

	cfg       Config
	log       *zap.Logger
	arena     *arena.Arena
	claim     *claim // nil if there was no session to resume
	session   *storelink.Session
	queue     *storelink.Queue
	window    *requestid.Window
	hub       *router.Hub
	admission *admission.Node
	guard     *access.Guard
	// clusterID is nil until a leader has accepted this process.
	clusterID atomic.Pointer[string]
	// Nil before the leader accepts this node and after shutdown. At all other times, only the
	// session goroutine may change the pointer.
	serving atomic.Pointer[serving]

	// Closed when the node first becomes ready, or when startupWait has elapsed.
	starting        <-chan struct{}
	started         context.CancelFunc
	changes         *notify.Signal // signals a change of sections, routes or the lease
	settled         *notify.Signal // signals that queued operations have completed
	watchLimits     *keywatch.Limits
	watchHandover   *keywatch.Handover
	issueCounters   issue.Counters    // cumulative across sessions
	sectionCounters sections.Counters // cumulative across sessions
	load            loadTracker
	report          atomic.Pointer[seqpb.NodeReport]

	cutoverFailure   atomic.Value // the error message, as a string
	redisUnreachable atomic.Value // the names of nodes, as one string

	// stopBegun is set while the watches move to other nodes, and afterwards. leaving is set once they have moved.
	stopBegun, leaving atomic.Bool
	// stopping is the context that limits Stop, or nil before that.
	stopping atomic.Pointer[context.Context]
	ended    chan struct{} // closed when the leader has ended the session
	endOnce  sync.Once
	die      context.CancelFunc
	dying    <-chan struct{} // closed at shutdown to unblock waiting callers and stop goroutines
	dieOnce  sync.Once
	down     chan struct{} // closed when shutdown is complete
	failed   chan error
	wg       sync.WaitGroup

	mu      sync.Mutex
	failure error
}

// The components that serve requests during one session.
type serving struct {
	*sections.Table
	cfg     *Config
	hub     *router.Hub
	evicter *evict.Evicter
	issuer  *issue.Issuer
}

// close stops the session's components. When it returns, no caller or goroutine of that session
// accesses the arena.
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

// Start creates an AllocSvr, and returns once it has verified the arena of an earlier process. The node
// serves once its Set's leader has assigned sections to it. An error means that it cannot run with this
// configuration.
func Start(cfg Config) (_ *Server, err error) {
	defer func() {
		if err != nil {
			err = errors.Join(err, cfg.Resumption.Close())
		}
	}()
	if err := cfg.setDefaults(); err != nil {
		return nil, err
	}
	log := cfg.Logger.With(zap.String("node", cfg.Node))
	s := &Server{
		cfg: cfg, log: log, changes: notify.NewSignal(), settled: notify.NewSignal(),
		ended: make(chan struct{}), down: make(chan struct{}), failed: make(chan error, 1),
	}
	table, err := cachedRoutes(&cfg, log)
	if err != nil {
		return nil, err
	}
	s.hub = router.NewHub(table)
	s.admission = admission.NewNode(func() { s.queue.Throttle().NoteCallers() })
	s.guard = cachedUsers(&cfg, log)
	s.watchHandover = keywatch.NewHandover()
	s.watchLimits = keywatch.NewLimits(cfg.MaxWatchedKeys, cfg.MaxBatchKeys)
	s.Seq = dispatch.New(s.PipelineConfig()).Seq(dispatch.Frames)
	if cfg.Resumption == nil {
		if cfg.Resumption, err = Resume(cfg, 0); err != nil {
			return nil, err
		}
	}
	previous := cfg.Resumption.await()
	s.arena, s.claim = cfg.Resumption.arena, cfg.Resumption.claim
	s.window = requestid.NewWindow(requestid.Options{
		Arena: s.arena, EntriesMax: cfg.WindowEntriesMax, Window: cfg.Window, Logger: log,
	})
	s.session = storelink.NewSession(storelink.Config{
		Peer: storelink.Peer{
			Node: cfg.Node, Cluster: cfg.Cluster, Addr: cfg.Addr, RedisAddr: cfg.RedisAddr, HTTPAddr: cfg.HTTPAddr, Version: cfg.Version,
		},
		Stores: cfg.Stores, Dial: cfg.Dial, Handler: &leader{Server: s, previous: previous}, Clock: cfg.Clock, Logger: log, Jitter: cfg.Jitter,
		Routed:     func() storelink.Routed { return routedStores(s.hub.Load()) },
		Resume:     previous,
		Arena:      s.arena,
		ShortOfCPU: s.admission.ShortOfCPU,
		Bugs:       lease.Bugs{IgnoreLease: cfg.Bugs.IgnoreLease, ForgetRecoveries: cfg.Bugs.ForgetRecoveries},
	})
	s.queue = storelink.NewQueue(storelink.QueueConfig{
		Executor: s.session, Logger: log, Jitter: cfg.Jitter, MoreComing: s.admission.WaitsForCPU, Settled: s.settled.Give,
	})
	ctx, die := context.WithCancel(context.Background())
	s.die, s.dying = die, ctx.Done()
	starting, started := context.WithTimeout(ctx, startupWait)
	s.starting, s.started = starting.Done(), started
	s.guard.Starting = s.starting
	s.guard.Closed = func() bool {
		sv := s.serving.Load()
		return sv != nil && sv.Closed() != nil
	}
	if cfg.DataDir != "" {
		s.wg.Go(func() { saveRoutes(ctx, filepath.Join(cfg.DataDir, routesFile), s.hub, table, log) })
	}
	arenaPath := s.arena.Name()
	s.wg.Go(func() { s.updateReports(ctx, arenaPath) })
	s.wg.Go(func() { expiry.Log(ctx, cfg.Certificate, log) })
	s.session.Start()
	return s, nil
}

// Guard returns the access control that authorizes calls to this node.
func (s *Server) Guard() *access.Guard { return s.guard }

// ClusterID returns the cluster's ID, or "" until a leader has accepted this process.
func (s *Server) ClusterID() string {
	if id := s.clusterID.Load(); id != nil {
		return *id
	}
	return ""
}

// NodeName returns this node's configured name.
func (s *Server) NodeName() string { return s.cfg.Node }

// Routes returns the hub that holds this node's latest route table.
func (s *Server) Routes() *router.Hub { return s.hub }

// Leader is the RPC address of the Set's leader; "" while none is known.
func (s *Server) Leader() string { return s.session.Leader() }

// SetAndLeader returns the names of the node's Set and of its leading store. Either is empty if unknown.
func (s *Server) SetAndLeader() (set, leader string) {
	if sv := s.serving.Load(); sv != nil {
		set = sv.Set()
	}
	return set, s.session.LeaderNode()
}

// ClusterVersion is the Set's cluster version, as the leader last reported it.
func (s *Server) ClusterVersion() uint32 { return s.session.ClusterVersion() }

// Stop hands over all sections and shuts down. During the handover, and for StopLinger afterwards,
// callers are redirected to the new owners. If no section is released for StopTimeout, or if ctx
// ends, Stop shuts down anyway and returns an error. It then keeps the arena so that the next
// process can resume from it.
func (s *Server) Stop(ctx context.Context) error {
	s.handOverWatches(ctx)
	s.leaving.Store(true)
	if s.serving.Load() == nil {
		// This process never served, so keep whatever the previous process left in the arena.
		return s.shutdown(false)
	}
	ctx, cancel := notify.WithWatchdog(ctx, s.cfg.StopTimeout)
	defer cancel()
	s.stopping.Store(&ctx)
	go notify.FollowWatchdog(ctx, s.sectionCounters.Released.Load)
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

// outOfTime reports whether Stop is in the last quarter of StopTimeout. Unless its caller has set a
// deadline, that time starts again with each released section.
func (s *Server) outOfTime() bool {
	ctx := s.stopping.Load()
	if ctx == nil {
		return false
	}
	left, _ := notify.WatchdogLeft(*ctx)
	if by, ok := (*ctx).Deadline(); ok {
		left = min(left, time.Until(by))
	}
	return left < s.cfg.StopTimeout/4
}

// Kill shuts down immediately without notifying any other node, like a crash. It keeps the arena.
func (s *Server) Kill() { _ = s.shutdown(false) }

func (s *Server) shutdown(removeArena bool) (err error) {
	s.dieOnce.Do(func() {
		s.die()
		s.claim.end()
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

// Failed returns a channel of errors that need an operator, such as joining the wrong cluster or an
// incompatible arena. The receiver should stop the node, which otherwise keeps retrying. While the
// node can still serve, such errors are only logged.
func (s *Server) Failed() <-chan error { return s.failed }

// ErrNotReady is wrapped by the errors that Ready returns.
var ErrNotReady = errors.New("not ready")

// Ready returns nil once the node has a session, a valid lease and its section assignment.
func (s *Server) Ready() error {
	sv := s.serving.Load()
	switch {
	case notify.Closed(s.dying):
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
		return fmt.Errorf("%w: the lease has run out, because the stores have no quorum or are unreachable: see seqctl status", ErrNotReady)
	}
	if closed := sv.Closed(); closed != nil {
		return fmt.Errorf("%w: %s", ErrNotReady, closed.Message)
	}
	if !sv.Told() {
		return fmt.Errorf("%w: waiting for the leader to assign sections", ErrNotReady)
	}
	return nil
}

// notifyChange wakes all waiters after a change of sections, routes or the lease.
func (s *Server) notifyChange() {
	s.changes.Give()
	if !notify.Closed(s.starting) && s.Ready() == nil {
		s.started()
	}
}
