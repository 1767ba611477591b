package node

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"

	"github.com/seqsvr/seqsvr/internal/adminrpc"
	"github.com/seqsvr/seqsvr/internal/leaderconn"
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
