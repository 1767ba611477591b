package storelink

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/clock"
	"github.com/seqsvr/seqsvr/internal/lease"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/wire/commitstream"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// StoreConn is a connection to one StoreSvr.
type StoreConn interface {
	// Session opens the session stream, which lasts until ctx ends.
	Session(ctx context.Context) (SessionStream, error)
	// CommitStream returns a new stream of batches, which may connect lazily.
	CommitStream() commitstream.Stream
	Read(ctx context.Context, req *seqpb.ReadRequest) (*seqpb.ReadReply, error)
	ReadGaps(ctx context.Context, req *seqpb.ReadGapsRequest) (*seqpb.ReadGapsReply, error)
	Founding(ctx context.Context, req *seqpb.FoundingRequest) (*seqpb.FoundingReply, error)
	Close() error
}

// SessionStream is the client's end of Store.Session. Send and Recv are each
// called from one goroutine.
type SessionStream interface {
	Send(*seqpb.SessionUp) error
	Recv() (*seqpb.SessionDown, error)
	CloseSend() error
}

// DialStore connects to the StoreSvr at addr. It must not block for long.
type DialStore func(addr string) (StoreConn, error)

// Config configures a Session.
type Config struct {
	Peer   Peer
	Stores []string
	// Routed, if it is set, leads the session to its Set while none of Stores answers.
	Routed func() Routed
	Dial   DialStore
	// Resume identifies an existing session to continue. If its session ID is 0, a new session is
	// registered.
	Resume Identity
	// Arena persists the session's latest batch and heartbeat numbers across process restarts.
	Arena   *arena.Arena
	Handler Handler
	Clock   clock.Clock
	Logger  *zap.Logger
	// Jitter randomizes backoff delays. If it is nil, they are not randomized.
	Jitter func(time.Duration) time.Duration
	// ShortOfCPU, if it is set, reports whether the node's callers are queueing for the CPU.
	ShortOfCPU func() bool
	// Bugs injects defects into the lease logic. Only tests may set it.
	Bugs lease.Bugs
}

// Handler reacts to session events. Its methods are called in order from one goroutine. They must
// not block for more than a few milliseconds, because they delay heartbeats.
type Handler interface {
	// Welcomed is called when the leader accepts the session, and must persist the session's
	// identity. If it returns an error, the session reconnects.
	Welcomed(w *seqpb.Welcome) error
	// Directed receives the complete list of the sections that the session owns.
	Directed(d *seqpb.Directive)
	// Routed receives the full route table at the start of a stream, and deltas afterwards. It
	// returns an error if it cannot apply the update.
	Routed(t *seqpb.RouteTable) error
	// Held receives keys that still have reserved numbers: those of a failed node whose sections this
	// session now owns, and those of a space that has become exact.
	Held(keys []*seqpb.KeyRef)
	// Admitted is called with the list of authorized users whenever that list changes.
	Admitted(users []byte)
	// Renewed is called once per stream, when its first heartbeat renews the lease.
	Renewed()
	// Lost is called when the session has ended and owns nothing. It must stop serving before it
	// returns. A new session follows.
	Lost(reason string)
	// Outdated is called after Handler.Lost if the arena is stale: the stores have seen batches or
	// heartbeats that the arena has no record of. The Handler must stop using that arena. A new
	// session follows.
	Outdated(reason string)
	// Ended is called when Session.Leave has completed, or the session was lost while leaving.
	Ended()
	// Outlived is called if the stores were wiped and bootstrapped again during the session. It
	// returns nil to register a new session, or an error to stop this process from serving.
	Outlived(ids string) error
	// Refused is called when a store rejects this process's configuration.
	Refused(err *RefusedError)
	// Load adds the node's load statistics to an outgoing heartbeat.
	Load(hb *seqpb.Heartbeat)
}

// Session maintains an AllocSvr's lease with its stores. Close stops its goroutines.
type Session struct {
	cfg Config
	log *zap.Logger

	// lease is nil until the first handshake completes. Only the session's state machine renews it.
	lease     atomic.Pointer[lease.Holder]
	heartbeat atomic.Int64
	// clusterVersion is the Set's cluster version, as reported by the leader.
	clusterVersion atomic.Uint32
	growth         atomic.Uint64
	requestsSince  atomic.Int64
	// throttle learns of other nodes' callers from the leader's replies.
	throttle admission.Throttle
	reads    *ReadQueue
	// recoveredElsewhere is set once the routes have led to recovered stores. Only findStores uses it.
	recoveredElsewhere bool

	mu       sync.Mutex
	link     *link          // nil while there is no leader
	linkedAt time.Time      // when link last changed
	changed  *notify.Signal // given whenever link changes
	seq      terms.BatchSeq // sequence number of the last batch sent

	events           chan event
	recheckBootstrap chan struct{}
	cancel           context.CancelFunc
	done             chan struct{}
	wg               sync.WaitGroup
}

