package client

import (
	"errors"
	"slices"
	"time"
)

// health says whether a node is answering.
type health uint8

const (
	answering health = iota
	// slow makes the client poll for routes, because the node that pushes them may be the one that has died.
	// The client asks a slow node for routes last.
	slow
	// dead means that the node has been silent for too long to be merely congested, because a congested node would
	// have refused the batch by then. The client thaws the Set's retry budget, so that a failover proceeds even if
	// the Set's other nodes report congestion.
	dead
)

const (
	// slowReplyAfter is the shortest silence that makes a node slow. It is also the interval between polls.
	slowReplyAfter = 150 * time.Millisecond
	deadAfter      = 2 * serverWaitMax
)

var errOverdue = errors.New("the node has not answered in time")

// healthOf judges a node that has owed a reply for the given time, and has sent nothing meanwhile.
func healthOf(silence, usual time.Duration) health {
	switch {
	case silence < max(usual, slowReplyAfter):
		return answering
	case silence < deadAfter:
		return slow
	}
	return dead
}

// healthLocked judges the node by one of its batches. A node that still replies to other batches is alive,
// and its replies carry any new routes.
func (n *node) healthLocked(t *sentBatch, now time.Time) health {
	return healthOf(min(now.Sub(n.heard), now.Sub(t.since)), t.window.Usual())
}

func (n *node) isAnswering() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.batches) == 0 || n.healthLocked(n.batches[0], time.Now()) == answering
}

// wakeLocked makes sure that the node's timer fires no later than the given time.
func (n *node) wakeLocked(at, now time.Time) {
	if !n.due.IsZero() && !at.Before(n.due) {
		return
	}
	n.due = at
	if n.timer == nil {
		n.timer = time.AfterFunc(at.Sub(now), n.checkBatches)
	} else {
		n.timer.Reset(at.Sub(now))
	}
}

// checkBatches handles batches whose replies are late. As the delay grows, it sends the next batch,
// then polls for routes, then lets the operations try another node, and finally cancels the late batch.
func (n *node) checkBatches() {
	var later []func() // These must run without the node's mutex.
	n.mu.Lock()
	now := time.Now()
	n.due = time.Time{}
	var paid *setState // One payment covers all the second attempts of a check.
	for _, t := range n.batches {
		h := n.healthLocked(t, now)
		if h == dead {
			t.set.thaw()
		}
		if now.Sub(t.since) >= slowReplyAfter {
			later = append(later, func() { n.pool.routes.noteLateReply(t, h) })
		}
		switch {
		case t.gaveUp:
		case !t.last.After(now), t.overdue.Load() && !t.isAwaited():
			later = append(later, t.giveUpLocked())
		case t.needsSecondAttempt(now) && (paid == t.set || t.set.spend()):
			paid = t.set
			later = append(later, n.secondAttemptLocked(t, now))
		}
		n.wakeLocked(t.nextCheck(now), now)
	}
	start := n.startableLocked(nil, now)
	n.mu.Unlock()
	for _, f := range later {
		f()
	}
	n.driveAll(start)
}

func (r *routes) noteLateReply(t *sentBatch, h health) {
	r.suspect(t.set, t.key, t.since)
	if h != answering && t.set.mayPoll() {
		r.poll()
	}
}

// nextCheck returns when checkBatches must look at the batch again.
func (t *sentBatch) nextCheck(now time.Time) time.Time {
	next := now.Add(slowReplyAfter)
	for _, at := range [...]time.Time{t.since.Add(slowReplyAfter), t.overdueAt, t.last} {
		if at.After(now) && at.Before(next) {
			next = at
		}
	}
	return next
}

func (t *sentBatch) needsSecondAttempt(now time.Time) bool {
	return !t.overdueAt.IsZero() && !t.overdueAt.After(now) && !t.overdue.Load()
}

// isAwaited reports whether any call still waits for a key of the batch.
func (t *sentBatch) isAwaited() bool {
	return slices.ContainsFunc(t.batch, func(o *op) bool { return o != nil && !o.call.mailbox.closed.Load() })
}

// secondAttemptLocked sends the keys of an overdue batch to another node, while the batch stays in flight.
// The caller must run the returned function once it has released the node's mutex.
func (n *node) secondAttemptLocked(t *sentBatch, now time.Time) func() {
	avoidFor := avoidFailed
	if t.replied || now.Sub(n.heard) < slowReplyAfter {
		avoidFor = avoidSlow
	}
	t.set.avoid(n.addr, avoidFor)
	n.bounceLocked(func(o *op) bool { return o.exact })
	t.overdue.Store(true)
	for _, o := range t.batch {
		if o != nil {
			o.reportOverdue()
		}
	}
	if t.replied {
		return func() {}
	}
	t.replied = true // The lane no longer waits for this batch.
	n.holdLocked()   // The connection stays open for the reply.
	return func() { n.next(t.l, t.rest) }
}

// giveUpLocked marks a batch as abandoned, and returns the function that cancels it. If the batch is still
// being sent, the sending goroutine cancels it instead.
func (t *sentBatch) giveUpLocked() (cancel func()) {
	alreadyGivenUp := t.gaveUp
	t.gaveUp = true
	if alreadyGivenUp || t.started == nil {
		return func() {}
	}
	return t.started.Cancel
}

func (n *node) giveUpAll() {
	var cancels []func()
	n.mu.Lock()
	for _, t := range n.batches {
		cancels = append(cancels, t.giveUpLocked())
	}
	n.mu.Unlock()
	for _, cancel := range cancels {
		cancel()
	}
}
