package node

import (
	"context"
	"errors"
	"io"
	"sync/atomic"

	"github.com/seqsvr/seqsvr/internal/rpc"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/stores"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr"
	"github.com/seqsvr/seqsvr/storesvr/admin"
)

// storeAdmin is a StoreSvr's Admin and SetAdmin services. A follower refuses a call and
// names the leader, but clients of release 206b621 do not follow that redirect, so
// storeAdmin follows it for the RPCs of that release.
type storeAdmin struct {
	*admin.Service
	id    string
	conns *stores.Conns[*rpc.AdminConn]
	node  *storesvr.Node
	// stopping is set when a graceful shutdown begins.
	stopping atomic.Bool
}

// follow repeats a redirected call at the leader. If it returns false, nothing was
// executed and the caller should get the original refusal.
func (s *storeAdmin) follow(ctx context.Context, r *seqpb.Refusal, call func(*rpc.AdminConn) (*seqpb.Refusal, error)) (bool, error) {
	if r.GetCode() != seqpb.RefusalCode_REFUSAL_NOT_LEADER || r.GetLeader() == "" || !rpc.FromClient(ctx) {
		return false, nil
	}
	_, err := s.conns.Call([]string{r.Leader}, false, call)
	if err != nil && (stores.Passing(nil, err, false) || status.CodeOf(err) == seqpb.Code_CODE_UNAUTHORIZED) {
		return false, nil
	}
	return true, err
}

// localOrLeader runs a unary call on this store, and at the leader if it is redirected.
func localOrLeader[Q any, R refusable](ctx context.Context, s *storeAdmin, q Q,
	local func(context.Context, Q) (R, error), remote func(*rpc.AdminConn, context.Context, Q) (R, error),
) (R, error) {
	reply, err := local(ctx, q)
	if err != nil {
		return reply, err
	}
	var forwarded R
	followed, err := s.follow(ctx, reply.GetRefusal(), func(c *rpc.AdminConn) (_ *seqpb.Refusal, err error) {
		forwarded, err = remote(c, ctx, q)
		return forwarded.GetRefusal(), err
	})
	if followed {
		return forwarded, err
	}
	return reply, nil
}

func (s *storeAdmin) Undrain(ctx context.Context, q *seqpb.DrainRequest) (*seqpb.UndrainReply, error) {
	return localOrLeader(ctx, s, q, s.Service.Undrain, (*rpc.AdminConn).Undrain)
}

func (s *storeAdmin) Rebalance(ctx context.Context, q *seqpb.RebalanceRequest) (*seqpb.RebalanceReply, error) {
	return localOrLeader(ctx, s, q, s.Service.Rebalance, (*rpc.AdminConn).Rebalance)
}

func (s *storeAdmin) AddStore(ctx context.Context, q *seqpb.AddStoreRequest) (*seqpb.StoreChangeReply, error) {
	return localOrLeader(ctx, s, q, s.Service.AddStore, (*rpc.AdminConn).AddStore)
}

func (s *storeAdmin) RemoveStore(ctx context.Context, q *seqpb.RemoveStoreRequest) (*seqpb.StoreChangeReply, error) {
	if q.Id == s.id { // A removed store may stop before it can relay the reply.
		return s.Service.RemoveStore(ctx, q)
	}
	return localOrLeader(ctx, s, q, s.Service.RemoveStore, (*rpc.AdminConn).RemoveStore)
}

func (s *storeAdmin) SetList(ctx context.Context, q *seqpb.SetListRequest) (*seqpb.SetListReply, error) {
	return localOrLeader(ctx, s, q, s.Service.SetList, (*rpc.AdminConn).SetList)
}

func (s *storeAdmin) SetCreate(ctx context.Context, q *seqpb.SetCreateRequest) (*seqpb.SetChangeReply, error) {
	return localOrLeader(ctx, s, q, s.Service.SetCreate, (*rpc.AdminConn).SetCreate)
}

func (s *storeAdmin) SetRetire(ctx context.Context, q *seqpb.SetRetireRequest) (*seqpb.SetChangeReply, error) {
	return localOrLeader(ctx, s, q, s.Service.SetRetire, (*rpc.AdminConn).SetRetire)
}

func (s *storeAdmin) SetMove(ctx context.Context, q *seqpb.SetMoveRequest) (*seqpb.SetMoveReply, error) {
	return localOrLeader(ctx, s, q, s.Service.SetMove, (*rpc.AdminConn).SetMove)
}

func (s *storeAdmin) SetMoves(ctx context.Context, q *seqpb.SetMovesRequest) (*seqpb.SetMovesReply, error) {
	return localOrLeader(ctx, s, q, s.Service.SetMoves, (*rpc.AdminConn).SetMoves)
}

func (s *storeAdmin) SetAbort(ctx context.Context, q *seqpb.SetAbortRequest) (*seqpb.SetMoveReply, error) {
	return localOrLeader(ctx, s, q, s.Service.SetAbort, (*rpc.AdminConn).SetAbort)
}

func (s *storeAdmin) Drain(q *seqpb.DrainRequest, stream seqpb.Admin_DrainServer) error {
	out := &drainRelay{Admin_DrainServer: stream}
	if err := s.Service.Drain(q, out); err != nil {
		return err
	}
	_, err := s.follow(stream.Context(), out.refused.GetRefusal(), func(c *rpc.AdminConn) (*seqpb.Refusal, error) {
		progress, err := c.Drain(stream.Context(), q)
		if err != nil {
			return nil, err
		}
		defer progress.Close()
		for {
			p, err := progress.Recv()
			if errors.Is(err, io.EOF) {
				return out.refused.GetRefusal(), nil
			}
			if err == nil {
				err = out.Send(p)
			}
			if err != nil {
				return nil, err
			}
		}
	})
	if err != nil || out.refused == nil {
		return err
	}
	return stream.Send(out.refused)
}

// drainRelay sends progress on, but holds back a refusal, which may be a redirect.
type drainRelay struct {
	seqpb.Admin_DrainServer
	// refused is the latest refusal; nil once the drain is complete.
	refused *seqpb.DrainProgress
}

func (r *drainRelay) Send(p *seqpb.DrainProgress) error {
	if p.Refusal != nil {
		r.refused = p
		return nil
	}
	if p.Done {
		r.refused = nil
	}
	return r.Admin_DrainServer.Send(p)
}
