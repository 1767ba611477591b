package admin

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/certs"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/backup/offsite"
	"github.com/seqsvr/seqsvr/storesvr/leader"
	"github.com/seqsvr/seqsvr/storesvr/moves"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

const (
	// nearPeerTimeout limits a call to a store on the same network.
	nearPeerTimeout = 500 * time.Millisecond
	// callRoundTrips is how many round trips a call on a new TLS connection may take.
	callRoundTrips = 5
)

// errNobodyToAsk means that no store address is known.
var errNobodyToAsk = errors.New("no store is available")

// Config configures a Service.
type Config struct {
	leader.Node
	// Dial connects to another store.
	Dial func(addr string) (Conn, error)
	// DialAlloc connects to an AllocSvr in order to restart it. If it is nil, restarts are
	// unavailable.
	DialAlloc func(addr string) (AllocConn, error)
	// RaftTimeout is the election timeout. The shortest allowed lease is derived from it.
	RaftTimeout time.Duration
	// Backups writes this node's scheduled backups.
	Backups *backup.Keeper
	// CheckNoBackups returns an error unless this node's backups allow the cluster to be declared new.
	CheckNoBackups func(context.Context) error
	// Uploads copies them to a bucket. It is nil without one.
	Uploads *offsite.Uploader
	// StoredKeys returns the leader's count of the Set's keys, if it has one.
	StoredKeys func() (keys uint64, counted bool)
	// SpaceKeys returns that count for each space, and its age, which is 0 if it is current.
	SpaceKeys func() (keys []*seqpb.SpaceKeys, age time.Duration)
	// Missing returns the path of a data file that was deleted or replaced while in use, or "".
	Missing func() string
	// Guard authorizes this node's callers. It may be nil.
	Guard *access.Guard
	// Certs are the node's certificates, for the status report. It is nil without TLS.
	Certs *certs.Own
	// Spaces are the spaces that the store's configuration declares.
	Spaces []terms.Space
}

// Conn is the part of another store's Admin service that this package calls.
type Conn interface {
	Status(context.Context, *seqpb.StatusRequest) (*seqpb.StatusReply, error)
	AddStore(context.Context, *seqpb.AddStoreRequest) (*seqpb.StoreChangeReply, error)
	Close() error
}

// AllocConn is the part of an AllocSvr's API that this package calls.
type AllocConn interface {
	GoOnAnew(context.Context, *seqpb.RestartRequest) (*seqpb.SuccessorReply, error)
	Close() error
}

// ask fetches the status from the store at addr. With the flag Local, that store answers
// itself instead of forwarding the request to its leader.
func (c *Config) ask(ctx context.Context, addr string, q *seqpb.StatusRequest) (*seqpb.StatusReply, error) {
	if addr == "" {
		return nil, errNobodyToAsk
	}
	conn, err := c.Dial(addr)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return conn.Status(ctx, q)
}

var (
	_ seqpb.Admin    = (*Service)(nil)
	_ seqpb.Control  = (*Service)(nil)
	_ seqpb.SetAdmin = (*Service)(nil)
)

// New makes a Service, which serves until ctx ends.
func New(ctx context.Context, cfg Config, g *raftnode.Group, l *leader.Leader, m *moves.Service) *Service {
	return &Service{cfg: cfg, ctx: ctx, log: cfg.Logger, group: g, leader: l, moves: m}
}

// Service implements the Admin, SetAdmin and Control services.
type Service struct {
	cfg       Config
	ctx       context.Context
	log       *zap.Logger
	group     *raftnode.Group
	leader    *leader.Leader
	moves     *moves.Service
	redirects atomic.Uint32
	// users serializes changes to the user list, so that concurrent changes do not overwrite each
	// other.
	users sync.Mutex
	// recording serializes the events of AllocSvrs, so that a job is recorded once.
	recording sync.Mutex
	// restarting holds the names of the AllocSvrs that are being restarted.
	restarting sync.Map
}

// peerTimeout limits a call to another store.
func (svc *Service) peerTimeout() time.Duration {
	return nearPeerTimeout + callRoundTrips*svc.group.Speeds().RoundTrip
}

// leading returns a context that ends with the current leadership, or an error if this node is not
// the leader.
func (svc *Service) leading() (context.Context, error) {
	if ctx := svc.leader.Leading(); ctx != nil {
		return ctx, nil
	}
	return nil, raftnode.ErrNotLeader
}

// requireDirectoryLeader returns nil on the leader of the directory Set. On any other store it
// returns an error that redirects the caller.
func (svc *Service) requireDirectoryLeader() error {
	if svc.moves.HasDirectory() {
		_, err := svc.leading()
		return err
	}
	home := svc.moves.Home()
	r := status.Refusal(seqpb.RefusalCode_REFUSAL_NOT_LEADER, "set %q does not have the directory, set %q has", svc.cfg.Set, home)
	if addrs := svc.moves.Addresses(home); len(addrs) > 0 {
		// Rotate through the addresses, because any of the stores may be down.
		r.Leader = addrs[int(svc.redirects.Add(1))%len(addrs)]
	}
	return &status.Refused{Refusal: r}
}

// readDirectory reads the state on the leader of the directory Set, and redirects the caller of any other store.
func (svc *Service) readDirectory(read func(*state.State)) error {
	if err := svc.requireDirectoryLeader(); err != nil {
		return err
	}
	return svc.group.Read(read)
}

// examine reads the state, and refuses the request as invalid if check finds an obstacle there.
func (svc *Service) examine(check func(*state.Meta) error) error {
	var obstacle error
	if err := svc.group.Read(func(st *state.State) { obstacle = check(&st.Meta) }); err != nil || obstacle == nil {
		return err
	}
	return status.Invalidf("%v", obstacle)
}

// refused turns a handler's error into a Refusal in the reply, if the error guarantees that the
// request had no effect. Handlers call it with defer.
func (svc *Service) refused(r **seqpb.Refusal, err *error) {
	if why := svc.leader.RefusalOf(*err); why != nil {
		*r, *err = why, nil
	}
}

// audit records an operator's request and its outcome in the event log. The only read-only requests
// that are audited are backups and exports, because they expose all data.
func (svc *Service) audit(ctx context.Context, kind, about string, r **seqpb.Refusal, err *error) {
	svc.refused(r, err)
	svc.note(ctx, kind, about, "", *r, *err)
}

func (svc *Service) note(ctx context.Context, kind, about, detail string, r *seqpb.Refusal, err error) {
	switch r.GetCode() {
	case seqpb.RefusalCode_REFUSAL_NOT_LEADER, seqpb.RefusalCode_REFUSAL_NOT_READY, seqpb.RefusalCode_REFUSAL_BUSY:
		return // the request was not executed, and the client will retry it
	}
	c := access.From(ctx)
	e := state.Event{Kind: kind, About: about, User: c.User, From: c.Addr, Detail: detail, Failed: err != nil || r != nil}
	switch {
	case err != nil:
		e.Detail = err.Error()
	case r != nil:
		e.Detail = r.Message
	}
	svc.cfg.Events.Note(e)
}
