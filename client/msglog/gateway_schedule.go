package msglog

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
)

// This file decides when a Gateway queries, and for which subscriptions.
//
// A subscription that is behind is in one batch, or is being read. A report or a join puts it into the
// fresh batch. If a read leaves it waiting for a writer, it goes into a batch with a longer pause each
// time. Once its absent number is overdue, it goes into a voiding batch. Those have a query slot of their
// own, so lock timeouts and long gaps delay no other push.

const (
	// batchRoomsMax limits the conversations of one query.
	batchRoomsMax = 2000
	// readsMax is how many queries may be under way, besides the one for voiding batches.
	readsMax = 2
	// A number is reported before its message is stored, and storing takes longer for more inboxes. A
	// batch therefore pauses for at least pauseMin, plus pausePerRoom for each of its conversations.
	pauseMin     = 2 * time.Millisecond
	pausePerRoom = 40 * time.Microsecond
	pauseMax     = time.Second
	// queryTimeout frees the slot of a query whose connection hangs.
	queryTimeout = 30 * time.Second
)

// batch is subscriptions that will be read together.
type batch struct {
	// subs includes some that have moved on. Subscription.batch tells.
	subs    []*Subscription
	rooms   map[*room]struct{}
	due     time.Time
	voiding bool
	// newest is the latest Subscription.since of its members.
	newest time.Time
}

func (g *Gateway) newBatch(due time.Time, voiding bool) *batch {
	b := &batch{rooms: map[*room]struct{}{}, due: due, voiding: voiding}
	g.batches = append(g.batches, b)
	notify.Ring(g.changed)
	return b
}

func (b *batch) add(s *Subscription) {
	s.batch, b.subs = b, append(b.subs, s)
	b.rooms[s.room] = struct{}{}
	if s.since.After(b.newest) {
		b.newest = s.since
	}
}

func shortestPause(rooms int) time.Duration { return pauseMin + time.Duration(rooms)*pausePerRoom }

// readSoon puts a subscription into the fresh batch, if it has something to read. The caller holds g.mu.
func (g *Gateway) readSoon(s *Subscription) {
	switch {
	case s.reading:
		s.again = true
	case !s.behind(), s.batch != nil && s.batch == g.fresh:
	case s.batch != nil && s.batch.voiding && s.blocked:
		// A newer number is of no use to it, and a busy conversation would never get its turn to void.
	default:
		if g.fresh == nil || len(g.fresh.rooms) == batchRoomsMax {
			g.fresh, g.freshSince = g.newBatch(time.Time{}, false), time.Now()
		}
		s.since = g.freshSince
		g.fresh.add(s)
		g.fresh.due = g.freshSince.Add(shortestPause(len(g.fresh.rooms)))
	}
}

// dispatch starts the queries of the batches that are due, until the Gateway is closed. Without batches,
// it has no timer.
func (g *Gateway) dispatch() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-g.changed:
		case <-timer.C:
		case <-g.ctx.Done():
			return
		}
		g.mu.Lock()
		now := time.Now()
		slices.SortStableFunc(g.batches, func(a, b *batch) int { return a.due.Compare(b.due) })
		for next := g.nextBatch(); ; next = g.nextBatch() {
			if next == nil {
				timer.Stop()
				break
			}
			if next.due.After(now) {
				timer.Reset(next.due.Sub(now))
				break
			}
			if next.voiding {
				g.favorNewest(now)
			}
			g.start(next.voiding, now)
		}
		g.mu.Unlock()
	}
}

// nextBatch returns the first batch for which a query slot is free, or nil.
func (g *Gateway) nextBatch() *batch {
	for _, b := range g.batches {
		if *g.freeSlots(b.voiding) > 0 {
			return b
		}
	}
	return nil
}

// favorNewest gives every other voiding turn to the due batch with the latest report. The gaps of a lost
// machine take hundreds of turns, and a message whose writer was slow must not queue behind them.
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

func (g *Gateway) freeSlots(voiding bool) *int {
	if voiding {
		return &g.freeVoidSlots
	}
	return &g.freeReadSlots
}

