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

// pollPause is the time between two looks at something that gives no signal.
const pollPause = 2 * time.Millisecond

// Cold is a request whose keys wait for the stores. It has no goroutine or timer of its own:
// after Park it belongs to the goroutine in waiters.go, until that reports it as done.
type Cold struct {
	s    *Issuer
	asks []Ask
	// todo has the unanswered keys. Asks of one key lie together, in their order.
	todo []pending
	// answered has the positions of the asks that were answered since the last report.
	answered []int
	report   func(answered []int, done bool)

	// commits and releases are collected during a look, and sent together after it.
	commits  []storelink.Item
	releases []*sections.Advance

	// After the deadline only operations that were sent are waited for, until giveUp.
	deadline, giveUp, handOver time.Time
	// news and settled are the Issuer's signals as of the last look.
	news, settled <-chan struct{}
	cancelled     atomic.Bool
	// partial is for AllocSome. crowded: the request waits for room in the arena.
	partial, crowded bool
}

// AllocCold answers the asks listed in cold, and waits for most at the longest. Asks of one
// key are answered in their order.
func (s *Issuer) AllocCold(ctx context.Context, asks []Ask, cold []int, most time.Duration) {
	s.start(asks, cold, most, false).await(ctx)
}

// AllocSome is AllocCold for asks of independent callers. It returns after the first commit
// that answers any of them, so that none waits for a later commit that only others need.
func (s *Issuer) AllocSome(ctx context.Context, asks []Ask, cold []int, most time.Duration) {
	s.start(asks, cold, most, true).await(ctx)
}

// StartCold is AllocCold without waiting: it answers what it can, and starts what the other
// keys need. It returns nil if nothing is left. Otherwise the caller must call Park.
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
	c.todo, c.answered = pendings(cold, func(i int) terms.Key { return asks[i].Key }), make([]int, 0, len(cold))
	slices.SortStableFunc(c.todo, func(a, b pending) int { return a.key.Compare(b.key) })
	c.news, c.settled = s.signals()
	if c.look(now); most <= 0 {
		c.failWaiting(func(p *pending) *status.Failure { return cmp.Or(p.wait.Late, errReserving) })
	}
	if c.finish() {
		return nil
	}
	c.answered = c.answered[:0]
	return c
}

// Park hands the request over. report is then called from another goroutine each time that
// asks have been answered, with their positions. It must neither block nor keep the list.
func (c *Cold) Park(report func(answered []int, done bool)) {
	c.report = report
	c.s.waiters.add(c)
}

// Cancel fails the asks that are still waiting, soon.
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

// step does what is due at this time, and reports it.
func (c *Cold) step(now time.Time, news, settled <-chan struct{}) (done bool) {
	// No number is issued to a caller who is gone, or as good as.
	switch gone := c.cancelled.Load() || c.s.stopping(); {
	case !now.Before(c.deadline):
		c.expire(context.DeadlineExceeded, gone || !now.Before(c.giveUp))
	case gone:
		c.expire(context.Canceled, true)
	case c.due(now):
		c.news, c.settled = news, settled
		c.look(now)
	}
	if done = c.finish(); len(c.answered) > 0 {
		answered := c.answered
		c.answered = c.answered[:0]
		c.report(answered, done)
	}
	return done
}

// due reports whether what some key waits for has happened.
func (c *Cold) due(now time.Time) bool {
	for i := range c.todo {
		p := &c.todo[i]
		if p.wait.End != nil {
			if closed(p.wait.End) {
				return true
			}
		} else if at := c.lookAt(p); closed(c.news) || closed(p.original) || !at.IsZero() && !now.Before(at) {
			return true
		}
	}
	return false
}

// lookAt is when to look at a key again without a signal; zero for never.
func (c *Cold) lookAt(p *pending) time.Time {
	if p.wait.Passing {
		return c.handOver
	}
	return p.wait.Until
}

// wakeAt is the latest time for the next step.
func (c *Cold) wakeAt(now time.Time) time.Time {
	next := c.deadline
	if !now.Before(next) {
		next = c.giveUp
	}
	for i := range c.todo {
		p := &c.todo[i]
		at := c.lookAt(p)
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

// look takes the numbers that have come, and starts what brings them for each other key.
func (c *Cold) look(now time.Time) {
	s := c.s
	share := len(c.todo) // so many keys may have a reservation in flight
	if s.cfg.Count.Crowded.Load() > 0 {
		share = crowdedShare
	}
	var last pending // with it the share came to its end
	full := false
	rest := c.todo[:0]
	for i := range c.todo {
		p := &c.todo[i]
		switch n, inFlight := len(rest), p.wait.End != nil && !closed(p.wait.End); {
		case n > 0 && rest[n-1].key == p.key && p.replay == nil && p.commit == nil && rest[n-1].commit == nil:
			p.follow(rest[n-1])
		case s.needsStores(&c.asks[p.at], p):
			if !inFlight && c.lookExact(&c.asks[p.at], p) {
				c.answered = append(c.answered, p.at)
				continue
			}
		case !inFlight && share <= 0 && p.wait.Raise == nil && p.replay == nil && s.cfg.Table.Serves(p.key):
			p.follow(last)
		case !inFlight && s.look(&c.asks[p.at], p):
			c.answered = append(c.answered, p.at)
			continue
		case p.wait.Room:
			// There is none for others either.
			share, last, full = 0, *p, true
		case p.wait.Raise != nil:
			share, last = share-1, *p
		}
		if p.wait.Passing && !now.Before(c.handOver) {
			c.fail(p, p.wait.Late)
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

// failWaiting fails all asks but those that the stores are to answer themselves.
func (c *Cold) failWaiting(why func(*pending) *status.Failure) {
	c.todo = slices.DeleteFunc(c.todo, func(p pending) bool {
		if p.commit == nil {
			c.fail(&p, why(&p))
		}
		return p.commit == nil
	})
}

// finish counts the request out if all of it is answered.
func (c *Cold) finish() (done bool) {
	if len(c.todo) > 0 {
		return false
	}
	c.setCrowded(false)
	c.s.leave(len(c.asks))
	return true
}
