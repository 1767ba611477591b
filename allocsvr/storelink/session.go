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
	"github.com/seqsvr/seqsvr/internal/clock"
	"github.com/seqsvr/seqsvr/internal/lease"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// StoreConn is a connection to one StoreSvr.
type StoreConn interface {
	// Session opens the session's stream; ctx is that of the whole stream.
	Session(ctx context.Context) (SessionStream, error)
	Execute(ctx context.Context, req *seqpb.ExecuteRequest) (*seqpb.ExecuteReply, error)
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

// Config of a Session.
type Config struct {
	Peer   Peer
	Stores []string
	Dial   DialStore
	// Resume is the identity to resume; its Session is 0 to register anew.
	Resume  Identity
	Memory  Memory
	Handler Handler
	Clock   clock.Clock
	Logger  *zap.Logger
	// Jitter spreads back-offs; nil leaves them as they are.
	Jitter func(time.Duration) time.Duration
	// Bugs is for fault-injection tests.
	Bugs lease.Bugs
}

// Memory outlives the process: it is the arena.
type Memory interface {
	Note(terms.SessionID, arena.Progress)
	Progress() arena.Progress
}

// Handler carries out what the session learns. Its methods are called from one
// goroutine, in order; none may block for longer than a few milliseconds, since
// heartbeats wait meanwhile.
type Handler interface {
	// Welcomed persists the identity before anything is done in its name. With
	// an error the stream is given up and another tried.
	Welcomed(w *seqpb.Welcome) error
	// Directed is told the whole truth of what the session owns.
	Directed(d *seqpb.Directive)
	// Routed is told what has changed of the routes since it was told last on the
	// stream, at first all. An error says that it could make nothing of it.
	Routed(t *seqpb.RouteTable) error
	// Held tells keys that the last owner of some of the session's sections had when it was lost.
	Held(keys []*seqpb.KeyRef)
	// Admitted is told who may do what, when it has changed since the Welcome.
	Admitted(users []byte)
	// Renewed: the lease holds again after a stream was opened; not told each time it is renewed.
	Renewed()
	// Lost: the session is over; nothing is owned any more. Serving stops
	// before it returns. A new session will follow.
	Lost(reason string)
	// Outdated: the store group was told more by the session than this process remembers,
	// so its memory is an old copy. It is to be set aside; Lost comes first, and another session follows.
	Outdated(reason string)
	// Ended: the leader said goodbye after Leave, or there was nothing to leave.
	Ended()
	// Outlived: the Set was founded anew since the session began. It answers nil if nothing
	// is kept of the session, which is then forgotten, and else why this process may not serve.
	Outlived(foundings string) error
	// Refused: this process must not run as it is configured.
	Refused(err *RefusedError)
	// Load fills in what a heartbeat reports.
	Load(hb *seqpb.Heartbeat)
}

// Session keeps one session alive. It owns its goroutines; Close ends them.
type Session struct {
	cfg Config
	log *zap.Logger

	// lease is nil until the first Welcome. The machine renews it, callers read it.
	lease atomic.Pointer[lease.Holder]
	// heartbeat is how long the last one that was answered took.
	heartbeat atomic.Int64
	// clusterVersion is the Set's, as the leader reported it; 0 means 1.
	clusterVersion atomic.Uint32
	growth         atomic.Uint64
	// requestsSince is the last state.Reply.RequestsSinceMS.
	requestsSince atomic.Int64

	mu      sync.Mutex
	link    *link          // nil while there is no leader
	changed chan struct{}  // closed when link changes, and replaced
	seq     terms.BatchSeq // of the last batch sent

	events chan event
	// doubt has room for one: ask the stores for their foundings now.
	doubt  chan struct{}
	cancel context.CancelFunc
	done   chan struct{}
	wg     sync.WaitGroup // stream goroutines
}

// link is the attached stream's connection, with the identity that it was welcomed under.
type link struct {
	id   Identity
	addr string
	// store is the leader's node name; released leaders do not report it.
	store string
	conn  StoreConn
	gen   uint64
	// patience bounds one call: an answer may be lost without the stream noticing.
	patience time.Duration
	// ctx ends when the stream is given up, and with it every call on the link.
	ctx context.Context

	// stream carries the link's batches; nil if none is open. Session.mu guards it.
	stream *batchStream
}

// NewSession makes a session that does nothing yet. cfg.Stores must not be empty.
func NewSession(cfg Config) *Session {
	if cfg.Logger == nil {
		cfg.Logger = zap.NewNop()
	}
	return &Session{
		cfg:     cfg,
		log:     cfg.Logger,
		changed: make(chan struct{}),
		events:  make(chan event, 16),
		doubt:   make(chan struct{}, 1),
		done:    make(chan struct{}),
	}
}

// Start begins to look for the leader.
func (s *Session) Start() {
	ctx, cancel := context.WithCancel(context.Background())
	s.cancel = cancel
	go s.run(ctx)
}

// Close drops the stream without a word and waits for the goroutines. Call it once Start was.
func (s *Session) Close() {
	s.cancel()
	<-s.done
}

// Leave asks the leader to move everything away; Handler.Ended follows.
func (s *Session) Leave(reason string) {
	select {
	case s.events <- event{leave: reason}:
	case <-s.done:
	}
}

// Abandon gives the session up, as if its memory were lost: Handler.Lost follows,
// and another session, or Handler.Ended if it was leaving. It does not wait: false
// if the session is too busy to hear it now.
func (s *Session) Abandon(reason string) bool {
	select {
	case s.events <- event{abandon: reason}:
		return true
	default:
		return false
	}
}

// Alive tells whether the lease holds now. It is the one lease check there is.
func (s *Session) Alive() bool {
	h := s.lease.Load()
	return h != nil && h.Valid(s.cfg.Clock.Now())
}

// Remaining is for how long the lease still holds; 0 when it does not.
func (s *Session) Remaining() time.Duration {
	h, now := s.lease.Load(), s.cfg.Clock.Now()
	if h == nil || h.Deadline() <= now {
		return 0
	}
	return h.Deadline() - now
}

// Heartbeat is how long the last one took that was answered.
func (s *Session) Heartbeat() time.Duration { return time.Duration(s.heartbeat.Load()) }

// Leader is the address of the leader that the session is attached to; "" for none.
func (s *Session) Leader() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.link == nil {
		return ""
	}
	return s.link.addr
}