// start begins a query for the due batches of one kind. Batches that are not yet due come along, as long
// as they at most triple its size. The rest of a fan-out thus shares the queries of its next part.
func (g *Gateway) start(voiding bool, now time.Time) {
	var subs []*Subscription
	var followers []Follower
	rooms, dueRooms := 0, 0
	g.batches = slices.DeleteFunc(g.batches, func(b *batch) bool {
		due, total := !b.due.After(now), rooms+len(b.rooms)
		comesAlong := !voiding && b != g.fresh && total <= 3*dueRooms
		if b.voiding != voiding || (!due && !comesAlong) || (rooms > 0 && total > batchRoomsMax) {
			return false
		}
		rooms = total
		if due {
			dueRooms = total
		}
		if b == g.fresh {
			g.fresh = nil
		}
		for _, s := range b.subs {
			if s.batch == b {
				s.batch, s.reading, s.again = nil, true, false
				subs = append(subs, s)
				followers = append(followers, Follower{s.room.name, s.cursor, s.room.issued, s.room.reported})
			}
		}
		return true
	})
	if len(subs) > 0 {
		*g.freeSlots(voiding)--
		g.running.Go(func() { g.query(subs, followers, voiding) })
	}
}

// query reads for the subscriptions, passes them their messages, and schedules their next reads.
func (g *Gateway) query(subs []*Subscription, followers []Follower, voids bool) {
	ctx, cancel := context.WithTimeout(g.ctx, queryTimeout)
	defer cancel()
	scans, err := g.log.scanMany(ctx, followers)
	var voided voiding
	if err != nil {
		scans = make([]scan, len(subs))
		for i := range scans {
			scans[i].Waiting = true
		}
	} else {
		g.mu.Lock()
		for i, s := range subs {
			s.receive(scans[i].Progress)
		}
		g.mu.Unlock()
		if voids {
			voided, err = g.log.voidOverdue(ctx, scans)
		}
	}
	if err != nil {
		g.complain(fmt.Errorf("msglog: following %d conversations: %w", len(subs), err))
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	*g.freeSlots(voids)++
	notify.Ring(g.changed)
	now := time.Now()
	var waiting []int
	waitingRooms := map[*room]struct{}{}
	for i, s := range subs {
		holes := scans[i].holes
		s.reading, s.blocked = false, len(holes) > 0 && !holes[0].atEnd
		overdue := len(holes) > 0 && !holes[0].overdue.After(now)
		switch {
		case !s.behind():
		case !scans[i].Waiting, voided.changed[s.room.name], s.again && !(s.blocked && overdue):
			g.readSoon(s)
		default:
			if voids && overdue && !voided.more {
				// All subscriptions behind hung writers try again at the same moments, and so share queries.
				s.voidAfter = g.roundUp(now.Add(pauseMax/2), pauseMax)
			}
			waiting, waitingRooms[s.room] = append(waiting, i), struct{}{}
		}
	}
	type turn struct {
		due     time.Time
		voiding bool
	}
	batches := map[turn]*batch{}
	for _, i := range waiting {
		var t turn
		t.due, t.voiding = g.nextTurn(subs[i], scans[i].holes, shortestPause(len(waitingRooms)), now)
		if batches[t] == nil {
			batches[t] = g.newBatch(t.due, t.voiding)
		}
		batches[t].add(subs[i])
	}
}

// nextTurn returns when a waiting subscription is read again, and whether it then voids. The pause is one
// to two times as long as it has waited. It takes few distinct values, so that subscriptions share batches.
func (g *Gateway) nextTurn(s *Subscription, holes []hole, pause time.Duration, now time.Time) (due time.Time, voiding bool) {
	for pause <= now.Sub(s.since) && pause < pauseMax {
		pause *= 2
	}
	due = now.Add(min(pause, pauseMax))
	switch {
	case len(holes) == 0 || holes[0].overdue.After(due):
		return due, false
	case holes[0].overdue.After(now):
		// A row's time has no monotonic reading. Counted from the Gateway's start, it would be off by every
		// step of the wall clock since then.
		return g.roundUp(now.Add(holes[0].overdue.Sub(now)), endCohort), true
	case s.voidAfter.After(now):
		return s.voidAfter, true
	}
	return now, true
}

// roundUp returns the first time after t that is a multiple of step since the Gateway's start. Unlike
// Time.Truncate, it keeps the monotonic clock.
func (g *Gateway) roundUp(t time.Time, step time.Duration) time.Time {
	return g.started.Add(t.Sub(g.started).Truncate(step) + step)
}
