package dispatch

import (
	"context"

	"github.com/seqsvr/seqsvr/allocsvr/traffic"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// IDs wraps the gRPC service of the ID generators with authorization and metrics. The wrapped
// service must validate requests and charge the caller's quota itself.
func (p *Pipeline) IDs(generators seqpb.Ids) seqpb.Ids { return &ids{p, generators} }

type ids struct {
	p          *Pipeline
	generators seqpb.Ids
}

func (s *ids) New(ctx context.Context, q *seqpb.NewIdsRequest) (*seqpb.NewIdsReply, error) {
	return serveKeyless(ctx, s.p, GRPC, NewIDs, s.generators.New, q)
}

func (s *ids) Parse(ctx context.Context, q *seqpb.ParseIdRequest) (*seqpb.Id, error) {
	return serveKeyless(ctx, s.p, GRPC, ParseID, s.generators.Parse, q)
}

// keylessCost is the number of keys that take about as much CPU as a route table or a list of IDs.
const keylessCost = 128

func serveKeyless[Q, R any](ctx context.Context, p *Pipeline, protocol Protocol, op *Operation, call func(context.Context, Q) (R, error), q Q) (rep R, err error) {
	err = p.Serve(op, CallerOf(ctx, protocol), func(r *Request) error {
		if err := r.takeTurn(keylessCost); err != nil {
			return err
		}
		if op == NewIDs { // The generators take their numbers as any client does.
			r.Waits(traffic.Forward)
		}
		rep, err = call(ctx, q)
		return err
	})
	return rep, err
}
