package msglog

import (
	"math"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
)

// This file decides when a Gateway queries, and for which subscriptions.
//
// A subscription that is behind is in one batch, in one queue (gateway_queue.go), or is being read. A batch
// is a pause before the queue. A report puts a live subscription into the fresh batch, and one that is
// catching up needs no pause. If a read leaves it waiting for a writer, it goes into a batch with a longer
// pause each time. Once the pause has reached its maximum, or the absent number is overdue, it goes into a
// voiding batch. A subscription before a declared gap never does; see gateway_gaps.go.
//
// A voiding turn reads no message. It checks which numbers are still absent, and voids the overdue ones. One
// turn a second serves all subscriptions behind hung writers, however many they are. These turns have a query
// slot of their own, so lock timeouts and long gaps delay only subscriptions that are already waiting.

const (
	// batchConversationsMax limits the conversations of one query, apart from those of unlimited batches.
	batchConversationsMax = 2000
	// A number is reported before its message is stored, and storing takes longer for more inboxes. A
	// batch therefore pauses for at least pauseMin, plus pausePerConversation for each of its conversations.
	pauseMin             = 2 * time.Millisecond
	pausePerConversation = 40 * time.Microsecond
	pauseMax             = time.Second
)

// batch is subscriptions that will be read together.
type batch struct {
	// subs includes some that have moved on. Subscription.batch tells.
	subs    []*Subscription
	convs   map[*conv]struct{}
	due     time.Time
	voiding bool
	// first is set if the batch is or was the fresh one.
	first bool
	// unlimited is set if the batch does not count towards batchConversationsMax.
	unlimited bool
	// punctual is set if the batch reads gaps again. An early read would be one more.
	punctual bool
	// newest is the latest Subscription.since of its members.
	newest time.Time
}

func (g *Gateway) newBatch(due time.Time, voiding bool) *batch {
	b := &batch{convs: map[*conv]struct{}{}, due: due, voiding: voiding}
	g.batches = append(g.batches, b)
	notify.Ring(g.changed)
	return b
}

func (b *batch) add(s *Subscription) {
	s.batch, b.subs = b, append(b.subs, s)
	b.convs[s.conv] = struct{}{}
	if s.since.After(b.newest) {
		b.newest = s.since
	}
}

// size is what the batch counts towards batchConversationsMax.
func (b *batch) size() int {
	if b.unlimited {
		return 0
	}
	return len(b.convs)
}

func shortestPause(convs int) time.Duration {
	return pauseMin + time.Duration(convs)*pausePerConversation
}

// readSoon schedules a subscription, if it has something to read. The caller holds g.mu.
func (g *Gateway) readSoon(s *Subscription) {
	switch {
	case s.reading:
		s.reportedDuringRead = true
	case !s.behind():
		s.live = s.live || (!s.conv.reported.IsZero() && s.cursor >= s.conv.issued)
	case s.queued, s.batch != nil && (s.batch.first || s.failedAlone):
		// It keeps its place.
	case s.batch != nil && s.batch.voiding && s.blocked():
		// A newer number is of no use to it, and a busy conversation would never get its turn to void.
	case !s.live:
		s.since = time.Now()
		g.enqueue(s)
		notify.Ring(g.changed)
	default:
		if g.fresh == nil || g.fresh.size() == batchConversationsMax {
			g.fresh, g.freshSince = g.newBatch(time.Time{}, false), time.Now()
			g.fresh.first = true
		}
		s.since = g.freshSince
		g.fresh.add(s)
		g.fresh.due = g.freshSince.Add(shortestPause(len(g.fresh.convs)))
	}
}

// dispatch starts the queries of the batches that are due, until the Gateway is closed. Without batches,
// it has no timer.
func (g *Gateway) dispatch() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for open := true; open; {
		select {
		case <-g.changed:
		case <-timer.C:
		case <-g.ctx.Done():
		}
		g.mu.Lock()
		now, wait, ended := time.Now(), never, g.ended
		g.ended = nil
		if open = g.ctx.Err() == nil; open {
			wait = min(g.endPauses(now), g.startRead(&g.live, now), g.startRead(&g.backlog, now))
		}
		g.mu.Unlock()
		g.log.emit(ended...)
		timer.Stop()
		if wait != never {
			timer.Reset(wait)
		}
	}
}

// never is the wait for something that needs no timer.
const never = time.Duration(math.MaxInt64)

// endPauses handles the batches that are due, and returns the wait for the next one.
func (g *Gateway) endPauses(now time.Time) time.Duration {
	slices.SortStableFunc(g.batches, func(a, b *batch) int { return a.due.Compare(b.due) })
	for next := g.nextBatch(); next != nil; next = g.nextBatch() {
		switch {
		case next.due.After(now):
			return next.due.Sub(now)
		case next.voiding:
			g.startVoidingTurn(now)
		default:
			for _, s := range g.takeDue(false, now) {
				g.enqueue(s)
			}
		}
	}
	return never
}

// startRead begins a queue's next read if it can, and otherwise returns the wait for that.
func (g *Gateway) startRead(q *readQueue, now time.Time) time.Duration {
	if q.reading || len(q.subs) == 0 {
		return never
	}
	if q.pauseEnds.After(now) {
		return q.pauseEnds.Sub(now)
	}
	if r := q.take(); len(r.subs) > 0 {
		q.reading = true
		g.running.Go(func() { g.runRead(q, r) })
	}
	return never
}

