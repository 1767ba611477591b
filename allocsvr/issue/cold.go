package issue

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/allocsvr/storelink"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// pollPause is the polling interval for events that have no signal.
const pollPause = 2 * time.Millisecond

// Cold is an allocation request that cannot be served from memory and must wait for the stores.
// After Park is called, it belongs to the Issuer's background goroutine.
type Cold struct {
	s    *Issuer
	asks []Ask
	// todo holds the unanswered items. Items for the same key are adjacent and in request order.
	todo []pending
	// The answered field lists the items completed since the last progress callback.
	answered []int
	report   func(answered []int, done bool)

	// These store operations are collected while the keys are checked, and then sent together.
	commits  []storelink.Item
	releases []*sections.Advance

	// deadline is the caller's timeout. A key whose operation was already sent to the stores may
	// wait longer, until giveUp. A key whose section is changing owners waits only until handOver.
	deadline, giveUp, handOver time.Time
	// Wakeup signals: news is closed when key ownership changes, and settled when store operations
	// complete.
	news, settled <-chan struct{}
	cancelled     atomic.Bool
	// partial lets the request return before all keys are answered. crowded is true while the
	// request waits for free memory.
	partial, crowded bool
}

// AllocCold completes the allocations at the given indexes, waiting for the stores up to the given
// timeout. Allocations for the same key complete in order.
func (s *Issuer) AllocCold(ctx context.Context, asks []Ask, cold []int, most time.Duration) {
	s.start(asks, cold, most, false).await(ctx)
}

// AllocSome is like AllocCold, but returns as soon as any allocation completes. It suits a batch
// that combines independent callers, because no caller then waits for the others.
func (s *Issuer) AllocSome(ctx context.Context, asks []Ask, cold []int, most time.Duration) {
	s.start(asks, cold, most, true).await(ctx)
}

// StartCold is the non-blocking form of AllocCold. It returns nil if all allocations completed
// immediately. Otherwise the caller must call Park on the result.
func (s *Issuer) StartCold(asks []Ask, cold []int, most time.Duration) *Cold {
	return s.start(asks, cold, most, false)
}

func (s *Issuer) start(asks []Ask, cold []int, most time.Duration, partial bool) *Cold {
	if !s.enter(len(asks)) {
		for _, i := range cold {
			asks[i].Fail(errBusyWaiting)
		}
		return nil
	}
	s.cfg.Count.ColdWaits.Add(1)
	now := time.Now()
	c := &Cold{s: s, asks: asks, partial: partial, deadline: now.Add(most), giveUp: now.Add(max(most, s.cfg.MaxWait)), handOver: now.Add(min(handOverWait, most/2))}
	order := slices.Clone(cold)
	slices.SortStableFunc(order, func(a, b int) int { return asks[a].Key.Compare(asks[b].Key) })
	c.todo, c.answered = pendings(order, func(i int) terms.Key { return asks[i].Key }), order[:0]
	c.news, c.settled = s.signals()
	if c.poll(now); most <= 0 {
		c.failWaiting(func(p *pending) *status.Failure { return cmp.Or(p.wait.Late, errReserving) })
	}
	if c.finish() {
		return nil
	}
	c.answered = c.answered[:0]
	return c
}

// Park hands the request to a background goroutine, which passes the indexes of completed
// allocations to the callback. The callback must not block or retain the slice.
func (c *Cold) Park(report func(answered []int, done bool)) {
	c.report = report
	c.s.waiters.add(c)
}

// Cancel asynchronously fails the allocations that are still waiting.
func (c *Cold) Cancel() {
	c.cancelled.Store(true)
	c.s.waiters.poke()
}

func (c *Cold) await(ctx context.Context) {
	if c == nil {
		return
	}
	finished := make(chan struct{})
	c.Park(func(_ []int, done bool) {
		if done {
			close(finished)
		}
	})
	select {
	case <-finished:
	case <-ctx.Done():
		c.Cancel()
		<-finished
	}
}

func (c *Cold) step(now time.Time, news, settled <-chan struct{}) (done bool) {
	// Do not issue numbers to a caller that has canceled or timed out.
	switch gone := c.cancelled.Load() || c.s.stopping(); {
	case !now.Before(c.deadline):
		c.expire(context.DeadlineExceeded, gone || !now.Before(c.giveUp))
	case gone:
		c.expire(context.Canceled, true)
	case c.due(now):
		c.news, c.settled = news, settled
		c.poll(now)
	}
	if done = c.finish(); len(c.answered) > 0 {
		answered := c.answered
		c.answered = c.answered[:0]
		c.report(answered, done)
	}
	return done
}

