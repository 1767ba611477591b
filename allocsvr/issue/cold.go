package issue

// This file has the state machine of the allocations that memory cannot answer at once.
//
// A request is a Cold, and each of its allocations is an item. Cold.poll takes every item as far as
// it can go without waiting. It first runs in the caller's goroutine, and then whenever an item's
// wait is over (wait.go).
//
// # States
//
//	state           the item waits for                                 and is polled again
//	runnable        nothing                                            at once
//	reserving       its key's range reservation (ordinary space)       when that ends
//	committing      the commit of its own allocation (exact space)     when that ends
//	replaying       the gap that belongs in a retry's reply            when the read ends
//	blocked         its key's release, or another item's operation     when that ends
//	duplicate       an earlier request with the same ID                when that ends, or on news
//	awaitingOwner   the end of its section's handover                  on news, or at handOver
//	awaitingMemory  an eviction from the full arena                    on news, or after a pause
//	paused          the end of a migration or of a switch              on news, or after a pause
//	finished        nothing: its Ask has numbers or an error           never
//
// News is any change of this node's sections, routes or lease.
//
// # Transitions
//
// Two states belong to an operation whose result only this item can read, so nothing else is decided
// until that operation ends:
//
//	committing → finished                 the stores issued numbers, or refused for good
//	committing → runnable, paused         the stores refused for now (exact.go)
//	replaying  → finished                 (once.go)
//
// In the other states the item has used up nothing, and each poll routes it afresh. This is how it
// follows a handover, a migration or a switch of its space. The first rule that applies decides:
//
//	 1. Order (order.go). The item fails after, or waits behind, another item for its key.
//	 2. Exact space (exact.go) → committing. Just after a switch (switch.go), it may first go
//	    through replaying or paused for the owner's deduplication cache, or through blocked for the
//	    key's release.
//	 3. Ordinary space (ordinary.go) → finished if numbers are reserved, and otherwise reserving.
//	    Other outcomes are replaying, duplicate, blocked and awaitingMemory.
//
// Under rules 2 and 3, a key that this node cannot serve leads to awaitingOwner, to paused, or to a
// failure that names the owner. The usual paths are:
//
//	ordinary space:  runnable → reserving → finished
//	exact space:     runnable → committing → finished
//
// A timeout, a cancellation or a shutdown fails an item in any state, except as invariant 3 says.
// The scripts in testdata/traces show each state, step by step.
//
// # Invariants
//
//  1. An item gets numbers at most once: from reserved numbers (takeReserved), from a commit
//     (readCommit), or as the replay of an earlier request. Each of these finishes it.
//  2. An item has at most one commit outstanding, and takes nothing from memory meanwhile. It leaves
//     committing without finishing only after a refusal, which proves that the stores issued nothing.
//  3. Every failure but UNKNOWN_RESULT means that the item issued no number. A commit that was sent
//     therefore outlives the caller's deadline, until giveUp, and then fails with UNKNOWN_RESULT.
//  4. The items of one key get their numbers in request order.
//  5. An item that fails unlocks its request ID (Ask.Fail), so that a retry can run.
//  6. One goroutine at a time uses a Cold: the caller's until Park, and the waiters' afterwards.
//     Only Cancel may be called from others. The waiters' goroutine serves all requests, so no
//     transition may wait for the network.

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/allocsvr/storelink"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// itemState is one of the states above. Reads and advances use only runnable, blocked,
// awaitingOwner, paused and finished.
type itemState uint8

const (
	runnable itemState = iota
	reserving
	committing
	replaying
	blocked
	duplicate
	awaitingOwner
	awaitingMemory
	paused
	finished
)

// An item is one key of a request, until that key is answered.
type item struct {
	at  int // index in the request
	key terms.Key
	// A transition replaces the whole wait, so nothing of the previous state remains.
	wait
	switching switchProgress
	// overtaken is set once a later item of the request has got numbers for the same key.
	overtaken bool
}

// A wait is an item's state, with the data of that state.
type wait struct {
	state itemState
	// end is closed when the awaited store operation ends or, in duplicate, the earlier request. It is
	// nil in the other states.
	end <-chan struct{}
	// until is the end of the pause in awaitingMemory and paused. If it is zero, only news ends it.
	until time.Time
	// onTimeout is the failure if time runs out in this state. Nil selects a generic one.
	onTimeout *status.Failure

	reservation *sections.Reservation // in reserving
	commit      *commit               // in committing
	replay      *replay               // in replaying
}

