package network

import (
	"context"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/admin"
	"github.com/seqsvr/seqsvr/storesvr/moves"
)

type conn struct {
	net  *Network
	From *Process
	addr string
	// cluster returns the cluster ID that the client expects. If the function is nil, any cluster
	// is accepted.
	cluster *func() string
}

// Dial connects a process to an address. The caller converts the result to the connection type it
// needs, such as SeqConn.
func (n *Network) Dial(from *Process, addr string) conn { return conn{net: n, From: from, addr: addr} }

func unary[S any, Q, R any, QP pointer[Q], RP pointer[R]](ctx context.Context, c conn, name string, method func(S, context.Context, QP) (RP, error), q QP) (RP, error) {
	return call(c, ctx, name, q, func(p *Process) func(context.Context, QP) (RP, error) {
		s, ok := service[S](p)
		if !ok {
			return nil
		}
		return func(ctx context.Context, q QP) (RP, error) {
			if err := c.checkCluster(s); err != nil {
				return nil, err
			}
			return method(s, ctx, q)
		}
	})
}

// listen opens a server-streaming call with one request.
func listen[S any, Q, R any, QP pointer[Q], RP pointer[R]](ctx context.Context, c conn, name string, method func(S, QP, *serverSide[Q, R, QP, RP]) error, q QP) (*clientSide[Q, R, QP, RP], error) {
	s, err := open(c, ctx, name, func(p *Process) func(*serverSide[Q, R, QP, RP]) error {
		s, ok := service[S](p)
		if !ok {
			return nil
		}
		return func(stream *serverSide[Q, R, QP, RP]) error {
			q, err := stream.Recv()
			if err == nil {
				err = c.checkCluster(s)
			}
			if err != nil {
				return err
			}
			return method(s, q, stream)
		}
	})
	if err != nil {
		return nil, err
	}
	return s, s.Send(q)
}

var (
	_ moves.Conn = SetsConn{}
	_ admin.Conn = AdminConn{}
)

// SeqConn is a client's connection to an AllocSvr.
type SeqConn conn

func (c SeqConn) Alloc(ctx context.Context, q *seqpb.AllocRequest) (*seqpb.AllocReply, error) {
	return unary(ctx, conn(c), "Alloc", seqpb.Seq.Alloc, q)
}

func (c SeqConn) Current(ctx context.Context, q *seqpb.CurrentRequest) (*seqpb.CurrentReply, error) {
	return unary(ctx, conn(c), "Current", seqpb.Seq.Current, q)
}

func (c SeqConn) Gaps(ctx context.Context, q *seqpb.GapsRequest) (*seqpb.GapsReply, error) {
	return unary(ctx, conn(c), "Gaps", seqpb.Seq.Gaps, q)
}

func (c SeqConn) GetRoutes(ctx context.Context, q *seqpb.RoutesRequest) (*seqpb.RouteTable, error) {
	c.cluster = nil
	return unary(ctx, conn(c), "GetRoutes", seqpb.Seq.GetRoutes, q)
}

type (
	watchClient = clientSide[seqpb.RoutesRequest, seqpb.RouteTable, *seqpb.RoutesRequest, *seqpb.RouteTable]
	watchServer = serverSide[seqpb.RoutesRequest, seqpb.RouteTable, *seqpb.RoutesRequest, *seqpb.RouteTable]
	keysClient  = clientSide[seqpb.WatchKeysRequest, seqpb.KeyValues, *seqpb.WatchKeysRequest, *seqpb.KeyValues]
	keysServer  = serverSide[seqpb.WatchKeysRequest, seqpb.KeyValues, *seqpb.WatchKeysRequest, *seqpb.KeyValues]
)

func (c SeqConn) watch(ctx context.Context, q *seqpb.RoutesRequest) (*watchClient, error) {
	c.cluster = nil
	return listen(ctx, conn(c), "WatchRoutes", func(s seqpb.Seq, q *seqpb.RoutesRequest, stream *watchServer) error { return s.WatchRoutes(q, stream) }, q)
}