func (c *Cold) due(now time.Time) bool {
	for i := range c.todo {
		p := &c.todo[i]
		if p.wait.End != nil {
			if closed(p.wait.End) {
				return true
			}
		} else if at := c.pollAt(p); closed(c.news) || closed(p.original) || !at.IsZero() && !now.Before(at) {
			return true
		}
	}
	return false
}

// pollAt returns the time of a waiting key's next timed check, or zero if it needs none.
func (c *Cold) pollAt(p *pending) time.Time {
	if p.wait.Passing {
		return c.handOver
	}
	return p.wait.Until
}

func (c *Cold) wakeAt(now time.Time) time.Time {
	next := c.deadline
	if !now.Before(next) {
		next = c.giveUp
	}
	for i := range c.todo {
		p := &c.todo[i]
		at := c.pollAt(p)
		switch {
		case closed(p.wait.End) || closed(p.original):
			return now
		case p.original != nil || p.wait.End != nil && c.settled == nil:
			at = now.Add(pollPause)
		}
		if !at.IsZero() && at.Before(next) {
			next = at
		}
	}
	return next
}

// poll answers the keys whose numbers have arrived, and starts the operations that the remaining
// keys need.
func (c *Cold) poll(now time.Time) {
	s := c.s
	share := len(c.todo)
	if s.cfg.Count.Crowded.Load() > 0 {
		share = crowdedShare
	}
	var last pending
	var order keyOrder
	full := false
	rest := c.todo[:0]
	for i := range c.todo {
		p := &c.todo[i]
		a := &c.asks[p.at]
		if i == 0 || p.key != order.key {
			order = c.orderFrom(i)
		}
		answered := false
		switch forbidden, inFlight := order.forbids(p), p.wait.End != nil && !closed(p.wait.End); {
		case forbidden != nil:
			a.Fail(forbidden)
			answered = true
		case c.holdBack(&order, i, rest):
		case s.needsStores(a, p):
			answered = !inFlight && c.pollExact(a, p)
		case !inFlight && share <= 0 && p.wait.Raise == nil && p.replay == nil && s.cfg.Table.Serves(p.key):
			p.follow(last)
		case !inFlight && s.poll(a, p):
			answered = true
		case p.wait.Room:
			// The arena has no space for the remaining keys either.
			share, last, full = 0, *p, true
		case p.wait.Raise != nil:
			share, last = share-1, *p
		}
		if !answered && p.wait.Passing && !now.Before(c.handOver) {
			a.Fail(p.wait.Late)
			answered = true
		}
		if answered {
			c.answered = append(c.answered, p.at)
			order.record(a, rest)
		} else {
			rest = append(rest, *p)
		}
	}
	c.todo = rest
	c.send()
	c.setCrowded(full)
	if c.partial && len(rest) < len(c.asks) && !slices.ContainsFunc(rest, func(p pending) bool { return p.wait.End == nil }) {
		c.failWaiting(func(*pending) *status.Failure { return errReserving })
	}
}

func (c *Cold) setCrowded(crowded bool) {
	switch {
	case crowded && !c.crowded:
		c.s.cfg.Count.Crowded.Add(1)
		c.s.cfg.MakeRoom()
	case !crowded && c.crowded:
		c.s.cfg.Count.Crowded.Add(-1)
	}
	c.crowded = crowded
}

func (c *Cold) fail(p *pending, why *status.Failure) {
	c.asks[p.at].Fail(why)
	c.answered = append(c.answered, p.at)
}

// failWaiting fails the waiting allocations, except those that the stores may still commit.
func (c *Cold) failWaiting(why func(*pending) *status.Failure) {
	c.todo = slices.DeleteFunc(c.todo, func(p pending) bool {
		if p.commit == nil {
			c.fail(&p, why(&p))
		}
		return p.commit == nil
	})
}

func (c *Cold) finish() (done bool) {
	if len(c.todo) > 0 {
		return false
	}
	c.setCrowded(false)
	c.s.leave(len(c.asks))
	return true
}
