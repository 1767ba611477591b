package changefeed

import (
	"context"
	"time"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// WaitMax is the longest time for which a request waits for a change.
const WaitMax = time.Second

// Serve answers a request once there is a change, or when its wait is over. locked must call its
// argument with the log while no entry is being applied.
func Serve(ctx context.Context, q *seqpb.FeedRequest, locked func(func(*Log)) error) (*seqpb.FeedPage, error) {
	waitOver := time.NewTimer(min(time.Duration(q.WaitMs)*time.Millisecond, WaitMax))
	defer waitOver.Stop()
	for {
		var page *seqpb.FeedPage
		var grown <-chan struct{}
		err := locked(func(l *Log) { page, grown = l.Read(q.After), l.Grown() })
		if err != nil || page.Restarted || len(page.Changes) > 0 {
			return page, err
		}
		select {
		case <-grown:
		case <-waitOver.C:
			return page, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}
