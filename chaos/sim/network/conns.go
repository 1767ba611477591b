package network

import (
	"context"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/admin"
	"github.com/seqsvr/seqsvr/storesvr/moves"
)

// Conn leads from a process to an address.
type Conn struct {
	net  *Network
	From *Process
	addr string
	// cluster returns the cluster ID that the client expects. If the function is nil, any cluster
	// is accepted.
	cluster *func() string
}

// Dial connects a process to an address. The caller passes the result to Call, or converts it to the
// connection type that it needs, such as SeqConn.
func (n *Network) Dial(from *Process, addr string) Conn { return Conn{net: n, From: from, addr: addr} }

// Call sends a request to the service S at the other end of a connection. name is that of the method.
func Call[S any, Q, R any, QP pointer[Q], RP pointer[R]](ctx context.Context, c Conn, name string, method func(S, context.Context, QP) (RP, error), q QP) (RP, error) {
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
func listen[S any, Q, R any, QP pointer[Q], RP pointer[R]](ctx context.Context, c Conn, name string, method func(S, QP, *serverSide[Q, R, QP, RP]) error, q QP) (*clientSide[Q, R, QP, RP], error) {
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
type SeqConn Conn

func (c SeqConn) Alloc(ctx context.Context, q *seqpb.AllocRequest) (*seqpb.AllocReply, error) {
	return Call(ctx, Conn(c), "Alloc", seqpb.Seq.Alloc, q)
}

func (c SeqConn) Current(ctx context.Context, q *seqpb.CurrentRequest) (*seqpb.CurrentReply, error) {
	return Call(ctx, Conn(c), "Current", seqpb.Seq.Current, q)
}

func (c SeqConn) GetRoutes(ctx context.Context, q *seqpb.RoutesRequest) (*seqpb.RouteTable, error) {
	c.cluster = nil
	return Call(ctx, Conn(c), "GetRoutes", seqpb.Seq.GetRoutes, q)
}

type (
	watchClient = clientSide[seqpb.RoutesRequest, seqpb.RouteTable, *seqpb.RoutesRequest, *seqpb.RouteTable]
	watchServer = serverSide[seqpb.RoutesRequest, seqpb.RouteTable, *seqpb.RoutesRequest, *seqpb.RouteTable]
	keysClient  = clientSide[seqpb.WatchKeysRequest, seqpb.KeyValues, *seqpb.WatchKeysRequest, *seqpb.KeyValues]
	keysServer  = serverSide[seqpb.WatchKeysRequest, seqpb.KeyValues, *seqpb.WatchKeysRequest, *seqpb.KeyValues]
)

func (c SeqConn) watch(ctx context.Context, q *seqpb.RoutesRequest) (*watchClient, error) {
	c.cluster = nil
	return listen(ctx, Conn(c), "WatchRoutes", func(s seqpb.Seq, q *seqpb.RoutesRequest, stream *watchServer) error { return s.WatchRoutes(q, stream) }, q)
}

func (c SeqConn) watchKeys(ctx context.Context, q *seqpb.WatchKeysRequest) (*keysClient, error) {
	return listen(ctx, Conn(c), "WatchKeys", func(s seqpb.Seq, q *seqpb.WatchKeysRequest, stream *keysServer) error { return s.WatchKeys(q, stream) }, q)
}

func (c SeqConn) Close() error { return nil }

// StoreConn is a process's connection to a StoreSvr.
type StoreConn Conn

func (c StoreConn) Read(ctx context.Context, q *seqpb.ReadRequest) (*seqpb.ReadReply, error) {
	return Call(ctx, Conn(c), "Read", seqpb.Store.Read, q)
}

func (c StoreConn) ReadGaps(ctx context.Context, q *seqpb.ReadGapsRequest) (*seqpb.ReadGapsReply, error) {
	return Call(ctx, Conn(c), "ReadGaps", seqpb.Store.ReadGaps, q)
}

func (c StoreConn) Founding(ctx context.Context, q *seqpb.FoundingRequest) (*seqpb.FoundingReply, error) {
	return Call(ctx, Conn(c), "Founding", seqpb.Store.Founding, q)
}

type sessionClient = clientSide[seqpb.SessionUp, seqpb.SessionDown, *seqpb.SessionUp, *seqpb.SessionDown]
type sessionServer = serverSide[seqpb.SessionUp, seqpb.SessionDown, *seqpb.SessionUp, *seqpb.SessionDown]

func (c StoreConn) Session(ctx context.Context) (*sessionClient, error) {
	return open(Conn(c), ctx, "Session", func(p *Process) func(*sessionServer) error {
		s, ok := service[seqpb.Store](p)
		if !ok {
			return nil
		}
		return func(stream *sessionServer) error { return s.Session(stream) }
	})
}

func (c StoreConn) Close() error { return nil }

// PeerConn is an AllocSvr's connection to another one.
type PeerConn Conn

func (c PeerConn) TakeWindow(ctx context.Context, q *seqpb.TakeWindowRequest) (*seqpb.TakeWindowReply, error) {
	return Call(ctx, Conn(c), "TakeWindow", seqpb.Peer.TakeWindow, q)
}

func (c PeerConn) Close() error { return nil }

// SetsConn is a store's connection to a store of another Set.
type SetsConn Conn

func (c SetsConn) Directory(ctx context.Context, q *seqpb.DirectoryRequest) (*seqpb.DirectoryReply, error) {
	return Call(ctx, Conn(c), "Directory", seqpb.Sets.Directory, q)
}

func (c SetsConn) Command(ctx context.Context, q *seqpb.SetCommandRequest) (*seqpb.SetCommandReply, error) {
	return Call(ctx, Conn(c), "Command", seqpb.Sets.Command, q)
}

func (c SetsConn) Export(ctx context.Context, q *seqpb.ExportRequest) (*seqpb.ExportReply, error) {
	return Call(ctx, Conn(c), "Export", seqpb.Sets.Export, q)
}

func (c SetsConn) PartState(ctx context.Context, q *seqpb.PartStateRequest) (*seqpb.PartStateReply, error) {
	return Call(ctx, Conn(c), "PartState", seqpb.Sets.PartState, q)
}

func (c SetsConn) Verdict(ctx context.Context, q *seqpb.VerdictRequest) (*seqpb.VerdictReply, error) {
	return Call(ctx, Conn(c), "Verdict", seqpb.Sets.Verdict, q)
}

func (c SetsConn) Announce(ctx context.Context, q *seqpb.AnnounceRequest) (*seqpb.AnnounceReply, error) {
	return Call(ctx, Conn(c), "Announce", seqpb.Sets.Announce, q)
}

func (c SetsConn) Close() error { return nil }

// AdminConn is an operator's connection to a StoreSvr.
type AdminConn Conn

func (c AdminConn) Status(ctx context.Context, q *seqpb.StatusRequest) (*seqpb.StatusReply, error) {
	return Call(ctx, Conn(c), "Status", seqpb.Admin.Status, q)
}

func (c AdminConn) AddStore(ctx context.Context, q *seqpb.AddStoreRequest) (*seqpb.StoreChangeReply, error) {
	return Call(ctx, Conn(c), "AddStore", seqpb.Admin.AddStore, q)
}

type (
	drainClient = clientSide[seqpb.DrainRequest, seqpb.DrainProgress, *seqpb.DrainRequest, *seqpb.DrainProgress]
	drainServer = serverSide[seqpb.DrainRequest, seqpb.DrainProgress, *seqpb.DrainRequest, *seqpb.DrainProgress]
)

func (c AdminConn) Drain(ctx context.Context, q *seqpb.DrainRequest) (*drainClient, error) {
	return listen(ctx, Conn(c), "Drain", func(s seqpb.Admin, q *seqpb.DrainRequest, stream *drainServer) error { return s.Drain(q, stream) }, q)
}

func (c AdminConn) Close() error { return nil }