// LeaderNode is that leader's node name, if it is known.
func (s *Session) LeaderNode() string {
	if l, _ := s.linkNow(); l != nil {
		return l.store
	}
	return ""
}

// RequestsSince is the time (Unix ms) from which the stores know all request IDs of exact
// spaces, as of the last allocation in one.
func (s *Session) RequestsSince() uint64 { return uint64(max(0, s.requestsSince.Load())) }

func (s *Session) setLink(k *link) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.link == k {
		return
	}
	s.link = k
	close(s.changed)
	s.changed = make(chan struct{})
}

// ErrNoLeader: no leader of the StoreSvr group is known at the moment.
var ErrNoLeader = errors.New("no leader of the store group is reachable")

func (s *Session) linkNow() (*link, <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.link, s.changed
}

// await waits until there is a leader.
func (s *Session) await(ctx context.Context) (*link, error) {
	for {
		l, changed := s.linkNow()
		if l != nil {
			return l, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: %w", ErrNoLeader, ctx.Err())
		}
	}
}

// call bounds ctx by the life of the link, and by its patience.
func (l *link) call(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, l.patience)
	stop := context.AfterFunc(l.ctx, cancel)
	return ctx, func() { stop(); cancel() }
}

// Read asks what the durable tier knows of keys. away are the indices of those
// that the Set may not speak for now. It does not wait for a leader.
func (s *Session) Read(ctx context.Context, keys []terms.Key) (vals []terms.Seq, away []int, err error) {
	vals, _, away, err = s.Lookup(ctx, keys)
	return vals, away, err
}

