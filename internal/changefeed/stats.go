package changefeed

import (
	"sync/atomic"
	"time"
)

// Stats tells how well a reader follows the feed. The zero value is that of a reader that is up to date.
type Stats struct {
	// behindSince is nil while the reader is up to date.
	behindSince atomic.Pointer[time.Time]
	// Restarts counts how often the reader's position was no longer available.
	Restarts atomic.Uint64
}

// Behind records that there may be changes that the reader does not have.
func (s *Stats) Behind() {
	now := time.Now()
	s.behindSince.CompareAndSwap(nil, &now)
}

// CaughtUp records that the reader has all changes, or needs none.
func (s *Stats) CaughtUp() { s.behindSince.Store(nil) }

// Lag returns how long the reader has been behind.
func (s *Stats) Lag() time.Duration {
	if since := s.behindSince.Load(); since != nil {
		return time.Since(*since)
	}
	return 0
}