func (c SeqConn) watchKeys(ctx context.Context, q *seqpb.WatchKeysRequest) (*keysClient, error) {
	return listen(ctx, conn(c), "WatchKeys", func(s seqpb.Seq, q *seqpb.WatchKeysRequest, stream *keysServer) error { return s.WatchKeys(q, stream) }, q)
}

func (c SeqConn) Close() error { return nil }

// StoreConn is a process's connection to a StoreSvr.
type StoreConn conn

func (c StoreConn) Read(ctx context.Context, q *seqpb.ReadRequest) (*seqpb.ReadReply, error) {
	return unary(ctx, conn(c), "Read", seqpb.Store.Read, q)
}

func (c StoreConn) ReadGaps(ctx context.Context, q *seqpb.ReadGapsRequest) (*seqpb.ReadGapsReply, error) {
	return unary(ctx, conn(c), "ReadGaps", seqpb.Store.ReadGaps, q)
}

func (c StoreConn) Founding(ctx context.Context, q *seqpb.FoundingRequest) (*seqpb.FoundingReply, error) {
	return unary(ctx, conn(c), "Founding", seqpb.Store.Founding, q)
}

type sessionClient = clientSide[seqpb.SessionUp, seqpb.SessionDown, *seqpb.SessionUp, *seqpb.SessionDown]
type sessionServer = serverSide[seqpb.SessionUp, seqpb.SessionDown, *seqpb.SessionUp, *seqpb.SessionDown]

func (c StoreConn) Session(ctx context.Context) (*sessionClient, error) {
	return open(conn(c), ctx, "Session", func(p *Process) func(*sessionServer) error {
		s, ok := service[seqpb.Store](p)
		if !ok {
			return nil
		}
		return func(stream *sessionServer) error { return s.Session(stream) }
	})
}

func (c StoreConn) Close() error { return nil }

// PeerConn is an AllocSvr's connection to another one.
type PeerConn conn

func (c PeerConn) TakeWindow(ctx context.Context, q *seqpb.TakeWindowRequest) (*seqpb.TakeWindowReply, error) {
	return unary(ctx, conn(c), "TakeWindow", seqpb.Peer.TakeWindow, q)
}

func (c PeerConn) Close() error { return nil }

// SetsConn is a store's connection to a store of another Set.
type SetsConn conn

func (c SetsConn) Directory(ctx context.Context, q *seqpb.DirectoryRequest) (*seqpb.DirectoryReply, error) {
	return unary(ctx, conn(c), "Directory", seqpb.Sets.Directory, q)
}

func (c SetsConn) Command(ctx context.Context, q *seqpb.SetCommandRequest) (*seqpb.SetCommandReply, error) {
	return unary(ctx, conn(c), "Command", seqpb.Sets.Command, q)
}

func (c SetsConn) Export(ctx context.Context, q *seqpb.ExportRequest) (*seqpb.ExportReply, error) {
	return unary(ctx, conn(c), "Export", seqpb.Sets.Export, q)
}

func (c SetsConn) PartState(ctx context.Context, q *seqpb.PartStateRequest) (*seqpb.PartStateReply, error) {
	return unary(ctx, conn(c), "PartState", seqpb.Sets.PartState, q)
}

func (c SetsConn) Verdict(ctx context.Context, q *seqpb.VerdictRequest) (*seqpb.VerdictReply, error) {
	return unary(ctx, conn(c), "Verdict", seqpb.Sets.Verdict, q)
}

func (c SetsConn) Close() error { return nil }

// AdminConn is an operator's connection to a StoreSvr.
type AdminConn conn

func (c AdminConn) Status(ctx context.Context, q *seqpb.StatusRequest) (*seqpb.StatusReply, error) {
	return unary(ctx, conn(c), "Status", seqpb.Admin.Status, q)
}

