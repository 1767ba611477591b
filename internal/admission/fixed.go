package admission

import (
	"context"
	"time"
)

// Semaphore lets a fixed amount of work be in progress, and queues the rest fairly.
type Semaphore struct{ gate }

func newSemaphore(keys int, h *history) *Semaphore {
	s := &Semaphore{gate{history: h}}
	s.limit.Store(int64(keys))
	return s
}

// Wait returns room for the work when its turn has come. If the work's time runs out or ctx ends first,
// the error is ErrOverloaded or ErrStalled.
func (s *Semaphore) Wait(ctx context.Context, work Work) (Room, error) { return s.wait(ctx, work) }

// rateLimiter spaces out work that does not report its end. Each piece of work uses one of a fixed number
// of slots, which then rests before it admits the next.
type rateLimiter struct{ gate }

func newRateLimiter(slots int, h *history) *rateLimiter {
	l := &rateLimiter{gate{history: h}}
	l.limit.Store(int64(slots))
	return l
}

// pace returns when the work may start, or fails as Semaphore.Wait does. Once the work has a slot, pace
// calls rest to learn how long that slot stays taken.
func (l *rateLimiter) pace(ctx context.Context, work Work, rest func() time.Duration) error {
	work.Keys = 1
	slot, err := l.wait(ctx, work)
	if err != nil {
		return err
	}
	if d := rest(); d > 0 {
		time.AfterFunc(d, slot.Leave)
	} else {
		slot.Leave()
	}
	return nil
}
