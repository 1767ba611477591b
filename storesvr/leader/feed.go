package leader

import (
	"context"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// readFeed returns the next changes of exact spaces. It needs no leadership check, because a store applies
// only committed entries. An AllocSvr leaves a deposed leader when its heartbeats go unanswered.
func (l *Leader) readFeed(ctx context.Context, q *seqpb.ReadRequest) (*seqpb.ReadReply, error) {
	t := l.acting()
	if t == nil {
		return &seqpb.ReadReply{Refusal: l.Refusal()}, nil
	}
	if r := l.checkCaller(q.ClusterId, q.Founding); r != nil {
		return &seqpb.ReadReply{Refusal: r}, nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(t.ctx, cancel)()
	page, err := l.group.ReadFeed(ctx, q.Feed)
	if err != nil && t.ctx.Err() != nil {
		return &seqpb.ReadReply{Refusal: l.Refusal()}, nil
	}
	return &seqpb.ReadReply{Feed: page, CallersWaiting: l.throttle.Busy()}, err
}