func (c AdminConn) Undrain(ctx context.Context, q *seqpb.DrainRequest) (*seqpb.UndrainReply, error) {
	return unary(ctx, conn(c), "Undrain", seqpb.Admin.Undrain, q)
}

func (c AdminConn) AddStore(ctx context.Context, q *seqpb.AddStoreRequest) (*seqpb.StoreChangeReply, error) {
	return unary(ctx, conn(c), "AddStore", seqpb.Admin.AddStore, q)
}

func (c AdminConn) RemoveStore(ctx context.Context, q *seqpb.RemoveStoreRequest) (*seqpb.StoreChangeReply, error) {
	return unary(ctx, conn(c), "RemoveStore", seqpb.Admin.RemoveStore, q)
}

func (c AdminConn) ReopenSet(ctx context.Context, q *seqpb.ReopenSetRequest) (*seqpb.ReopenSetReply, error) {
	return unary(ctx, conn(c), "ReopenSet", seqpb.Admin.ReopenSet, q)
}

func (c AdminConn) SetLease(ctx context.Context, q *seqpb.SetLeaseRequest) (*seqpb.SetLeaseReply, error) {
	return unary(ctx, conn(c), "SetLease", seqpb.Admin.SetLease, q)
}

type (
	drainClient = clientSide[seqpb.DrainRequest, seqpb.DrainProgress, *seqpb.DrainRequest, *seqpb.DrainProgress]
	drainServer = serverSide[seqpb.DrainRequest, seqpb.DrainProgress, *seqpb.DrainRequest, *seqpb.DrainProgress]
)

func (c AdminConn) Drain(ctx context.Context, q *seqpb.DrainRequest) (*drainClient, error) {
	return listen(ctx, conn(c), "Drain", func(s seqpb.Admin, q *seqpb.DrainRequest, stream *drainServer) error { return s.Drain(q, stream) }, q)
}

func (c AdminConn) Close() error { return nil }

// SetAdminConn is an operator's connection to a store, for managing Sets.
type SetAdminConn conn

func (c SetAdminConn) SetList(ctx context.Context, q *seqpb.SetListRequest) (*seqpb.SetListReply, error) {
	return unary(ctx, conn(c), "SetList", seqpb.SetAdmin.SetList, q)
}

func (c SetAdminConn) SetCreate(ctx context.Context, q *seqpb.SetCreateRequest) (*seqpb.SetChangeReply, error) {
	return unary(ctx, conn(c), "SetCreate", seqpb.SetAdmin.SetCreate, q)
}

func (c SetAdminConn) SetRetire(ctx context.Context, q *seqpb.SetRetireRequest) (*seqpb.SetChangeReply, error) {
	return unary(ctx, conn(c), "SetRetire", seqpb.SetAdmin.SetRetire, q)
}

func (c SetAdminConn) SetMove(ctx context.Context, q *seqpb.SetMoveRequest) (*seqpb.SetMoveReply, error) {
	return unary(ctx, conn(c), "SetMove", seqpb.SetAdmin.SetMove, q)
}

func (c SetAdminConn) SetAbort(ctx context.Context, q *seqpb.SetAbortRequest) (*seqpb.SetMoveReply, error) {
	return unary(ctx, conn(c), "SetAbort", seqpb.SetAdmin.SetAbort, q)
}

func (c SetAdminConn) SpaceAdd(ctx context.Context, q *seqpb.SpaceAddRequest) (*seqpb.SpaceAddReply, error) {
	return unary(ctx, conn(c), "SpaceAdd", seqpb.SetAdmin.SpaceAdd, q)
}

// SpaceSet is of the Control service, which a store serves together with SetAdmin.
func (c SetAdminConn) SpaceSet(ctx context.Context, q *seqpb.SpaceSetRequest) (*seqpb.SpaceSetReply, error) {
	return unary(ctx, conn(c), "SpaceSet", seqpb.Control.SpaceSet, q)
}
