package issue

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// pending tracks one key of a request until that key is answered.
type pending struct {
	at   int // index in the request
	key  terms.Key
	wait sections.Wait
	// Closed when an earlier request with the same request ID finishes.
	original <-chan struct{}
	// replay is the gap lookup in flight for a retried request, or nil.
	replay *replay
	// overtaken is set once a later item of the request has got numbers for the same key.
	overtaken bool
	exactState
}

func pendings(list []int, key func(i int) terms.Key) []pending {
	todo := make([]pending, len(list))
	for j, i := range list {
		todo[j] = pending{at: i, key: key(i)}
	}
	return todo
}

// handOverWait is how long a call waits during a section handover, so that its error can name the
// new owner.
const handOverWait = 250 * time.Millisecond

// pollUntilDone calls look, which returns the keys that are still unanswered, until none remain or
// the request times out. It calls fail for each key that fails. It returns false if too many
// requests are already waiting.
func (s *Issuer) pollUntilDone(ctx context.Context, keys int, most time.Duration, todo []pending,
	look func(ctx context.Context, todo []pending) []pending, fail func(at int, why *status.Failure),
) bool {
	if !s.enter(keys) {
		for _, p := range todo {
			fail(p.at, errBusyWaiting)
		}
		return false
	}
	defer s.leave(keys)
	if most <= 0 {
		for _, p := range look(expired, todo) {
			fail(p.at, cmp.Or(p.wait.Late, errReserving))
		}
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, most)
	defer cancel()
	handOver := time.Now().Add(min(handOverWait, most/2))
	for {
		news := s.cfg.News() // Get the channel before polling, so that no change is missed.
		todo = slices.DeleteFunc(look(ctx, todo), func(p pending) bool {
			if !p.wait.Passing || time.Now().Before(handOver) {
				return false
			}
			fail(p.at, p.wait.Late)
			return true
		})
		if len(todo) == 0 {
			return true
		}
		s.await(ctx, todo, handOver, news)
		if ctx.Err() != nil || s.stopping() {
			for _, p := range todo {
				fail(p.at, s.timeoutFailure(p.wait.Late, ctx.Err()))
			}
			return true
		}
	}
}

// await blocks until the keys should be checked again. While store operations are in flight, it
// waits only for them, so that a key blocked by a migration does not delay the other keys.
func (s *Issuer) await(ctx context.Context, todo []pending, handOver time.Time, news <-chan struct{}) {
	ended := false
	var until time.Time
	for i := range todo {
		wait := todo[i].wait
		if wait.End != nil {
			ended = true
			s.awaitAny(ctx, time.Time{}, wait.End)
			continue
		}
		if wait.Passing {
			wait.Until = handOver
		}
		if !wait.Until.IsZero() && (until.IsZero() || wait.Until.Before(until)) {
			until = wait.Until
		}
	}
	if !ended {
		s.awaitAny(ctx, until, news)
	}
}

// awaitAny blocks until the event fires, the given time is reached, ctx ends or the node stops. A
// zero time means no limit.
func (s *Issuer) awaitAny(ctx context.Context, until time.Time, event <-chan struct{}) {
	var due <-chan time.Time
	if !until.IsZero() {
		t := time.NewTimer(time.Until(until))
		defer t.Stop()
		due = t.C
	}
	select {
	case <-event:
	case <-due:
	case <-ctx.Done():
	case <-s.cfg.Stopping:
	}
}

// keysPerWaitSlot is the number of keys that count as one additional request against MaxInFlight.
const keysPerWaitSlot = 64

// enter adds a request to the waiting count. It returns false if too many requests are waiting;
// otherwise the caller must call leave later.
func (s *Issuer) enter(keys int) bool {
	if s.cfg.Count.Waiting.Add(s.weight(keys)) <= int64(s.cfg.MaxInFlight) {
		return true
	}
	s.leave(keys)
	s.cfg.Count.Busy.Add(1)
	return false
}

func (s *Issuer) leave(keys int) { s.cfg.Count.Waiting.Add(-s.weight(keys)) }

// weight returns how much a request counts against MaxInFlight. It is capped so that even the
// largest request can be admitted.
func (s *Issuer) weight(keys int) int64 {
	return int64(min(1+keys/keysPerWaitSlot, max(1, s.cfg.MaxInFlight/8)))
}

func (s *Issuer) stopping() bool { return closed(s.cfg.Stopping) }

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
