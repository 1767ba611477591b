package storesvr

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/certs/expiry"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/storesvr/admin"
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/backup/offsite"
	"github.com/seqsvr/seqsvr/storesvr/leader"
	"github.com/seqsvr/seqsvr/storesvr/moves"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/durable"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/logwriter"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

const (
	// quiesceMax limits how long a stopping node waits for its streams to end.
	quiesceMax = 5 * time.Second
)

// Node is a running StoreSvr.
type Node struct {
	cfg       Config
	st        durable.Storage
	log       *zap.Logger
	group     *raftnode.Group
	changed   *notify.Signal
	leader    *leader.Leader
	moves     *moves.Service
	admin     *admin.Service
	backups   *backup.Keeper
	uploads   *offsite.Uploader
	clusterID atomic.Pointer[string]

	// ctx ends when the node begins to stop.
	ctx    context.Context
	cancel context.CancelFunc
	census *census

	stopping sync.Once
	stopErr  error
	wg       sync.WaitGroup
	failed   chan error
}

// Start runs a node on the given storage, which the node closes when it stops. If Start fails, it
// closes the storage and the transport.
func Start(cfg Config, st durable.Storage, tr logwriter.Network) (*Node, error) {
	sections, spaces := cfg.Sections, cfg.Spaces
	if len(cfg.Directory) > 0 {
		spaces = nil // an added Set fetches its key spaces from the directory Set
	}
	cfg = cfg.withDefaults()
	policy := backup.Retention{Prefix: backup.FilePrefix(cfg.Set, cfg.ID), Every: cfg.BackupEvery, Keep: cfg.BackupKeep}
	uploads, badURL := offsite.New(cfg.BackupDir, cfg.BackupURL, policy, cfg.Logger)
	if err := cmp.Or(cfg.validate(), badURL); err != nil {
		return nil, errors.Join(err, tr.Close(), st.Close())
	}
	cfg.Logger = cfg.Logger.With(zap.String("set", cfg.Set), zap.String("store", cfg.ID))
	changed := notify.NewSignal()
	groupConfig := cfg.raftNode(changed)
	lost := &lostData{possible: cfg.MayHaveLostData, added: len(cfg.Directory) > 0}
	groupConfig.LostData = lost.result
	group, err := raftnode.Start(groupConfig, st, tr)
	if err != nil {
		return nil, err
	}
	n := &Node{
		cfg: cfg, st: st, log: cfg.Logger, group: group, changed: changed, uploads: uploads,
		failed: make(chan error, 1),
	}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	own := cfg.node(changed)
	n.backups = cfg.newKeeper(n.checkRoomForBackup, backupSource{group, n})
	n.leader = leader.New(n.ctx, leader.Config{
		Node: own, Peers: cfg.Peers, Placement: cfg.Placement, Clock: cfg.Clock, Probe: cfg.Probe, NewerBackup: n.newerBackup,
		RequestsMax:  cfg.RequestIDs,
		AskOtherSets: func(ctx context.Context, log *zap.Logger) error { return n.moves.AskOtherSets(ctx, log) },
	}, group)
	if err := n.leader.CheckFile(sections, spaces); err != nil {
		n.cancel()
		return nil, errors.Join(fmt.Errorf("storesvr: %w", err), group.Close(context.Background(), false))
	}
	n.moves = moves.New(n.ctx, moves.Config{
		Node: own, Directory: cfg.Directory, FreezeTimeout: cfg.FreezeTimeout, PartKeys: cfg.PartKeys,
		Dial: cfg.DialSets, Free: st.Free, Clock: cfg.Clock, AtStep: cfg.atStep,
	}, group, n.leader)
	n.census = newCensus(group, n.leader.Counts().Ops.Load)
	n.admin = admin.New(n.ctx, admin.Config{
		Node: own, Dial: cfg.DialAdmin, DialAlloc: cfg.DialAlloc, RaftTimeout: cfg.RaftTimeout,
		Guard: cfg.Guard, Backups: n.backups, Missing: st.Missing, Certs: cfg.Certs,
		Spaces: cfg.Spaces, Uploads: uploads, StoredKeys: n.census.Keys,
		SpaceKeys: n.census.Spaces, CheckNoBackups: n.cfg.CheckNoBackups,
	}, group, n.leader, n.moves)
	n.wg.Go(n.runBackups)
	n.wg.Go(func() { n.askDirectory(lost) })
	n.wg.Go(n.warnOfIgnoredSettings)
	n.wg.Go(func() { expiry.Log(n.ctx, cfg.Certs, n.log) })
	n.wg.Go(func() { own.Events.Run(n.ctx, n.moves.Note) })
	n.wg.Go(func() {
		duties := append(n.moves.Duties(), n.admin.HandOverIfUnreached, n.admin.HandOverIfOutpaced, n.enableVersion,
			n.recordGrowth, n.closeIfBehindBucket, n.updateRaftAddress, n.census.Run)
		n.leader.Run(n.bootstrapCommands, duties...)
	})
	n.Supervise(n.awaitFailure)
	if cfg.Guard != nil {
		n.learnUsers()
		n.wg.Go(n.followUsers)
	}
	n.wg.Go(n.admin.Announce)
	n.log.Info("store started", zap.Uint64("applied", n.group.Status().Applied), zap.String("raft", n.cfg.RaftAddr))
	return n, nil
}

