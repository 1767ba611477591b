package client

import "time"

// deadAfter is a silence that congestion cannot explain, because a congested node would have refused the
// batch by then. Failover then proceeds, whatever the other nodes of the Set report.
const deadAfter = 2 * serverWaitMax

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
// then refreshes the routes, then lets the operations try another node, and finally cancels the late
// batch.
func (n *node) checkBatches() {
	var start []*lane
	n.mu.Lock()
	now := time.Now()
	n.due = time.Time{}
	var late, over []*sentBatch
	var retries []retry
	// A node that still replies is alive, and its replies carry any new routes.
	quietFor := now.Sub(n.heard)
	silent := map[*setState]bool{}
	for _, t := range n.batches {
		next := t.since.Add(stalledAfter)
		if !next.After(now) {
			late = append(late, t)
			if !t.stalled {
				t.stalled = true
				n.stalled.Add(1)
			}
			next = now.Add(stalledAfter)
		}
		if min(quietFor, now.Sub(t.since)) >= deadAfter {
			t.set.thaw()
		}
		mayFallSilent := !t.silent.IsZero() && !t.overdue && !t.gaveUp
		switch {
		case !t.last.After(now), t.overdue && !t.hasListener():
			over = n.giveUpLocked(t, over)
		case mayFallSilent && !t.silent.After(now):
			if _, paid := silent[t.set]; !paid && !t.set.spend() {
				break // The next check asks the budget again.
			}
			replied, listed := silent[t.set]
			silent[t.set] = (t.replied || quietFor < stalledAfter) && (replied || !listed)
			if t.started == nil { // The batch is still being sent, so its operations are in use.
				over = n.giveUpLocked(t, over)
			} else {
				retries = append(retries, n.listenLocked(t))
			}
		case mayFallSilent && t.silent.Before(next):
			next = t.silent
		}
		if t.last.After(now) && t.last.Before(next) {
			next = t.last
		}
		n.wakeLocked(next, now)
	}
	start = n.startableLocked(start, now)
	n.mu.Unlock()
	for _, t := range late {
		n.pool.routes.suspect(t.set, t.key, t.since)
		if min(quietFor, now.Sub(t.since)) >= max(t.gate.Usual(), stalledAfter) && t.set.mayPoll() {
			n.hung.Store(true)
			n.pool.routes.poll()
		}
	}
	for set, replied := range silent {
		n.avoidSilent(set, replied)
	}
	for _, r := range retries {
		n.retry(r)
	}
	for _, t := range over {
		t.started.Cancel()
	}
	n.driveAll(start)
}

// giveUpLocked marks a batch as abandoned and adds it to the list to cancel. If the batch is still
// being sent, the sending goroutine cancels it instead.
func (n *node) giveUpLocked(t *sentBatch, to []*sentBatch) []*sentBatch {
	if t.gaveUp {
		return to
	}
	t.gaveUp = true
	if t.started == nil {
		return to
	}
	return append(to, t)
}

func (n *node) giveUpAll() {
	var over []*sentBatch
	n.mu.Lock()
	for _, t := range n.batches {
		over = n.giveUpLocked(t, over)
	}
	n.mu.Unlock()
	for _, t := range over {
		t.started.Cancel()
	}
}
