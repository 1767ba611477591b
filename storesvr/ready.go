package storesvr

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// ErrNotReady is wrapped by every error that Ready returns.
var ErrNotReady = errors.New("store is not ready")

// Ready returns nil if the node can write, and participates in a bootstrapped Set that has a leader.
func (n *Node) Ready() error {
	if err := n.group.Err(); err != nil {
		return fmt.Errorf("%w: it has failed: %w", ErrNotReady, err)
	}
	if n.ctx.Err() != nil {
		return fmt.Errorf("%w: %w", ErrNotReady, raftnode.ErrStopping)
	}
	if err := n.Writable(); err != nil {
		return err
	}
	id := n.group.Status().Leader
	if why := n.group.Waits(); id == "" && why != "" {
		return fmt.Errorf("%w: it does not bootstrap the Set from its empty directory: %s", ErrNotReady, why)
	}
	if listed, _ := n.Membership(); id == "" && !listed {
		return fmt.Errorf("%w: it is not a member of the Set: add it with seqctl nodes add-store", ErrNotReady)
	}
	if id == "" {
		return fmt.Errorf("%w: there is no leader: are a majority of the peers up?", ErrNotReady)
	}
	if id == n.cfg.ID && n.leader.Leading() == nil {
		if _, whyUnknown := n.group.BootstrapMode(); whyUnknown != "" && !n.bootstrapped() {
			return fmt.Errorf("%w: it does not bootstrap the Set: %s", ErrNotReady, whyUnknown)
		}
		if why := n.leader.Waits(); why != "" {
			return fmt.Errorf("%w: %s", ErrNotReady, why)
		}
		return fmt.Errorf("%w: it has just become the leader", ErrNotReady)
	}
	bootstrapped := false
	if err := n.group.Read(func(st *state.State) { bootstrapped = st.Meta.Genesis.Sections != 0 }); err != nil {
		return fmt.Errorf("%w: %w", ErrNotReady, err)
	}
	if !bootstrapped || n.cfg.Guard.Ready() != nil {
		return fmt.Errorf("%w: it has not caught up with the leader yet", ErrNotReady)
	}
	return nil
}

// Writable returns an error that wraps ErrNotReady while the node's disk hangs.
func (n *Node) Writable() error {
	if disk := n.group.Speeds().Disk; disk.Stalled {
		return fmt.Errorf("%w: a write to its disk has been pending for %v", ErrNotReady, disk.Pending.Round(time.Second))
	}
	return nil
}

// WaitReady waits until Ready returns nil.
func (n *Node) WaitReady(ctx context.Context) error {
	for {
		changed := n.changed.Wait()
		err := n.Ready()
		if err == nil {
			return nil
		}
		// Poll as well, because no notification arrives when another node becomes the leader.
		select {
		case <-changed:
		case <-time.After(n.cfg.RaftTimeout / 10):
		case <-ctx.Done():
			return errors.Join(err, ctx.Err())
		}
	}
}

// Leading reports whether the node is the active leader, and returns its Raft term.
func (n *Node) Leading() (bool, uint64) {
	return n.leader.Leading() != nil, n.group.Status().Term
}

// CommitsOverlap reports whether this node leads, and may have two commits in flight.
func (n *Node) CommitsOverlap() bool { return n.group.Speeds().Overlapping }

// Inspect calls f with this node's applied state and blocks further applies until f returns. f must
// not modify or retain the state. Tests use Inspect to compare replicas; the read is not
// linearizable.
func (n *Node) Inspect(f func(applied uint64, st *state.State)) error {
	return n.group.Read(func(st *state.State) { f(st.Applied, st) })
}
