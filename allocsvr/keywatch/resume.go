package keywatch

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/changefeed"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// A stream that resumes from a position reads no key. It replays the feed from there instead, until all its
// keys have joined the index and the replay has caught up with the index's own feed.
//
// A million keys take seconds to arrive. A subscriber that may read the whole space is meanwhile sent all of
// its changes, and picks its own. Any other is sent a key's change when that key arrives.
//
// If the position is of another history, or the stores no longer have it, the keys are read after all.

// replayPause follows each page of a replay that has caught up, so that a busy Set's commits share pages.
const replayPause = 3 * time.Millisecond

// Feed gives resuming streams the changes of exact spaces.
type Feed interface {
	// History returns the history to which a space's positions belong now, or 0 if it has none.
	History(terms.SpaceID) uint64
	// Covers reports whether the feed has a key's changes.
	Covers(terms.Key) bool
	// Read returns the changes after a position.
	Read(ctx context.Context, after uint64) (*seqpb.FeedPage, error)
}

// Resumable holds the terms of a subscriber that wants positions.
type Resumable struct {
	Space terms.SpaceID
	// From is the position of the stream that this one continues, or nil.
	From *seqpb.WatchPosition
	// WholeSpace is set if the subscriber may read every key of the space.
	WholeSpace bool
	// Leaving is closed when the subscriber should move to another node. It may be nil.
	Leaving <-chan struct{}
}

// replay is the state of a subscription while it resumes.
type replay struct {
	pages chan *seqpb.FeedPage
	stop  func()
	// position is that of the last page.
	position uint64
	// lost is set if some changes cannot be replayed.
	lost bool
	// missed has the replayed changes, unless the subscriber is sent all of them.
	missed map[terms.Key]terms.Seq
	// allJoined is set once the last resumed key has joined. The index has their changes after joinedAt.
	allJoined bool
	joinedAt  uint64
}

func (s *subscription) startReplay(from *seqpb.WatchPosition) {
	r := &replay{pages: make(chan *seqpb.FeedPage), position: from.Index, missed: map[terms.Key]terms.Seq{}}
	s.replay = r
	after := from.Index
	if !s.historyHolds() {
		r.lost, after = true, 0 // New changes still need not wait for the reads.
	}
	r.stop = notify.Background(s.to.Context, func(ctx context.Context) { readPages(ctx, s.x.cfg.Feed, after, r.pages) })
}

func (s *subscription) stopReplay() {
	if s.replay != nil {
		s.replay.stop()
		s.replay = nil
	}
}

func readPages(ctx context.Context, feed Feed, after uint64, pages chan<- *seqpb.FeedPage) {
	for ctx.Err() == nil {
		page, err := feed.Read(ctx, after)
		if err != nil {
			notify.Pause(ctx, retryPause)
			continue
		}
		select {
		case pages <- page:
		case <-ctx.Done():
		}
		after = page.Position
		if !page.More {
			notify.Pause(ctx, replayPause)
		}
	}
}

func (s *subscription) historyHolds() bool {
	history := s.to.Resumable.From.History
	return history != 0 && history == s.x.cfg.Feed.History(s.to.Resumable.Space)
}

// awaitsFeed reports whether further keys should wait, because the start of the index's feed would invalidate them.
func (s *subscription) awaitsFeed() bool {
	return s.replay != nil && !s.replay.lost && len(s.watchers) > 0 && s.x.progress.reported.Load() == 0
}

// resume takes a key that has just joined, and of which the subscriber has a value.
func (s *subscription) resume(w *watcher) {
	r, key := s.replay, w.entry.key
	w.told = true
	// The entry's value counts too, because Reached wakes nobody for a value that the entry has.
	if value := max(w.value, r.missed[key]); value > 0 {
		s.putValue(w, value)
	}
	if r.lost || !s.x.cfg.Feed.Covers(key) {
		s.invalidate(w)
	}
}

func (s *subscription) replayPage(page *seqpb.FeedPage) error {
	if page.Restarted || len(s.replay.missed) > changefeed.Capacity {
		s.losePosition()
		return nil
	}
	s.replay.position = page.Position
	return changefeed.Each(page, s.replayChange)
}

func (s *subscription) replayChange(key terms.Key, value terms.Seq) {
	switch {
	case key.Space != s.to.Resumable.Space:
	case s.to.Resumable.WholeSpace:
		s.message.Changes = changefeed.Append(s.message.Changes, key, value)
		s.flushIfFull()
	case !s.replay.lost:
		s.replay.missed[key] = value
		s.x.Reached(key, value) // The key may have joined already.
	}
}

func (s *subscription) losePosition() {
	if s.replay.lost {
		return
	}
	s.replay.lost, s.replay.missed = true, nil
	for _, index := range slices.Sorted(maps.Keys(s.watchers)) {
		s.invalidate(s.watchers[index])
	}
}

// checkReplay ends a replay that has done its work. It runs after keys have joined, so a change of the history
// is either seen here, or makes the index's owner invalidate them.
func (s *subscription) checkReplay() {
	r := s.replay
	if r == nil {
		return
	}
	if !s.historyHolds() {
		s.losePosition()
	}
	if r.allJoined && (r.lost || r.position >= r.joinedAt) {
		s.stopReplay()
		s.positionDue = true
	}
}