// nextBatch returns the first batch that does not wait for a voiding turn to end, or nil.
func (g *Gateway) nextBatch() *batch {
	for _, b := range g.batches {
		if !b.voiding || !g.voiding {
			return b
		}
	}
	return nil
}

// favorNewest gives every other voiding turn to the due batch with the latest report. The numbers of many dead
// writers take many turns, and a message whose writer was slow must not queue behind them.
func (g *Gateway) favorNewest(now time.Time) {
	g.newestsTurn = !g.newestsTurn
	best := -1
	for i, b := range g.batches {
		if b.voiding && !b.due.After(now) && (best < 0 || b.newest.After(g.batches[best].newest)) {
			best = i
		}
	}
	if g.newestsTurn {
		b := g.batches[best]
		copy(g.batches[1:best+1], g.batches[:best])
		g.batches[0] = b
	}
}

func (g *Gateway) startVoidingTurn(now time.Time) {
	g.favorNewest(now)
	subs := g.takeDue(true, now)
	if len(subs) == 0 {
		return
	}
	vacancies := make([][]vacancy, len(subs))
	for i, s := range subs {
		s.reading, s.reportedDuringRead = true, false
		vacancies[i] = s.vacancies
	}
	g.voiding = true
	g.running.Go(func() { g.runVoidingTurn(subs, vacancies) })
}

// takeDue removes the due batches of one kind. Batches that are not yet due come along, as long as they
// at most triple the size. The rest of a fan-out thus shares the queries of its next part.
func (g *Gateway) takeDue(voiding bool, now time.Time) (subs []*Subscription) {
	convs, dueConvs := 0, 0
	g.batches = slices.DeleteFunc(g.batches, func(b *batch) bool {
		due, total := !b.due.After(now), convs+b.size()
		comesAlong := !voiding && !b.punctual && b != g.fresh && total <= 3*dueConvs
		if b.voiding != voiding || (!due && !comesAlong) || total > batchConversationsMax {
			return false
		}
		convs = total
		if due {
			dueConvs = total
		}
		if b == g.fresh {
			g.fresh = nil
		}
		for _, s := range b.subs {
			if s.batch == b {
				s.batch = nil
				subs = append(subs, s)
			}
		}
		return true
	})
	return subs
}

// postpone puts waiting subscriptions into the batches of their next turns. A backlog has more vacancies than
// one turn can void. Its batches are limited, because each of its many turns would otherwise check them all.
func (g *Gateway) postpone(waiting []*Subscription, backlog bool, now time.Time) {
	convs := map[*conv]struct{}{}
	for _, s := range waiting {
		convs[s.conv] = struct{}{}
	}
	type turn struct {
		due               time.Time
		voiding, punctual bool
	}
	batches := map[turn]*batch{}
	var asking []*Subscription
	for _, s := range waiting {
		var t turn
		t.due, t.voiding = g.nextTurn(s, shortestPause(len(convs)), now)
		if s.mustAsk(t.voiding) {
			asking = append(asking, s)
			continue
		}
		if s.waitsAtEnd() && s.beforeGap() {
			due, again := g.nextGapRead(s)
			if !again {
				continue
			}
			t = turn{due: due, punctual: true}
		}
		b := batches[t]
		if b == nil || b.size() == batchConversationsMax {
			b = g.newBatch(t.due, t.voiding)
			b.unlimited, b.punctual = t.voiding && !backlog, t.punctual
			batches[t] = b
		}
		b.add(s)
	}
	if len(asking) > 0 {
		g.askAboutGaps(asking)
	}
}

// nextTurn returns the time and the kind of a waiting subscription's next turn. The pause is one to two
// times as long as it has waited. It takes few distinct values, so that subscriptions share batches.
func (g *Gateway) nextTurn(s *Subscription, pause time.Duration, now time.Time) (due time.Time, voiding bool) {
	for pause <= now.Sub(s.since) && pause < pauseMax {
		pause *= 2
	}
	due = now.Add(min(pause, pauseMax))
	if len(s.vacancies) == 0 { // Its query has failed.
		return due, false
	}
	if pause >= pauseMax {
		due, voiding = g.sharedTurn(now), true
	}
	switch overdue := s.vacancies[0].overdue; {
	case overdue.After(due):
		return due, voiding
	case overdue.After(now):
		return g.roundUp(overdue, endCohort), true
	case s.voidAfter.After(now):
		return s.voidAfter, true
	}
	return now, true
}

// sharedTurn returns the next of the moments at which all subscriptions behind hung writers are checked.
// It leaves the database a pause even after a long query.
func (g *Gateway) sharedTurn(now time.Time) time.Time {
	return g.roundUp(now.Add(pauseMax/2), pauseMax)
}

// roundUp returns the first time after t that is a multiple of step since the Gateway's start. Unlike
// Time.Truncate, it keeps the monotonic clock.
func (g *Gateway) roundUp(t time.Time, step time.Duration) time.Time {
	return g.started.Add(t.Sub(g.started).Truncate(step) + step)
}