// waitFor returns the state for an obstacle that the section table has reported.
func waitFor(w sections.Wait) wait {
	switch {
	case w.Reservation != nil:
		return wait{state: reserving, end: w.End, reservation: w.Reservation}
	case w.End != nil:
		return blockedUntil(w.End)
	case w.Passing:
		return wait{state: awaitingOwner, onTimeout: w.Late}
	case w.Room:
		return wait{state: awaitingMemory, until: w.Until, onTimeout: w.Late}
	}
	return wait{state: paused, until: w.Until, onTimeout: w.Late}
}

func blockedUntil(end <-chan struct{}) wait { return wait{state: blocked, end: end} }

func pauseFor(d time.Duration, onTimeout *status.Failure) wait {
	return wait{state: paused, until: time.Now().Add(d), onTimeout: onTimeout}
}

// onStores reports whether the wait is for an operation at the stores. Only the end of that
// operation ends such a wait, and news does not.
func (w *wait) onStores() bool {
	return w.state == reserving || w.state == committing || w.state == replaying || w.state == blocked
}

// inFlight reports whether the wait is for an operation at the stores that has not ended yet.
func (w *wait) inFlight() bool { return w.onStores() && !notify.Closed(w.end) }

// follower returns a wait that ends together with w. The follower does not share w's operation, and
// so inherits neither its result nor its failure.
func (w *wait) follower() wait {
	if w.onStores() {
		return blockedUntil(w.end)
	}
	return *w
}

// finish ends an item whose Ask has its answer.
func (it *item) finish() { it.wait = wait{state: finished} }

func (it *item) fail(a *Ask, why error) {
	a.Fail(why)
	it.finish()
}

// Cold is an allocation request that cannot be served from memory and must wait for the stores.
// After Park is called, it belongs to the Issuer's background goroutine.
type Cold struct {
	// In request.todo, the items for one key are adjacent and in request order.
	request
	asks []Ask
	// answered lists the indexes of the items that have finished since the last call of report.
	answered []int
	report   func(answered []int, done bool)

	// A poll collects these operations, and sends them together at its end.
	commits  []storelink.Item
	releases []*sections.Advance

	// settled is closed by the first commit that ends after the request began.
	settled   <-chan struct{}
	cancelled atomic.Bool
	// partial lets the request return before all keys are answered.
	partial bool
	// needsMemory is true while the request is counted in Counters.Crowded.
	needsMemory bool
}

// AllocCold completes the allocations at the given indexes, waiting for the stores up to the given
// timeout. Allocations for the same key complete in order.
//
// If partial is set, it returns as soon as any allocation completes. That suits a batch that combines
// independent callers, because no caller then waits for the others.
func (s *Issuer) AllocCold(ctx context.Context, asks []Ask, cold []int, timeout time.Duration, partial bool) {
	s.start(asks, cold, timeout, partial).await(ctx)
}

// StartCold is the non-blocking form of AllocCold. It returns nil if all allocations completed
// immediately. Otherwise the caller must call Park on the result.
func (s *Issuer) StartCold(asks []Ask, cold []int, timeout time.Duration) *Cold {
	return s.start(asks, cold, timeout, false)
}

