package moves

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/backoff"
	"github.com/seqsvr/seqsvr/internal/clock"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/wire/leaderconn"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/leader"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

const (
	// bootstrapPause is the delay after a failed request to the directory during bootstrap. It
	// doubles up to bootstrapPauseMax.
	bootstrapPause    = 200 * time.Millisecond
	bootstrapPauseMax = 5 * time.Second
)

// Config configures a Service.
type Config struct {
	leader.Node
	// Directory lists the store addresses of the directory Set. It is empty on the directory Set
	// itself.
	Directory []string
	// FreezeTimeout and PartKeys are described in storesvr.Config.
	FreezeTimeout time.Duration
	PartKeys      int
	// Dial connects to other stores. If it is nil, this node can call only itself.
	Dial func(addr string) (Conn, error)
	// Free returns the free space on this node's disk, in bytes. It is nil if that is unknown.
	Free func() (uint64, error)
	// Clock is the machine's clock. It is optional.
	Clock clock.Clock
	// AtStep is a test hook. If set, it is called before each step of a migration that this node
	// coordinates.
	AtStep func(step string)
}

// Conn is a client of another store's Sets service.
type Conn interface {
	Directory(context.Context, *seqpb.DirectoryRequest) (*seqpb.DirectoryReply, error)
	Command(context.Context, *seqpb.SetCommandRequest) (*seqpb.SetCommandReply, error)
	Export(context.Context, *seqpb.ExportRequest) (*seqpb.ExportReply, error)
	PartState(context.Context, *seqpb.PartStateRequest) (*seqpb.PartStateReply, error)
	Verdict(context.Context, *seqpb.VerdictRequest) (*seqpb.VerdictReply, error)
	Announce(context.Context, *seqpb.AnnounceRequest) (*seqpb.AnnounceReply, error)
	Close() error
}

// Service serves the requests of other Sets, and provides the leader's background tasks for
// migrations.
type Service struct {
	cfg     Config
	group   *raftnode.Group
	others  *leaderconn.Conns[Conn]
	ctx     context.Context
	log     *zap.Logger
	leader  *leader.Leader
	changed *notify.Signal
	counts  Counts

	driven sync.Map
	// firstSet is the latest announcement of the first Set to this store. The Set map lacks it until this Set has
	// found the first Set at the announced addresses.
	firstSet atomic.Pointer[seqpb.AnnounceRequest]
	// These semaphores limit the concurrent long polls and commands from other Sets.
	setWaits, setCommands chan struct{}
}

// New makes a Service, which serves until ctx ends.
func New(ctx context.Context, cfg Config, g *raftnode.Group, l *leader.Leader) *Service {
	svc := &Service{
		cfg: cfg, group: g, ctx: ctx, log: cfg.Logger, leader: l, changed: cfg.Changed, counts: newCounts(),
		setWaits: make(chan struct{}, setWaitsMax), setCommands: make(chan struct{}, setCommandsMax),
	}
	svc.others = leaderconn.New(func(addr string) (Conn, error) {
		switch {
		case addr == cfg.Self.RPCAddr:
			return ownStore{svc}, nil
		case cfg.Dial == nil:
			return nil, errors.New("this node cannot call other stores")
		}
		return cfg.Dial(addr)
	})
	return svc
}

// Close ends the connections to other Sets.
func (svc *Service) Close() { svc.others.Close() }

// Duties returns the leader's background tasks. One recovers stalled migrations, one deletes
// records that have migrated away, and one announces the Set. The fourth coordinates migrations on the
// directory Set, and polls for Set map updates on any other Set.
func (svc *Service) Duties() []leader.Duty {
	duty := func(run func(*driver)) leader.Duty {
		return func(ctx context.Context, log *zap.Logger) { run(&driver{svc: svc, ctx: ctx, log: log}) }
	}
	return []leader.Duty{
		duty((*driver).resolveParts),
		duty((*driver).sweepLoop),
		duty((*driver).keepAnnouncing),
		duty(func(d *driver) {
			if svc.HasDirectory() {
				d.driveMoves()
				return
			}
			d.followMap()
		}),
	}
}

type driver struct {
	svc *Service
	ctx context.Context
	log *zap.Logger
	// closedNoted is set once the audit log has been told of a Set with stale ranges.
	closedNoted bool
}

// AwaitDirectory requests the cluster's settings from the directory, and retries until it gets a
// valid reply. Only the leader may answer, because a Set that replaces a lost one takes its ranges from
// that map, and a follower may not know of the last migrated chunk.
func (svc *Service) AwaitDirectory(ctx context.Context, log *zap.Logger) (*seqpb.DirectoryReply, sets.Published, error) {
	q := &seqpb.DirectoryRequest{MaxVersion: state.MaxVersion, Cluster: svc.cfg.Cluster, Linearizable: true}
	for pauses := 0; ; pauses++ {
		rep, err := askAt(ctx, svc, "", svc.cfg.Directory, setCallTimeout, Conn.Directory, q)
		var p sets.Published
		if err == nil {
			if p, err = codec.DecodePublished(rep.Published); err == nil && p.Home == svc.cfg.Set {
				err = fmt.Errorf("the directory is in a set of this name, %q: choose another", svc.cfg.Set)
			}
		}
		if err == nil {
			return rep, p, nil
		}
		if ctx.Err() != nil {
			return nil, p, ctx.Err()
		}
		again := backoff.Policy{First: bootstrapPause, Longest: bootstrapPauseMax}.Delay(pauses)
		log.Warn("this set is not bootstrapped yet: it is waiting for the cluster ID from the directory",
			zap.Strings("directory", svc.cfg.Directory), zap.Duration("again_in", again), zap.Error(err))
		if !notify.Pause(ctx, again) {
			return nil, p, ctx.Err()
		}
	}
}
