package issue

import (
	"context"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/storelink"
	"github.com/seqsvr/seqsvr/internal/changefeed"
	"github.com/seqsvr/seqsvr/internal/keywatch"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const (
	// feedPause follows each page while the Set is busy, so that its commits share pages.
	feedPause = 3 * time.Millisecond
	// feedRetryPause follows a failed request, for example during an election.
	feedRetryPause = 20 * time.Millisecond
	// A leader of release 0.7.0 or earlier has no feed. The keys are then read again after each
	// pollingPause, and pollingKeyPause more for each of them.
	pollingPause    = 50 * time.Millisecond
	pollingKeyPause = 10 * time.Microsecond
)

// feedReader is the optional method of a Store. The released Store interface cannot gain it.
type feedReader interface {
	ReadFeed(ctx context.Context, after uint64) (*seqpb.FeedPage, error)
}

var _ feedReader = (*storelink.Session)(nil)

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
		page, err := m.readFeed(ctx, position)
		if err == nil && page != nil {
			err = m.index.Advance(page.Position, func() error { return m.reportPage(page) })
		}
		switch {
		case err != nil:
			stats.Behind()
			notify.Pause(ctx, feedRetryPause)
		case page == nil:
			position = 0
			m.index.FeedStopped()
			m.pollOnce(ctx)
			stats.CaughtUp()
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
	return changefeed.Each(page, m.index.Raise)
}

// readFeed returns no page if the leader has no feed.
func (m *monitor) readFeed(ctx context.Context, after uint64) (*seqpb.FeedPage, error) {
	store, ok := m.s.cfg.Store.(feedReader)
	if !ok {
		return nil, nil
	}
	return store.ReadFeed(ctx, after)
}

// pollOnce reads all keys of exact spaces again, and waits for that.
func (m *monitor) pollOnce(ctx context.Context) {
	m.s.cfg.Count.Feed.Behind()
	m.index.InvalidateAll(m.exact)
	notify.Pause(ctx, pollingPause+time.Duration(m.s.cfg.Count.Watched.Load())*pollingKeyPause)
	for m.index.Reading() && notify.Pause(ctx, pollingPause) {
	}
}