// start admits a request and polls it once. It returns nil if no item is left waiting.
func (s *Issuer) start(asks []Ask, cold []int, timeout time.Duration, partial bool) *Cold {
	admitted := s.enter(len(asks))
	if !admitted {
		for _, i := range cold {
			asks[i].Fail(status.ErrTooManyWaiting)
		}
		return nil
	}
	s.cfg.Count.ColdWaits.Add(1)
	order := slices.Clone(cold)
	slices.SortStableFunc(order, func(a, b int) int { return asks[a].Key.Compare(asks[b].Key) })
	todo := newItems(order, func(i int) terms.Key { return asks[i].Key })

	c := &Cold{asks: asks, answered: order[:0], partial: partial, settled: s.cfg.Settled()}
	c.begin(s, c, todo, timeout)
	if len(c.todo) == 0 {
		c.leave()
		return nil
	}
	c.answered = c.answered[:0] // The caller sees these answers before it calls Park.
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

// await parks the request and blocks until it is done. It waits for that even after a cancellation,
// because the waiters' goroutine writes to the caller's Asks.
func (c *Cold) await(ctx context.Context) {
	if c == nil {
		return
	}
	allDone := make(chan struct{})
	c.Park(func(_ []int, done bool) {
		if done {
			close(allDone)
		}
	})
	select {
	case <-allDone:
	case <-ctx.Done():
		c.Cancel()
		<-allDone
	}
}

// resume steps a parked request, and reports the items that have finished.
func (c *Cold) resume(now time.Time, news <-chan struct{}) (done bool) {
	var gone error
	if c.cancelled.Load() {
		gone = context.Canceled
	}
	c.step(now, news, gone)
	done = len(c.todo) == 0
	if done {
		c.leave()
	}
	if len(c.answered) > 0 {
		answered := c.answered
		c.answered = c.answered[:0]
		c.report(answered, done)
	}
	return done
}

// trace is nil except in tests, which use it to see the items' states after each poll.
var trace func(*Cold)

// poll implements job. It makes every transition that is possible now, and sends the operations
// that the items need.
func (c *Cold) poll(now time.Time) {
	quota := c.s.newQuota(len(c.todo))
	var order keyOrder
	waiting := c.todo[:0]
	for i := range c.todo {
		it := &c.todo[i]
		a := &c.asks[it.at]
		if i == 0 || it.key != order.key {
			order = c.orderFrom(i)
		}

		switch it.state {
		case committing:
			if notify.Closed(it.end) {
				c.s.readCommit(a, it)
			}
		case replaying:
			if notify.Closed(it.end) {
				c.s.readReplay(a, it)
			}
		default:
			inTurn := c.keepOrder(&order, i, waiting)
			if inTurn {
				c.route(a, it, &quota)
			}
		}
		if c.handOverLate(it, now) {
			it.fail(a, it.onTimeout)
		}

		if it.state == finished {
			c.answered = append(c.answered, it.at)
			order.record(a, waiting)
		} else {
			waiting = append(waiting, *it)
		}
	}
	c.todo = waiting
	c.send()
	c.setNeedsMemory(quota.arenaFull)
	if c.mayReturnEarly() {
		c.failWaiting(func(*item) *status.Failure { return errReserving })
	}
	if trace != nil {
		trace(c)
	}
}

// route sends an item down the path that its space needs now.
func (c *Cold) route(a *Ask, it *item, quota *quota) {
	ordinary := !c.s.needsStores(a, it)
	switch {
	case ordinary && a.FreshID: // A retry would not look for numbers from memory (switch.go).
		it.fail(a, errSwitched)
	case ordinary:
		c.s.pollOrdinary(a, it, quota)
	case !it.inFlight():
		c.pollExact(a, it)
	}
}

// send queues the operations that a poll has collected. The commits form one submission, which keeps
// their order. If the queue rejects them, they end as never sent.
func (c *Cold) send() {
	t := c.s.cfg.Table
	t.SendAdvances(c.releases)
	fail := t.Submit(c.commits)
	if fail != nil {
		for _, op := range c.commits {
			op.Done(state.OpResult{}, fail)
		}
	}
	c.releases, c.commits = nil, nil
}

// mayReturnEarly reports whether a partial request has an answer, and has started all that its other
// items need. Their operations go on, so a retry finds the numbers reserved.
func (c *Cold) mayReturnEarly() bool {
	if !c.partial || len(c.todo) == len(c.asks) {
		return false
	}
	return !slices.ContainsFunc(c.todo, func(it item) bool { return it.state != runnable && !it.onStores() })
}

// fail implements job.
func (c *Cold) fail(at int, why *status.Failure) {
	c.asks[at].Fail(why)
	c.answered = append(c.answered, at)
}

// expire implements job. It is the exception of invariant 3: an item whose commit was sent keeps
// waiting unless force is set.
func (c *Cold) expire(why error, force bool) {
	waiting := c.todo[:0]
	for i := range c.todo {
		it := &c.todo[i]
		a := &c.asks[it.at]
		if it.state == committing {
			c.s.expireCommit(a, it, why, force)
		} else {
			it.fail(a, c.s.timeoutFailure(it.onTimeout, why))
		}
		if it.state == finished {
			c.answered = append(c.answered, it.at)
		} else {
			waiting = append(waiting, *it)
		}
	}
	c.todo = waiting
}

// setNeedsMemory keeps Counters.Crowded up to date. Eviction continues while that is above zero.
func (c *Cold) setNeedsMemory(needs bool) {
	switch {
	case needs && !c.needsMemory:
		c.s.cfg.Count.Crowded.Add(1)
		c.s.cfg.MakeRoom()
	case !needs && c.needsMemory:
		c.s.cfg.Count.Crowded.Add(-1)
	}
	c.needsMemory = needs
}

// leave removes a request without items from the counts of waiting requests.
func (c *Cold) leave() {
	c.setNeedsMemory(false)
	c.s.leave(len(c.asks))
}
