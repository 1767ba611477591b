package node

import (
	"context"

	"github.com/seqsvr/seqsvr/internal/adminrpc"
	"github.com/seqsvr/seqsvr/internal/leaderconn"
	"github.com/seqsvr/seqsvr/internal/rpc"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Only clients of 0.1.0, which follow no redirects, need the forwarding in this file.

// followedMethods are the unary RPCs that a follower forwards to the leader.
var followedMethods = []string{"Undrain", "Rebalance", "AddStore", "RemoveStore", "SetList", "SetCreate", "SetRetire", "SetMove", "SetMoves", "SetAbort"}

// follow forwards a call to the leader that a redirect names. If the leader is unreachable or
// denies access, the result is nil, and the client receives the original redirect.
func (s *storeAdmin) follow(ctx context.Context, r *seqpb.Refusal, attempt adminrpc.Attempt) error {
	if r.GetCode() != seqpb.RefusalCode_REFUSAL_NOT_LEADER || r.GetLeader() == "" || !rpc.FromClient(ctx) {
		return nil
	}
	err := s.conns.Once(ctx, []string{r.Leader}, false, attempt)
	if leaderconn.RefusalOf(err) != nil || leaderconn.Retryable(err, false) || status.CodeOf(err) == seqpb.Code_CODE_UNAUTHORIZED {
		return nil
	}
	return err
}

func (s *storeAdmin) Drain(q *seqpb.DrainRequest, stream seqpb.Admin_DrainServer) error {
	out := &drainRelay{Admin_DrainServer: stream}
	if err := s.Service.Drain(q, out); err != nil {
		return err
	}
	err := s.follow(stream.Context(), out.refused.GetRefusal(), adminrpc.Stream((*rpc.AdminConn).Drain, q, out.Send))
	if err != nil || out.refused == nil {
		return err
	}
	return stream.Send(out.refused)
}

// drainRelay forwards a drain's progress messages to the client. It withholds a rejection, so that
// the caller can first retry the drain on the leader.
type drainRelay struct {
	seqpb.Admin_DrainServer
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
