package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

const (
	membershipPoll = 20 * time.Millisecond
	joinRetry      = time.Second
)

// Combined is a StoreSvr and an AllocSvr in one process. The AllocSvr's HTTP port
// reports the metrics and the readiness of both.
type Combined struct {
	store       *Store
	alloc       *Alloc
	admission   *admission
	storeFailed atomic.Bool
	// The member flag is set once the store is an up-to-date Raft voter. It is never cleared, or
	// every node would fail its readiness check during a leader election.
	member atomic.Bool
	// killed is set if a refusal has stopped both tiers. Read it only after stopWatching.
	killed bool
	failed chan error
	// stopWatching ends the goroutines that watch the membership and the tiers.
	stopWatching func()
}

// startCombined starts a StoreSvr and an AllocSvr without waiting for them to become ready. If
// alloc.Stores points to an existing Set, a new store joins it, provided that its name is not
// taken. startCombined takes ownership of the listeners, even if it fails.
func startCombined(store StoreConfig, alloc AllocConfig) (_ *Combined, err error) {
	n := &Combined{failed: make(chan error, 1)}
	store.Logger = cmp.Or(store.Logger, zap.NewNop())
	if n.store, alloc.Resumption, err = startStoreAndResume(store, &alloc); err != nil {
		closeAll(alloc.RPC, alloc.Admin, alloc.Redis, alloc.HTTP)
		return nil, err
	}
	if err := checkPeers(&store, n.store.Standing()); err != nil {
		n.store.Kill()
		closeAll(alloc.RPC, alloc.Admin, alloc.Redis, alloc.HTTP)
		return nil, errors.Join(err, alloc.Resumption.Close())
	}
	n.admission = &admission{
		cfg: &store, store: n.store, dialer: dialerOf(store.Certs), contacts: alloc.Stores,
		surveyed: make(chan struct{}), refused: notify.NewFailure(),
	}
	alloc.store = localStore{store.RPCAddr, n.store.Leader()}
	if n.alloc, err = startAlloc(alloc, n.storeReady, n.admission, n.store.Collector()); err != nil {
		n.store.Kill()
		return nil, err
	}
	admit := func(ctx context.Context) { n.admission.run(ctx, n.alloc.Leader) }
	becomeMember := func(ctx context.Context) { n.awaitMembership(ctx, &store) }
	n.stopWatching = notify.Background(context.Background(), admit, becomeMember, func(ctx context.Context) {
		select {
		case err := <-n.store.Failed():
			if errors.Is(err, raftnode.ErrSuperseded) {
				n.killTiers()
			} else {
				n.storeFailed.Store(true)
			}
			n.failed <- err
		case err := <-n.alloc.Failed():
			n.failed <- err
		case <-n.admission.refused.Done():
			if n.admission.mustNotServe() {
				n.killTiers()
			}
			n.failed <- n.admission.refused.Err()
		case <-ctx.Done():
		}
	})
	return n, nil
}

// killTiers stops a node that must not serve another call, and has nothing to hand over.
func (n *Combined) killTiers() {
	n.alloc.Kill()
	n.store.Kill()
	n.killed = true
}

// awaitMembership returns when the store is a voting member. If the store has yet to join,
// awaitMembership asks the leader to add it.
func (n *Combined) awaitMembership(ctx context.Context, cfg *StoreConfig) {
	for notify.Pause(ctx, membershipPoll) {
		var recorded bool
		var stores int
		_ = n.store.Inspect(func(_ uint64, st *state.State) {
			_, recorded = st.Meta.Stores[cfg.ID]
			stores = len(st.Meta.Stores)
		})
		listed, votes := n.store.Membership()
		switch {
		case recorded && votes && n.store.Ready() == nil:
			n.member.Store(true)
			if stores == 1 && cfg.BackupDir == "" {
				cfg.Logger.Warn("this node has the only copy of the counters and makes no backups: set backup_dir, or add nodes")
			}
			return
		case !n.admission.admitted.Load(), n.admission.refused.Err() != nil, n.alloc.Leader() == "":
		case n.admission.mustJoin.Load(), !cfg.Bootstrap && !recorded && (listed || stores == 0):
			if err := join(ctx, cfg, n.alloc.admin.AddStore); err != nil && ctx.Err() == nil {
				cfg.Logger.Warn("could not join the cluster; retrying", zap.Error(err))
			}
			notify.Pause(ctx, joinRetry)
		}
	}
}

// join asks the leader to add this store to its Set.
func join(ctx context.Context, cfg *StoreConfig, addStore func(context.Context, *seqpb.AddStoreRequest) (*seqpb.StoreChangeReply, error)) error {
	reply, err := addStore(ctx, &seqpb.AddStoreRequest{Id: cfg.ID, RaftAddr: cfg.RaftAddr, Addr: cfg.RPCAddr})
	if err == nil && reply.Refusal != nil {
		return errors.New(reply.Refusal.Message)
	}
	return err
}

func (n *Combined) storeReady() error {
	if n.member.Load() {
		// A hung disk must hold up rolling restarts. A leader stays ready, because it keeps leading only
		// if the others are no better, and a load balancer needs one node for the keys in memory.
		if leads, _ := n.store.Leading(); leads {
			return nil
		}
		return n.store.Writable()
	}
	if err := n.store.Ready(); err != nil {
		return err
	}
	return errors.New("the store is still joining the cluster")
}

// Ready returns nil when the node serves and its store has caught up.
func (n *Combined) Ready() error { return errors.Join(n.storeReady(), n.alloc.Ready()) }

// Failed delivers the first fatal error of the StoreSvr or the AllocSvr.
func (n *Combined) Failed() <-chan error { return n.failed }

// A node with directReleaseKeys keys does not hand them to other nodes if the Set loses its quorum with
// this stop. They would load the keys only to release them again, for which the time may not suffice.
// A smaller node does, so that its request IDs outlive a short outage.
const directReleaseKeys = 1_000_000

// Stop releases the AllocSvr's sections and then stops the store.
func (n *Combined) Stop(ctx context.Context) error {
	n.stopWatching()
	if n.killed {
		return nil
	}
	release := ctx
	if n.storeFailed.Load() {
		// The failure (a full disk, for example) may affect the other stores too. The AllocSvr
		// needs a leader to shut down cleanly, so limit how long it waits for one.
		var cancel context.CancelFunc
		release, cancel = n.admission.untilLeaderless(ctx, n.alloc.Leader)
		defer cancel()
	}
	if !n.storeFailed.Load() && n.alloc.Stats().Keys >= directReleaseKeys {
		_ = n.store.releaseIfNeeded(ctx) // Shutdown repeats this step, and reports its error.
	}
	err := n.alloc.Stop(release)
	if storeErr := n.store.Shutdown(ctx); storeErr != nil {
		return errors.Join(err, fmt.Errorf("store: %w", storeErr))
	}
	return err
}
