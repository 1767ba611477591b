package network

import (
	"context"
	"errors"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Transport connects the SDK to the simulated network.
type Transport struct {
	Net           *Network
	From          *Process
	LostIsNotSent bool
	// AnyCluster enables a deliberate bug: calls omit the ID of the cluster that they are meant
	// for.
	AnyCluster bool
}

func (t Transport) Dial(addr string, cluster func() string) (frames.Conn, error) {
	c := t.Net.Dial(t.From, addr)
	if !t.AnyCluster {
		c.cluster = &cluster
	}
	return clientConn{SeqConn(c), t.LostIsNotSent}, nil
}

// clientConn marks the errors of calls that never reached the server, so that the SDK knows it can
// retry them.
type clientConn struct {
	SeqConn
	lostIsNotSent bool
}

func (c clientConn) notSent(err error) error {
	if errors.Is(err, ErrRefused) || c.lostIsNotSent && (errors.Is(err, ErrReset) || errors.Is(err, ErrTimeout)) {
		return &status.NotSent{Err: err}
	}
	return err
}

func (c clientConn) StartAlloc(deadline time.Time, req *seqpb.AllocRequest, told func(*seqpb.AllocReply, error)) frames.Started {
	return startCall(c, deadline, req, c.Alloc, told)
}

func (c clientConn) StartCurrent(deadline time.Time, req *seqpb.CurrentRequest, told func(*seqpb.CurrentReply, error)) frames.Started {
	return startCall(c, deadline, req, c.Current, told)
}

func startCall[Q, R any](c clientConn, deadline time.Time, req Q, call func(context.Context, Q) (R, error), told func(R, error)) frames.Started {
	ctx, cancel := context.WithDeadline(context.Background(), deadline)
	begin := func() {
		defer cancel()
		rep, err := call(ctx, req)
		if errors.Is(err, context.Canceled) {
			err = context.DeadlineExceeded
		}
		told(rep, c.notSent(err))
	}
	if !c.net.spawn(begin) {
		go told(*new(R), c.notSent(ErrRefused))
	}
	return started(cancel)
}

type started context.CancelFunc

func (s started) Cancel() { s() }

func (c clientConn) Gaps(ctx context.Context, req *seqpb.GapsRequest) (*seqpb.GapsReply, error) {
	rep, err := Call(ctx, Conn(c.SeqConn), "Gaps", seqpb.Seq.Gaps, req)
	return rep, c.notSent(err)
}

func (c clientConn) Advance(ctx context.Context, req *seqpb.AdvanceRequest) (*seqpb.AdvanceReply, error) {
	rep, err := Call(ctx, Conn(c.SeqConn), "Advance", seqpb.Seq.Advance, req)
	return rep, c.notSent(err)
}

func (c clientConn) GetRoutes(ctx context.Context, req *seqpb.RoutesRequest) (*seqpb.RouteTable, error) {
	rep, err := c.SeqConn.GetRoutes(ctx, req)
	return rep, c.notSent(err)
}

func (c clientConn) WatchRoutes(ctx context.Context, req *seqpb.RoutesRequest) (frames.RouteStream, error) {
	s, err := c.watch(ctx, req)
	if err != nil {
		return nil, c.notSent(err)
	}
	return s, nil
}

func (c clientConn) WatchKeys(ctx context.Context, req *seqpb.WatchKeysRequest) (frames.KeyStream, error) {
	s, err := c.watchKeys(ctx, req)
	if err != nil {
		return nil, c.notSent(err)
	}
	return s, nil
}
