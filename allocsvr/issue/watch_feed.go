package issue

import (
	"context"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/keywatch"
	"github.com/seqsvr/seqsvr/internal/changefeed"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const (
	// feedPause follows each page while the Set is busy, so that its commits share pages.
	feedPause = 3 * time.Millisecond
	// feedRetryPause follows a failed request, for example during an election.
	feedRetryPause = 20 * time.Millisecond
)

// followFeed passes the committed changes of exact spaces to the index, until ctx ends.
//
// Whenever the feed restarts, it invalidates the keys after it has its new position. Their reads are
// linearizable, so they include every change up to that position, and the feed has all later ones.
func (m *monitor) followFeed(ctx context.Context) {
	stats := &m.s.cfg.Count.Feed
	defer stats.CaughtUp()
	defer m.index.FeedStopped()
	var position uint64
	var pace keywatch.Pace
	for ctx.Err() == nil {
		page, err := m.s.cfg.Store.ReadFeed(ctx, position)
		if err == nil {
			err = m.index.Advance(page.Position, func() error { return m.reportPage(page) })
		}
		switch {
		case err != nil:
			stats.Behind()
			notify.Pause(ctx, feedRetryPause)
		case page.More:
			position = page.Position
			stats.Behind()
		default:
			if page.Restarted && position != 0 {
				stats.Restarts.Add(1)
			}
			position = page.Position
			stats.CaughtUp()
			if pace.Count(changefeed.Len(page)) || page.Restarted {
				notify.Pause(ctx, feedPause)
			}
		}
	}
}

func (m *monitor) reportPage(page *seqpb.FeedPage) error {
	if page.Restarted {
		m.index.InvalidateAll(m.exact)
	}
	return changefeed.Each(page, m.index.Reached)
}
