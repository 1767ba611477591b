package node

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"

	"github.com/seqsvr/seqsvr/internal/adminrpc"
	"github.com/seqsvr/seqsvr/internal/leaderconn"
	"github.com/seqsvr/seqsvr/internal/rpc"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr"
	"github.com/seqsvr/seqsvr/storesvr/admin"
)

// storeAdmin implements a StoreSvr's administration services. Clients of version 0.1.0 do not
// follow redirects to the leader. A follower therefore forwards the RPCs that exist in that
// version.
type storeAdmin struct {
	unaryCalls
	Service  *admin.Service
	id       string
	conns    adminrpc.Forwarder
	node     *storesvr.Node
	stopping atomic.Bool
}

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

// Call runs a unary RPC on this store. Some RPCs are forwarded if this store is not the leader.
func (s *storeAdmin) Call(ctx context.Context, method string, request, response any) error {
	local := cmp.Or(adminMethods[method], setAdminMethods[method], controlMethods[method]).Handler()
	if err := local(ctx, s.Service, request, response); err != nil || !slices.Contains(followedMethods, method) {
		return err
	}
	if q, ok := request.(args).GetFirstArgument().(*seqpb.RemoveStoreRequest); ok && q.Id == s.id {
		return nil // Do not forward this store's own removal: it may stop before replying.
	}
	return s.follow(ctx, response.(result).GetResult().(leaderconn.Reply).GetRefusal(), remoteCall(method, request, response))
}

func (s *storeAdmin) Backup(q *seqpb.BackupRequest, stream seqpb.Admin_BackupServer) error {
	return s.Service.Backup(q, stream)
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
