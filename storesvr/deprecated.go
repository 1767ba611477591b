package storesvr

import (
	"context"
	"os"

	"github.com/seqsvr/seqsvr/internal/lease"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/admin"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/disk/files"
	"github.com/seqsvr/seqsvr/storesvr/leader"
	"github.com/seqsvr/seqsvr/storesvr/moves"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/durable"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/guard"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/raftnet"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Deprecated: Use package durable.
type (
	Backend       = durable.Backend
	Cut           = durable.Cut
	IdentityStore = durable.IdentityStore
	SnapshotView  = durable.SnapshotView
	Storage       = durable.Storage
)

// Deprecated: Use package seqpb.
type (
	DrainServer   = seqpb.Admin_DrainServer
	RoutesStream  = seqpb.Seq_WatchRoutesServer
	SessionStream = seqpb.Store_SessionServer
)

// Deprecated: Use package guard.
type (
	LostQuorumError    = guard.LostQuorumError
	StaleSnapshotError = guard.StaleSnapshotError
)

// Deprecated: Use package raftnet.
type (
	PreambleError = raftnet.PreambleError
	Transport     = raftnet.Transport
)

// Deprecated: Use package moves.
type (
	DifferError = moves.DifferError
	SetsConn    = moves.Conn
)

// Deprecated: Use admin.Conn.
type AdminConn = admin.Conn

// Deprecated: Use state.Bugs.
type Bugs = state.Bugs

// Deprecated: Use files.CommittedError.
type CommittedError = files.CommittedError

// Deprecated: Use raftnode.UnknownOutcomeError.
type UnknownOutcomeError = raftnode.UnknownOutcomeError

// Deprecated: Leave Config.LeaseTTL zero for the default.
const DefaultLeaseTTL = lease.DefaultTTL

// Deprecated: AdminConn no longer needs a Drain method.
type DrainStream interface {
	Recv() (*seqpb.DrainProgress, error)
}

// Deprecated: Use leader.Routes.
type RoutesServer struct{ *leader.Routes }

// Deprecated: Use WatchRoutes.
func (s *RoutesServer) ServeRoutes(q *seqpb.RoutesRequest, stream RoutesStream) error {
	return s.WatchRoutes(q, stream)
}

// Deprecated: Use durable.MemoryStorage.
func MemoryStorage() Storage { return durable.MemoryStorage() }

// Deprecated: Use durable.DelayWrites.
func DelayWrites(st Storage, file string) Storage { return durable.DelayWrites(st, file) }

// Deprecated: Use disk.Verify.
func Verify(dir string) (disk.Report, error) {
	if _, err := os.Stat(dir); err != nil {
		return disk.Report{}, err
	}
	return disk.Verify(dir)
}

// Deprecated: Use Leader().Routes.
func (n *Node) Seq() *RoutesServer { return &RoutesServer{n.Leader().Routes()} }

// Deprecated: Use Admin().Status.
func (n *Node) Status(ctx context.Context, q *seqpb.StatusRequest) (*seqpb.StatusReply, error) {
	return n.Admin().Status(ctx, q)
}

// Deprecated: Use Admin().Drain.
func (n *Node) Drain(q *seqpb.DrainRequest, s seqpb.Admin_DrainServer) error {
	return n.Admin().Drain(q, s)
}

// Deprecated: Use Admin().Drain.
func (n *Node) ServeDrain(q *seqpb.DrainRequest, s DrainServer) error { return n.Admin().Drain(q, s) }

// Deprecated: Use Admin().Undrain.
func (n *Node) Undrain(ctx context.Context, q *seqpb.DrainRequest) (*seqpb.UndrainReply, error) {
	return n.Admin().Undrain(ctx, q)
}

// Deprecated: Use Admin().Rebalance.
func (n *Node) Rebalance(ctx context.Context, q *seqpb.RebalanceRequest) (*seqpb.RebalanceReply, error) {
	return n.Admin().Rebalance(ctx, q)
}

// Deprecated: Use Admin().AddStore.
func (n *Node) AddStore(ctx context.Context, q *seqpb.AddStoreRequest) (*seqpb.StoreChangeReply, error) {
	return n.Admin().AddStore(ctx, q)
}

// Deprecated: Use Admin().RemoveStore.
func (n *Node) RemoveStore(ctx context.Context, q *seqpb.RemoveStoreRequest) (*seqpb.StoreChangeReply, error) {
	return n.Admin().RemoveStore(ctx, q)
}

// Deprecated: Use Admin().SetList.
func (n *Node) SetList(ctx context.Context, q *seqpb.SetListRequest) (*seqpb.SetListReply, error) {
	return n.Admin().SetList(ctx, q)
}

// Deprecated: Use Admin().SetCreate.
func (n *Node) SetCreate(ctx context.Context, q *seqpb.SetCreateRequest) (*seqpb.SetChangeReply, error) {
	return n.Admin().SetCreate(ctx, q)
}

// Deprecated: Use Admin().SetRetire.
func (n *Node) SetRetire(ctx context.Context, q *seqpb.SetRetireRequest) (*seqpb.SetChangeReply, error) {
	return n.Admin().SetRetire(ctx, q)
}

// Deprecated: Use Admin().SetMove.
func (n *Node) SetMove(ctx context.Context, q *seqpb.SetMoveRequest) (*seqpb.SetMoveReply, error) {
	return n.Admin().SetMove(ctx, q)
}

// Deprecated: Use Admin().SetMoves.
func (n *Node) SetMoves(ctx context.Context, q *seqpb.SetMovesRequest) (*seqpb.SetMovesReply, error) {
	return n.Admin().SetMoves(ctx, q)
}

// Deprecated: Use Admin().SetAbort.
func (n *Node) SetAbort(ctx context.Context, q *seqpb.SetAbortRequest) (*seqpb.SetMoveReply, error) {
	return n.Admin().SetAbort(ctx, q)
}

// Deprecated: Use Moves().Directory.
func (n *Node) Directory(ctx context.Context, q *seqpb.DirectoryRequest) (*seqpb.DirectoryReply, error) {
	return n.Moves().Directory(ctx, q)
}

// Deprecated: Use Moves().Command.
func (n *Node) Command(ctx context.Context, q *seqpb.SetCommandRequest) (*seqpb.SetCommandReply, error) {
	return n.Moves().Command(ctx, q)
}

// Deprecated: Use Moves().Export.
func (n *Node) Export(ctx context.Context, q *seqpb.ExportRequest) (*seqpb.ExportReply, error) {
	return n.Moves().Export(ctx, q)
}

// Deprecated: Use Moves().PartState.
func (n *Node) PartState(ctx context.Context, q *seqpb.PartStateRequest) (*seqpb.PartStateReply, error) {
	return n.Moves().PartState(ctx, q)
}

// Deprecated: Use Moves().Verdict.
func (n *Node) Verdict(ctx context.Context, q *seqpb.VerdictRequest) (*seqpb.VerdictReply, error) {
	return n.Moves().Verdict(ctx, q)
}

// Deprecated: Use Leader().Store().Session.
func (n *Node) Session(s seqpb.Store_SessionServer) error { return n.Leader().Store().Session(s) }

// Deprecated: Use Leader().Store().Session.
func (n *Node) ServeSession(s SessionStream) error { return n.Leader().Store().Session(s) }

// Deprecated: Use Leader().Store().Execute.
func (n *Node) Execute(ctx context.Context, q *seqpb.ExecuteRequest) (*seqpb.ExecuteReply, error) {
	return n.Leader().Store().Execute(ctx, q)
}

// Deprecated: Use Leader().Store().Read.
func (n *Node) Read(ctx context.Context, q *seqpb.ReadRequest) (*seqpb.ReadReply, error) {
	return n.Leader().Store().Read(ctx, q)
}

// Deprecated: Use Leader().Store().ReadGaps.
func (n *Node) ReadGaps(ctx context.Context, q *seqpb.ReadGapsRequest) (*seqpb.ReadGapsReply, error) {
	return n.Leader().Store().ReadGaps(ctx, q)
}
