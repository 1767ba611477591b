package client

import "time"

// briefWait is how long a call waits for replies before it also watches for route changes.
const briefWait = 40 * time.Millisecond

func (k *call) makeChannel(n int) {
	k.completed, k.tick, k.ticking = make(chan *op, n+1), nil, false
	k.late.arrived = make(chan struct{}, 1)
}

// awaitBriefly is the fast path of waiting for a reply: it avoids creating a deadline timer and
// taking a shared lock. It waits at most briefWait, and returns false if the context ends.
func (k *call) awaitBriefly() bool {
	if completed := k.completed; k.tick == nil {
		k.tick = time.AfterFunc(briefWait, func() { completed <- nil })
	} else if !k.ticking {
		k.tick.Reset(briefWait)
	}
	k.ticking = true
	done := k.ctx.Done()
	if done == nil {
		k.collect(<-k.completed)
		return true
	}
	select {
	case o := <-k.completed:
		k.collect(o)
		return true
	case <-done:
		return false
	}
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
