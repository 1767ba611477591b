package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

const (
	stopCallTimeout = time.Second
	releasePoll     = 20 * time.Millisecond
)

// Shutdown stops the store before its machine is turned off. If the Set would lose its quorum, the
// AllocSvrs first save their exact counters in the stores, so that no numbers are skipped.
func (s *Store) Shutdown(ctx context.Context) error {
	// Keep a tenth of the time for stopping the store itself.
	release := ctx
	var cancel context.CancelFunc
	if deadline, ok := ctx.Deadline(); ok {
		release, cancel = context.WithTimeout(release, time.Until(deadline)*9/10)
		defer cancel()
	}
	if left, ok := notify.WatchdogLeft(ctx); ok {
		release, cancel = notify.WithWatchdog(release, left*9/10)
		defer cancel()
	}
	return errors.Join(s.releaseIfNeeded(release), s.Stop(ctx))
}

// releaseIfNeeded makes all AllocSvrs release their sections if stopping this store would break the
// quorum. It announces the stop before checking the other stores, so that two stores that stop
// together do not count on each other.
func (s *Store) releaseIfNeeded(ctx context.Context) error {
	s.admin.stopping.Store(true)
	if !s.neededForQuorum(ctx) {
		return nil
	}
	s.log.Info("the Set has no quorum without this store: releasing all sections first")
	following, cancel := context.WithCancel(ctx)
	defer cancel()
	go notify.FollowWatchdog(following, s.sectionsWithoutOwner)
	for {
		reply, err := s.askRelease(ctx)
		answered := err == nil && reply.GetRefusal() == nil
		if answered && !reply.Releasing || !answered && (!s.neededForQuorum(ctx) || s.setWaitsForBucket(ctx)) && ctx.Err() == nil {
			return nil
		}
		if !notify.Pause(ctx, releasePoll) {
			return fmt.Errorf("not all sections were released (%w): start the stores again before rebooting an AllocSvr's machine, and raise stop_timeout", ctx.Err())
		}
	}
}

// setWaitsForBucket reports whether the Set has not served since all its stores restarted. It can release nothing,
// and the remedy may need a stop.
func (s *Store) setWaitsForBucket(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, stopCallTimeout)
	defer cancel()
	reply, _ := s.Admin().Status(ctx, &seqpb.StatusRequest{}) // A failure shows no wait.
	return slices.ContainsFunc(reply.GetSets(), func(set *seqpb.SetStatus) bool {
		return slices.ContainsFunc(set.Stores, func(n *seqpb.StoreStatus) bool { return n.Report.GetWaitsForBucket() != "" })
	})
}

func (s *Store) sectionsWithoutOwner() (n uint64) {
	_ = s.Inspect(func(_ uint64, st *state.State) { // A store that has failed makes no progress.
		for i := range st.Sections {
			if st.Sections[i].Owner == 0 {
				n++
			}
		}
	})
	return n
}

func (s *Store) askRelease(ctx context.Context) (*seqpb.RebalanceReply, error) {
	ctx, cancel := context.WithTimeout(ctx, stopCallTimeout)
	defer cancel()
	q := &seqpb.RebalanceRequest{DryRun: true, ReleaseAll: true}
	reply, err := s.Admin().Rebalance(ctx, q)
	if leader := reply.GetRefusal().GetLeader(); leader != "" {
		err = s.admin.conns.Once(ctx, []string{leader}, true, rpc.ForwardUnary(&reply, (*rpc.AdminConn).Rebalance, q))
	}
	return reply, err
}

// neededForQuorum reports whether the Set will lose its Raft majority when this store and any other
// stopping stores exit.
func (s *Store) neededForQuorum(ctx context.Context) bool {
	var others []state.StoreNode
	var knowsStores bool
	err := s.Inspect(func(_ uint64, st *state.State) {
		knowsStores = len(st.Meta.Stores) > 0
		for id, store := range st.Meta.Stores {
			if id != s.admin.id {
				others = append(others, store)
			}
		}
	})
	if _, votes := s.Membership(); err != nil || !votes {
		return false
	}
	if !knowsStores && !s.Standing().AlwaysAlone {
		// This store crashed before its first checkpoint, and has followed no leader since. It would
		// take itself for the only store, and wait for a release that nobody can make.
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, stopCallTimeout)
	defer cancel()
	answers := make(chan *seqpb.StatusReply, len(others))
	for _, other := range others {
		go func() { answers <- s.askVoter(ctx, other) }()
	}
	majority, running, staying := (len(others)+1)/2+1, 1, 0
	for range others {
		if reply := <-answers; reply != nil {
			if running++; !reply.Stopping {
				staying++
			}
		}
		if staying >= majority {
			return false
		}
	}
	return running >= majority
}

// askVoter returns a store's status, or nil if the store is unreachable or is not a voter.
func (s *Store) askVoter(ctx context.Context, store state.StoreNode) *seqpb.StatusReply {
	conn, err := s.admin.conns.To(store.RPCAddr)
	if err != nil {
		return nil
	}
	reply, err := conn.Status(ctx, &seqpb.StatusRequest{Local: true, Liveness: true})
	if err != nil || reply.Joining {
		return nil
	}
	return reply
}

// Status answers a liveness request itself, without waiting for any other store.
func (s *storeAdmin) Status(ctx context.Context, q *seqpb.StatusRequest) (*seqpb.StatusReply, error) {
	if !q.GetLiveness() {
		return s.Service.Status(ctx, q)
	}
	_, votes := s.node.Membership()
	return &seqpb.StatusReply{Stopping: s.stopping.Load(), Joining: !votes}, nil
}
