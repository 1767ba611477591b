package storelink

import (
	"context"
	"fmt"

	"github.com/seqsvr/seqsvr/internal/changefeed"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// ReadFeed returns the committed changes of exact spaces after a position, and waits a while if there
// are none.
func (s *Session) ReadFeed(ctx context.Context, after uint64) (*seqpb.FeedPage, error) {
	l, _ := s.linkNow()
	if l == nil {
		return nil, ErrNoLeader
	}
	ctx, done := l.call(ctx)
	defer done()
	wait := min(l.timeout/2, changefeed.WaitMax)
	feed := &seqpb.FeedRequest{After: after, WaitMs: uint32(wait.Milliseconds())}
	rep, err := l.conn.Read(ctx, &seqpb.ReadRequest{ClusterId: l.id.ClusterID, Founding: l.id.BootstrapID, Feed: feed})
	if err != nil {
		return nil, fmt.Errorf("store %s: read the change feed: %w", l.addr, err)
	}
	if rep.CallersWaiting { // A node that has only watchers learns of the others' callers here.
		s.throttle.NoteCallers()
	}
	if err := s.checkRefusal(l, rep.Refusal); err != nil {
		return nil, err
	}
	if rep.Feed == nil {
		return nil, fmt.Errorf("store %s: the reply has no page of the change feed", l.addr)
	}
	return rep.Feed, nil
}