// bootstrapped reports whether this node has ever applied the first command of its Set. After a crash,
// the identity knows that before the state does.
func (n *Node) bootstrapped() (yes bool) {
	_ = n.group.Read(func(st *state.State) { yes = st.Meta.Genesis.Sections != 0 })
	return yes || n.st.Identity.Identity().BootstrapID != ""
}

func (n *Node) awaitFailure(ctx context.Context) error {
	select {
	case <-n.group.Failed():
		return n.group.Err()
	case <-ctx.Done():
		return nil
	}
}

// Supervise runs a check until the node stops. If the check returns an error, Failed delivers it.
func (n *Node) Supervise(check func(context.Context) error) {
	n.wg.Go(func() {
		if err := check(n.ctx); err != nil {
			select {
			case n.failed <- err:
			default:
			}
		}
	})
}

// Failed returns a channel that delivers, once, the error that made the node stop participating.
// The process should then log the error and exit.
func (n *Node) Failed() <-chan error { return n.failed }

// Leader returns the component that implements the node's Store and Seq services.
func (n *Node) Leader() *leader.Leader { return n.leader }

// Moves returns the service that migrates key ranges between Sets.
func (n *Node) Moves() *moves.Service { return n.moves }

// Admin returns the service that handles operator requests.
func (n *Node) Admin() *admin.Service { return n.admin }

// Stop transfers leadership, shuts the components down in order, flushes the state and closes the
// storage. The error lists the steps that did not finish in time. In any case the storage is closed
// and no data is lost.
func (n *Node) Stop(ctx context.Context) error { return n.stopOnce(ctx, true) }

// Kill stops the node as a crash would, without transferring leadership or flushing.
func (n *Node) Kill() { _ = n.stopOnce(context.Background(), false) }

// stopOnce makes every later call wait for the first, and return its result.
func (n *Node) stopOnce(ctx context.Context, orderly bool) error {
	n.stopping.Do(func() { n.stopErr = n.stop(ctx, orderly) })
	return n.stopErr
}

// stop shuts the node down. A leader first transfers leadership, so that clients need not wait for
// an election. The node leaves Raft before it waits for open streams, so that a slow stream cannot
// delay an election if the transfer fails.
func (n *Node) stop(ctx context.Context, orderly bool) error {
	if orderly {
		n.flushGrowth(ctx)
		n.transferLeadership(ctx)
	}
	n.cancel()
	errs := []error{n.group.Leave(ctx)}
	n.wg.Wait()
	n.moves.Close()
	sctx, cancel := context.WithTimeout(ctx, quiesceMax)
	if !n.leader.Close(sctx) {
		errs = append(errs, errors.New("session streams did not end in time"))
	}
	cancel()
	errs = append(errs, n.group.Close(ctx, orderly))
	n.log.Info("store stopped")
	return errors.Join(errs...)
}

func (n *Node) transferLeadership(ctx context.Context) {
	if !n.group.Status().Leads || len(n.group.Members()) < 2 || n.group.Err() != nil || n.leader.Releasing() {
		return
	}
	if err := n.group.Transfer(ctx); err != nil {
		// The failure is harmless, because the peers will hold an election. It is expected when the
		// whole Set stops at once.
		n.log.Info("leadership transfer failed; the peers will hold an election", zap.Error(err))
	}
}