// Lookup is Read, and also returns a list for terms.PresenceAt.
func (s *Session) Lookup(ctx context.Context, keys []terms.Key) (vals []terms.Seq, presence []uint32, away []int, err error) {
	return s.lookup(ctx, keys, false)
}

// LookupExact is Lookup for a caller who need not own the keys. away also lists those
// that their owner has reserved.
func (s *Session) LookupExact(ctx context.Context, keys []terms.Key) (vals []terms.Seq, presence []uint32, away []int, err error) {
	return s.lookup(ctx, keys, true)
}

func (s *Session) lookup(ctx context.Context, keys []terms.Key, anyNode bool) (vals []terms.Seq, presence []uint32, away []int, err error) {
	l, _ := s.linkNow()
	if l == nil {
		return nil, nil, nil, ErrNoLeader
	}
	req := &seqpb.ReadRequest{ClusterId: l.id.ClusterID, Founding: l.id.Founding, AnyNode: anyNode, Keys: make([]*seqpb.KeyRef, len(keys))}
	for i, k := range keys {
		req.Keys[i] = keyRef(k)
	}
	ctx, done := l.call(ctx)
	defer done()
	rep, err := l.conn.Read(ctx, req)
	if err != nil {
		return nil, nil, nil, fmt.Errorf("store %s: read: %w", l.addr, err)
	}
	if err := s.checkRefusal(l, rep.Refusal); err != nil {
		return nil, nil, nil, err
	}
	if len(rep.Value) != len(keys) {
		return nil, nil, nil, fmt.Errorf("store %s: read: %d values for %d keys", l.addr, len(rep.Value), len(keys))
	}
	vals = make([]terms.Seq, len(keys))
	for i, v := range rep.Value {
		vals[i] = terms.Seq(v)
	}
	for _, i := range rep.Elsewhere {
		if int(i) >= len(keys) {
			return nil, nil, nil, fmt.Errorf("store %s: read: key %d of %d is elsewhere", l.addr, i, len(keys))
		}
		away = append(away, int(i))
	}
	return vals, rep.Presence, away, nil
}

// ErrElsewhere: the Set may not speak for the key now.
var ErrElsewhere = errors.New("the key's range belongs to another set, or is migrating to one")

// ReadGaps asks for the declared holes of keys. It does not wait for a leader.
func (s *Session) ReadGaps(ctx context.Context, keys ...terms.Key) ([]*seqpb.Gap, error) {
	l, _ := s.linkNow()
	if l == nil {
		return nil, ErrNoLeader
	}
	ctx, done := l.call(ctx)
	defer done()
	req := &seqpb.ReadGapsRequest{Keys: make([]*seqpb.KeyRef, len(keys))}
	for i, k := range keys {
		req.Keys[i] = keyRef(k)
	}
	rep, err := l.conn.ReadGaps(ctx, req)
	if err != nil {
		return nil, fmt.Errorf("store %s: read gaps: %w", l.addr, err)
	}
	if err := s.checkRefusal(l, rep.Refusal); err != nil {
		return nil, err
	}
	if rep.Elsewhere {
		return nil, ErrElsewhere
	}
	return rep.Gaps, nil
}

func keyRef(k terms.Key) *seqpb.KeyRef {
	return &seqpb.KeyRef{Space: uint32(k.Space), Hi: k.Hi, Lo: k.Lo}
}

// checkRefusal turns a refusal into an error, and gives the link up when it
// says that this store is not, or no longer, the one to talk to.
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

// giveUp has the stream of a link replaced, unless that happened already.
func (s *Session) giveUp(l *link, err error) {
	s.post(l.ctx, event{gen: l.gen, broken: err})
}

// Growth is the Set's total counter growth as of the last batch. It outlives the session.
func (s *Session) Growth() uint64 { return s.growth.Load() }
