package keywatch

import (
	"sync/atomic"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// A position tells a subscriber that it has been sent every change up to a Raft index, for each key that
// has a value. It can resume from there on any node of the Set (resume.go).
//
// The index's owner publishes a Raft index or a history only after the calls of Reached and Invalidate that belong
// to it. A subscription notes both before it collects its changes, and sends them after those, unless a
// stale key has yet to be read.

// progress is how far the index has followed the change feed.
type progress struct {
	// The changes up to reported have been passed to Reached, and none after reporting has. 0 means no feed.
	reporting, reported atomic.Uint64
	histories           atomic.Pointer[map[terms.SpaceID]uint64]
}

// Advance runs report, which must call Reached or Invalidate for every change up to a position of the feed.
func (x *Index) Advance(position uint64, report func() error) error {
	x.progress.reporting.Store(position)
	if err := report(); err != nil {
		return err
	}
	x.progress.reported.Store(position)
	return nil
}

// FeedStopped records that the index no longer follows the feed.
func (x *Index) FeedStopped() { x.progress.reported.Store(0) }

// SetHistories publishes results of Feed.History. The keys that their changes affect must have been invalidated.
func (x *Index) SetHistories(of map[terms.SpaceID]uint64) { x.progress.histories.Store(&of) }

// nextPosition returns what the subscription will have reached once it has collected its changes, or nil.
func (s *subscription) nextPosition() *seqpb.WatchPosition {
	histories, reported := s.x.progress.histories.Load(), s.x.progress.reported.Load()
	if s.to.Resumable == nil || histories == nil || reported == 0 {
		return nil
	}
	if r := s.replay; r != nil {
		// The position must also hold for the keys that the subscriber has not sent yet.
		if r.lost || !s.to.Resumable.WholeSpace {
			return nil
		}
		return &seqpb.WatchPosition{History: s.to.Resumable.From.History, Index: min(reported, r.position)}
	}
	if history := (*histories)[s.to.Resumable.Space]; history != 0 {
		return &seqpb.WatchPosition{History: history, Index: reported}
	}
	return nil
}

// invalidate reads a key again, and withholds positions until that is done.
func (s *subscription) invalidate(w *watcher) {
	if !w.stale {
		w.stale = true
		s.stale++
	}
	s.toRead = append(s.toRead, w)
	s.mu.Lock()
	defer s.mu.Unlock()
	w.round++
}

func (s *subscription) clearStale(w *watcher) {
	if w.stale {
		w.stale = false
		s.stale--
	}
}
