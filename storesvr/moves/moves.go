package moves

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/stores"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/leader"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

const (
	// foundPause follows a directory that did not answer; it doubles up to foundPauseMax.
	foundPause    = 200 * time.Millisecond
	foundPauseMax = 5 * time.Second
)

// Config of a Service.
type Config struct {
	leader.Node
	// ClusterID that the directory's cluster must have, if it is known.
	ClusterID string
	// Directory has addresses of the Set that has the directory; empty if it is this one.
	Directory []string
	// FreezeTimeout and PartKeys: see storesvr.Config.
	FreezeTimeout time.Duration
	PartKeys      int
	// Dial connects to other stores. Nil: there are none.
	Dial func(addr string) (Conn, error)
	// Free bytes of this node's disk; nil: not known.
	Free func() (uint64, error)
	// AtStep, if set, is called before each step of a move that this node drives: for tests.
	AtStep func(step string)
}

// Conn is the Sets service of a store.
type Conn interface {
	Directory(context.Context, *seqpb.DirectoryRequest) (*seqpb.DirectoryReply, error)
	Command(context.Context, *seqpb.SetCommandRequest) (*seqpb.SetCommandReply, error)
	Export(context.Context, *seqpb.ExportRequest) (*seqpb.ExportReply, error)
	PartState(context.Context, *seqpb.PartStateRequest) (*seqpb.PartStateReply, error)
	Verdict(context.Context, *seqpb.VerdictRequest) (*seqpb.VerdictReply, error)
	Close() error
}

// Service answers other Sets, and has what a leader does about them.
type Service struct {
	*client
	ctx     context.Context
	log     *zap.Logger
	leader  *leader.Leader
	changed *notify.Signal
	counts  Counts

	// driven has the progress of each move that this node drives.
	driven sync.Map
	// setWaits and setCommands bound what other Sets ask for.
	setWaits, setCommands chan struct{}
}

// New makes a Service, which serves until ctx ends.
func New(ctx context.Context, cfg Config, g *raftnode.Group, l *leader.Leader) *Service {
	svc := &Service{
		client: &client{cfg: cfg, group: g}, ctx: ctx, log: cfg.Logger, leader: l, changed: cfg.Changed, counts: newCounts(),
		setWaits: make(chan struct{}, setWaitsMax), setCommands: make(chan struct{}, setCommandsMax),
	}
	svc.others = stores.New(func(addr string) (Conn, error) {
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

// Duties are what a leader does about other Sets: it ends parts that stand still, sweeps
// leftovers, and drives moves, or follows the map if another Set has the directory.
func (svc *Service) Duties() []leader.Duty {
	duty := func(run func(*driver)) leader.Duty {
		return func(ctx context.Context, log *zap.Logger) { run(&driver{svc: svc, ctx: ctx, log: log}) }
	}
	return []leader.Duty{
		duty((*driver).resolveParts),
		duty((*driver).sweepLoop),
		duty(func(d *driver) {
			if svc.HasDirectory() {
				d.driveMoves()
				return
			}
			d.followMap()
		}),
	}
}

// driver is what one leadership does about other Sets.
type driver struct {
	svc *Service
	ctx context.Context
	log *zap.Logger
}

// AwaitDirectory asks the directory of which cluster this Set is, until there is an
// answer that fits.
func (svc *Service) AwaitDirectory(ctx context.Context, log *zap.Logger) (*seqpb.DirectoryReply, sets.Published, error) {
	again := foundPause
	for {
		rep, err := askAt(ctx, svc.client, "", svc.cfg.Directory, setCallTimeout, func(ctx context.Context, c Conn) (*seqpb.DirectoryReply, error) {
			return c.Directory(ctx, &seqpb.DirectoryRequest{MaxVersion: state.MaxVersion, Cluster: svc.cfg.Cluster, ClusterId: svc.cfg.ClusterID})
		})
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
		log.Warn("this set is not bootstrapped yet: it is waiting for the cluster ID from the directory",
			zap.Strings("directory", svc.cfg.Directory), zap.Duration("again_in", again), zap.Error(err))
		if !notify.Pause(ctx, again) {
			return nil, p, ctx.Err()
		}
		again = min(2*again, foundPauseMax)
	}
}
