package client

import (
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
)

// briefWait is how long a call waits for replies before it also watches for route changes.
const briefWait = 40 * time.Millisecond

// awaitBriefly is the fast path of waiting for a reply: it avoids creating a deadline timer and
// taking a shared lock. It waits at most briefWait, and returns false if the context ends.
func (k *call) awaitBriefly() bool {
	switch {
	case k.ticking.Swap(true):
	case k.tick != nil:
		k.tick.Reset(briefWait)
	default:
		k.tick = time.AfterFunc(briefWait, func() {
			k.ticking.Store(false)
			notify.Ring(k.mailbox.signal)
		})
	}
	if done := k.ctx.Done(); done == nil {
		<-k.mailbox.signal
	} else {
		select {
		case <-k.mailbox.signal:
		case <-done:
			return false
		}
	}
	k.slow = !k.ticking.Load()
	k.collect()
	return true
}

// arm sets the call's timer for the next retry or timeout. It returns nil if no timer is needed.
func (k *call) arm() <-chan time.Time {
	if !k.ownTimer && len(k.delayed) == 0 && k.strandedAt.IsZero() && k.heldUntil.IsZero() {
		return nil
	}
	next := k.deadline
	for _, o := range k.delayed {
		if o.due.Before(next) {
			next = o.due
		}
	}
	for _, at := range [...]time.Time{k.strandedAt, k.heldUntil} {
		if !at.IsZero() && at.Before(next) {
			next = at
		}
	}
	if k.timer == nil {
		k.timer = time.NewTimer(time.Until(next))
	} else {
		k.timer.Reset(time.Until(next))
	}
	return k.timer.C
}
