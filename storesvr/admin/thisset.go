package admin

import (
	"context"
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/lease"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// ReopenSet puts a closed Set back in service, after adding a safety margin to every counter.
func (svc *Service) ReopenSet(ctx context.Context, q *seqpb.ReopenSetRequest) (rep *seqpb.ReopenSetReply, err error) {
	rep = &seqpb.ReopenSetReply{}
	if q.NewCluster {
		defer svc.audit(ctx, "reopen set", "as a new cluster", &rep.Refusal, &err)
		return rep, svc.openAsNew(ctx)
	}
	defer svc.audit(ctx, "reopen set", fmt.Sprintf("with a margin of %d", q.Margin), &rep.Refusal, &err)
	if q.Margin == 0 {
		return rep, status.Invalidf("a margin of 0 could issue numbers again: the margin must be at least 1")
	}
	leading, err := svc.leading()
	if err != nil {
		return rep, err
	}
	var closed string
	var most time.Duration
	var isFirst bool
	if err := svc.group.Read(func(st *state.State) { closed, most, isFirst = st.Closed, st.LeaseMax, st.Directory != nil }); err != nil {
		return rep, err
	}
	switch kind := status.KindOfClosed(closed); {
	case kind == status.NotClosed:
		return rep, status.Invalidf("set %s is open: there is nothing to reopen", svc.cfg.Set)
	case !kind.OwnsItsKeys():
		return rep, status.Invalidf("set %s stays closed, because %s: %s", svc.cfg.Set, closed, kind.Remedy())
	case kind == status.ClosedEmpty && !isFirst:
		// Its routes have started their versions again in the same cluster, so nodes and clients would ignore them.
		return rep, status.Invalidf("set %s has lost its data, so it stays closed: %s", svc.cfg.Set, status.RecoverRemedy)
	case len(q.Details.GetUsers()) > 0: // Opening the Set without those users would turn logins off.
		return rep, status.Invalidf("set %s stays closed, because a restore cannot open it: %s", svc.cfg.Set, status.RecoverRemedy)
	}
	// Wait one lease duration plus the safety margin, so that all old leases expire. No new leases
	// are granted while the Set is out of service.
	most = max(most, svc.cfg.LeaseTTL)
	if !notify.Pause(ctx, most+lease.Margin(most)) {
		return rep, ctx.Err()
	}
	if leading.Err() != nil {
		return rep, raftnode.ErrNotLeader
	}
	reopen, err := svc.reopenCommand(q, rep)
	if err != nil {
		return rep, err
	}
	if _, err := svc.leader.Decree(ctx, reopen); err != nil {
		return rep, err
	}
	svc.log.Warn("set reopened", zap.Uint64("margin", rep.Margin), zap.String("closed_for", closed))
	return rep, svc.group.Read(func(st *state.State) { rep.Raised = uint64(st.Meta.Margins) })
}

// SetLease changes the lease duration. If the requested duration is zero, it only reports the
// current one.
func (svc *Service) SetLease(ctx context.Context, q *seqpb.SetLeaseRequest) (rep *seqpb.SetLeaseReply, err error) {
	rep = &seqpb.SetLeaseReply{}
	ttl := time.Duration(q.TtlMs) * time.Millisecond
	if ttl == 0 {
		defer svc.refused(&rep.Refusal, &err)
	} else {
		defer svc.audit(ctx, "lease", fmt.Sprintf("%d ms", q.TtlMs), &rep.Refusal, &err)
	}
	if _, err := svc.leading(); err != nil {
		return rep, err
	}
	if ttl != 0 {
		if ttl < lease.TTLMin || svc.cfg.RaftTimeout > lease.RaftTimeoutMax(ttl) {
			return rep, status.Invalidf("a lease of %v is too short: the minimum is %v, and the stores' raft_timeout of %v may be a fifth of it at most",
				ttl, lease.TTLMin, svc.cfg.RaftTimeout)
		}
		if _, err := svc.leader.Decree(ctx, state.SetLease{TTL: ttl}); err != nil {
			return rep, err
		}
		svc.log.Info("lease duration changed", zap.Duration("ttl", ttl))
	}
	return rep, svc.group.Read(func(st *state.State) {
		rep.TtlMs, rep.LongestMs = uint32(st.Meta.Lease.Milliseconds()), uint32(st.Meta.LeaseMax.Milliseconds())
	})
}
