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

// pending is one key of a request that has no answer yet.
type pending struct {
	at   int // in the request
	key  terms.Key
	wait sections.Wait
	// original: the same request, made before, is under way until that is closed.
	original <-chan struct{}
	// replay is set while the gap before an earlier answer is being read.
	replay *replay
	exactState
}

// pendings are those of the keys listed, of a request.
func pendings(list []int, key func(i int) terms.Key) []pending {
	todo := make([]pending, len(list))
	for j, i := range list {
		todo[j] = pending{at: i, key: key(i)}
	}
	return todo
}

// handOverWait is how long a caller is kept while a section changes hands here,
// so that it can be told the new owner instead of being sent away to look for it.
const handOverWait = 250 * time.Millisecond

// persist sees a read or an advance of so many keys through, for most at the longest. look answers what it
// can of the keys that are left, and begins what brings the others their answers; that is waited
// for, and they are looked at again. fail gives a key up. False: too many requests wait already.
func (s *Issuer) persist(ctx context.Context, keys int, most time.Duration, todo []pending,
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
		news := s.cfg.News() // before looking, so that no change is missed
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
			// The callers are gone, or as good as: no number is issued to nobody.
			for _, p := range todo {
				fail(p.at, s.tooLate(p.wait.Late, ctx.Err()))
			}
			return true
		}
	}
}

// await waits until it is time to look again. Operations in flight come first, so that
// one key of a frozen range does not hold up the others.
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

// awaitAny returns at the first of all these; until may be zero for never.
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

// keysAWait is how many keys of a request that waits count as one more request.
const keysAWait = 64

// enter counts a request in among those that wait; false if there are too many. leave follows if not.
func (s *Issuer) enter(keys int) bool {
	if s.cfg.Count.Waiting.Add(s.weight(keys)) <= int64(s.cfg.MaxInFlight) {
		return true
	}
	s.leave(keys)
	s.cfg.Count.Busy.Add(1)
	return false
}

func (s *Issuer) leave(keys int) { s.cfg.Count.Waiting.Add(-s.weight(keys)) }

// weight is never so much that a request could not wait at all.
func (s *Issuer) weight(keys int) int64 {
	return int64(min(1+keys/keysAWait, max(1, s.cfg.MaxInFlight/8)))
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
