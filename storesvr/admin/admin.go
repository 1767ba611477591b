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
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/leader"
	"github.com/seqsvr/seqsvr/storesvr/moves"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// peerTimeout bounds asking another node for its view.
const peerTimeout = 500 * time.Millisecond

// errNobodyToAsk: whoever could answer is not known, or cannot be called from here.
var errNobodyToAsk = errors.New("no store is available")

// Config of a Service.
type Config struct {
	leader.Node
	// Dial connects to another store. Nil: status is of this node's own view.
	Dial func(addr string) (Conn, error)
	// DialAlloc connects to an AllocSvr, to restart it. Nil: that cannot be done from here.
	DialAlloc func(addr string) (AllocConn, error)
	// RaftTimeout bounds how short leases may become.
	RaftTimeout time.Duration
	// Backups are those that this node makes by itself.
	Backups *backup.Keeper
	// Missing is reported in the status: see durable.Storage.
	Missing func() string
	// Certs are reported in the status; nil without TLS.
	Certs *certs.Own
	// InitialAdmin is the user created at bootstrap, whom a backup's users replace.
	InitialAdmin string
	// BootstrapsAlone is reported in the status: the store is its own only peer.
	BootstrapsAlone bool
}

// Conn is what a store asks of another one's Admin service.
type Conn interface {
	Status(context.Context, *seqpb.StatusRequest) (*seqpb.StatusReply, error)
	AddStore(context.Context, *seqpb.AddStoreRequest) (*seqpb.StoreChangeReply, error)
	Close() error
}

// AllocConn is what a store asks of an AllocSvr.
type AllocConn interface {
	GoOnAnew(context.Context, *seqpb.RestartRequest) (*seqpb.SuccessorReply, error)
	Close() error
}

// status is what another store says of itself and, if not local, of the others.
func (c *Config) status(ctx context.Context, addr string, local bool) (*seqpb.StatusReply, error) {
	return c.ask(ctx, addr, &seqpb.StatusRequest{Local: local})
}

func (c *Config) ask(ctx context.Context, addr string, q *seqpb.StatusRequest) (*seqpb.StatusReply, error) {
	if c.Dial == nil || addr == "" {
		return nil, errNobodyToAsk
	}
	conn, err := c.Dial(addr)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return conn.Status(ctx, q)
}

// Service answers operators. It is the Admin and the SetAdmin service, put together from one type for each subject.
type Service struct {
	members
	allocs
	thisSet
	directory
	overview
}

var (
	_ seqpb.Admin    = (*Service)(nil)
	_ seqpb.SetAdmin = (*Service)(nil)
)

// New makes a Service, which serves until ctx ends.
func New(ctx context.Context, cfg Config, g *raftnode.Group, l *leader.Leader, m *moves.Service) *Service {
	n := &node{cfg: cfg, ctx: ctx, log: cfg.Logger, group: g, leader: l, moves: m}
	return &Service{members: members{n}, allocs: allocs{node: n}, thisSet: thisSet{n}, directory: directory{n}, overview: overview{n}}
}

// node is what all subjects share.
type node struct {
	cfg    Config
	ctx    context.Context
	log    *zap.Logger
	group  *raftnode.Group
	leader *leader.Leader
	moves  *moves.Service
	// directed counts the calls for the directory that were sent elsewhere.
	directed atomic.Uint32
	// users is held during a change of the user list, so that none overwrites another.
	users sync.Mutex
}

// leading ends with this leadership; an error if this node does not lead.
func (n *node) leading() (context.Context, error) {
	if ctx := n.leader.Leading(); ctx != nil {
		return ctx, nil
	}
	return nil, raftnode.ErrNotLeader
}

// directing refuses what only the directory's leader can do, and names whom to ask.
func (n *node) directing() error {
	if n.moves.HasDirectory() {
		_, err := n.leading()
		return err
	}
	home := n.moves.Home()
	r := status.Refusal(seqpb.RefusalCode_REFUSAL_NOT_LEADER, "set %q does not have the directory, set %q has", n.cfg.Set, home)
	if addrs := n.moves.Addresses(home); len(addrs) > 0 {
		// In turns: any of them may be down.
		r.Leader = addrs[int(n.directed.Add(1))%len(addrs)]
	}
	return &status.Refused{Refusal: r}
}

// refused ends a call: an error that says that nothing was done is the reply's refusal.
func (n *node) refused(r **seqpb.Refusal, err *error) {
	if why := n.leader.RefusalOf(*err); why != nil {
		*r, *err = why, nil
	}
}

// noted is refused, and writes down who wanted to change what, from where, and what came of
// it. What only tells something is not written down, but for a backup, which has everything.
func (n *node) noted(ctx context.Context, kind, about string, r **seqpb.Refusal, err *error) {
	n.refused(r, err)
	n.note(ctx, kind, about, "", *r, *err)
}

func (n *node) note(ctx context.Context, kind, about, detail string, r *seqpb.Refusal, err error) {
	switch r.GetCode() {
	case seqpb.RefusalCode_REFUSAL_NOT_LEADER, seqpb.RefusalCode_REFUSAL_NOT_READY, seqpb.RefusalCode_REFUSAL_BUSY:
		return // nobody has tried; the caller asks another store
	}
	c := access.From(ctx)
	e := state.Event{Kind: kind, About: about, User: c.User, From: c.Addr, Detail: detail, Failed: err != nil || r != nil}
	switch {
	case err != nil:
		e.Detail = err.Error()
	case r != nil:
		e.Detail = r.Message
	}
	n.cfg.Events.Note(e)
}
