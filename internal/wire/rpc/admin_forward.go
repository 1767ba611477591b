package rpc

import (
	"context"
	"errors"
	"io"

	"github.com/seqsvr/seqsvr/internal/wire/leaderconn"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// This file adapts the admin RPCs to the forwarder in package leaderconn, and decides which
// of them are safe to retry.

// Forwarder sends admin RPCs to the leader. It keeps one connection per server until it is closed.
type Forwarder = *leaderconn.Conns[*AdminConn]

// Attempt sends an admin RPC to one server.
type Attempt = leaderconn.Attempt[*AdminConn]

// ForwardUnary returns an Attempt that sends q and stores the reply in r.
func ForwardUnary[Q any, R leaderconn.Reply](r *R, call func(*AdminConn, context.Context, Q) (R, error), q Q) Attempt {
	return func(ctx context.Context, c *AdminConn) (_ *seqpb.Refusal, err error) {
		*r, err = call(c, ctx, q)
		return (*r).GetRefusal(), err
	}
}

// ForwardStream returns an Attempt that opens a streaming RPC and passes each message to handle. It stops
// early if the server rejects the call or reports that a node has finished draining.
func ForwardStream[Q, T any](open func(*AdminConn, context.Context, Q) (*Watch[T], error), q Q, handle func(*T) error) Attempt {
	return func(ctx context.Context, c *AdminConn) (*seqpb.Refusal, error) {
		w, err := open(c, ctx, q)
		if err != nil {
			return nil, err
		}
		defer w.Close()
		for {
			m, err := w.Recv()
			if errors.Is(err, io.EOF) {
				return nil, nil
			} else if err != nil {
				return nil, err
			}
			r := any(m).(leaderconn.Reply).GetRefusal()
			progress, _ := any(m).(*seqpb.DrainProgress)
			if err := handle(m); err != nil || r.GetCode() != seqpb.RefusalCode_REFUSAL_NONE || progress.GetDone() {
				return r, err
			}
		}
	}
}