// link is the connection to the current leader, with the session identity that the leader
// confirmed.
type link struct {
	id   Identity
	addr string
	// store is the leader's node name.
	store string
	conn  StoreConn
	gen   uint64
	// timeout limits each call, because a reply can be lost while the stream stays healthy.
	timeout time.Duration
	// ctx is canceled when the session disconnects from this leader, which ends all RPCs to it.
	ctx context.Context

	// stream carries the batches, and is nil until one is sent. It is guarded by Session.mu.
	stream *batchStream
}

// NewSession returns a session that is idle until Start. cfg.Stores must not be empty.
func NewSession(cfg Config) *Session {
	s := &Session{
		cfg:              cfg,
		log:              cfg.Logger,
		changed:          notify.NewSignal(),
		events:           make(chan event, 16),
		recheckBootstrap: make(chan struct{}, 1),
		done:             make(chan struct{}),
	}
	s.reads = NewReadQueue(s.sendRead)
	return s
}

// Start starts connecting to the leader.
func (s *Session) Start() {
	ctx, cancel := context.WithCancel(context.Background())
	s.cancel = cancel
	go s.run(ctx)
}

// Close disconnects without notifying the leader, and waits for the session's goroutines to exit.
// Session.Start must have been called.
func (s *Session) Close() {
	s.cancel()
	<-s.done
	s.reads.Close()
}

// Leave asks the leader to move all sections off this node. Handler.Ended is called when that is
// done.
func (s *Session) Leave(reason string) {
	select {
	case s.events <- event{leave: reason}:
	case <-s.done:
	}
}

// Report sends the next heartbeat at once, so that the leader learns of a change in Handler.Load.
func (s *Session) Report() {
	select {
	case s.events <- event{report: true}:
	case <-s.done:
	}
}

// Abandon drops the session without releasing its sections, which then fail over as after a machine
// loss. A new session follows unless the node was leaving. Abandon does not block, and returns
// false if the session's event queue is full.
func (s *Session) Abandon(reason string) bool {
	select {
	case s.events <- event{abandon: reason}:
		return true
	default:
		return false
	}
}

// Alive reports whether the lease is valid now. All lease checks go through it. The lease ends here
// before the leader may reassign the node's sections, so a former owner issues no number after its
// successor has issued a higher one.
func (s *Session) Alive() bool {
	h := s.lease.Load()
	return h != nil && h.Valid(s.cfg.Clock.Now())
}

// Remaining returns the time left on the lease, or 0 if it has expired.
func (s *Session) Remaining() time.Duration {
	h, now := s.lease.Load(), s.cfg.Clock.Now()
	if h == nil || h.Deadline() <= now {
		return 0
	}
	return h.Deadline() - now
}

// Heartbeat returns the round-trip time of the last acknowledged heartbeat.
func (s *Session) Heartbeat() time.Duration { return time.Duration(s.heartbeat.Load()) }

// ClusterVersion is the Set's cluster version, as the leader last reported it.
func (s *Session) ClusterVersion() uint32 { return s.clusterVersion.Load() }

// Leader returns the address of the current leader, or "" if the session is not connected to one.
func (s *Session) Leader() string {
	if l, _ := s.linkNow(); l != nil {
		return l.addr
	}
	return ""
}

// LeaderNode returns the current leader's node name, or "" if it is unknown.
func (s *Session) LeaderNode() string {
	if l, _ := s.linkNow(); l != nil {
		return l.store
	}
	return ""
}

// LeaderFor returns how long the session has been connected to the current leader, or 0 if it has none.
func (s *Session) LeaderFor() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.link == nil {
		return 0
	}
	return time.Since(s.linkedAt)
}

// RequestsSince returns a time in Unix ms, as reported by the stores. They remember every request
// ID that was used in an exact space after that time.
func (s *Session) RequestsSince() uint64 { return uint64(max(0, s.requestsSince.Load())) }

func (s *Session) setLink(k *link) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.link == k {
		return
	}
	s.link, s.linkedAt = k, time.Now()
	s.changed.Give()
}

// ErrNoLeader means that no store leader is currently known.
var ErrNoLeader = errors.New("no leader of the store group is reachable")

func (s *Session) linkNow() (*link, <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.link, s.changed.Wait()
}

// checkRefusal converts a store's rejection to an error, and reconnects if the rejection requires
// it.
func (s *Session) checkRefusal(l *link, r *seqpb.Refusal) error {
	if r == nil || r.Code == seqpb.RefusalCode_REFUSAL_NONE {
		return nil
	}
	err := fmt.Errorf("store %s: %v: %s", l.addr, r.Code, r.Message)
	switch r.Code {
	case seqpb.RefusalCode_REFUSAL_NOT_LEADER, seqpb.RefusalCode_REFUSAL_SESSION_EXPIRED,
		seqpb.RefusalCode_REFUSAL_WRONG_CLUSTER, seqpb.RefusalCode_REFUSAL_WRONG_FOUNDING:
		s.giveUp(l, err)
	}
	return err
}

// giveUp forces a reconnection, unless the given connection has already been replaced.
func (s *Session) giveUp(l *link, err error) {
	s.post(l.ctx, event{gen: l.gen, broken: err})
}

// Growth returns how much the Set's counters have increased in total, as the stores last reported
// it in a batch reply. The value stays available after the session ends.
func (s *Session) Growth() uint64 { return s.growth.Load() }
