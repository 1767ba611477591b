package admission

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

var (
	// ErrOverloaded refuses work that has waited behind other work for too long.
	ErrOverloaded = errors.New("more calls are waiting than can be answered in time")
	// ErrStalled ends the wait of work during which nothing was completed.
	ErrStalled = errors.New("earlier calls are still unanswered")
)

// Gate counts the keys in flight, and queues the work that finds no room. Its limit is fixed, unless a
// StoreWindow or a ClientWindow adapts it.
//
// A gate has no goroutine. While there is room, entering and leaving take no lock and allocate nothing.
type Gate struct {
	// The Wait method sets crowded before it reads inFlight, and Leave changes inFlight before it reads
	// crowded, so no waiter is overlooked.
	inFlight, limit atomic.Int64
	// crowded is a copy of !queue.empty().
	crowded atomic.Bool
	// service is how long admitted work may take, as a time.Duration. A waiter with less time left is
	// refused. If service is neverRefuse, every waiter stays until its own timeout.
	service atomic.Int64
	// queuedAt is when work had last queued for congestedDelay, or nil if that was long ago.
	queuedAt atomic.Pointer[time.Time]

	// history is nil unless the gate belongs to a Node.
	history *history
	// roomMax is the most keys with which a request counts, so that one large request does not keep others
	// waiting. If it is 0, a request counts as at most half of the limit.
	roomMax int
	// review is nil if the limit is fixed. Otherwise the gate calls it while work waits, without holding mu,
	// so that the limit can grow although no answer arrives. It is told when it was due. The first review is
	// due at once, and so is the next if again is set. Otherwise they are reviewEvery apart.
	review func(due time.Time) (again bool)

	mu    sync.Mutex // guards the fields below
	queue queue
	// reviewing is set while the timer for the next review runs.
	reviewing bool
}

const neverRefuse time.Duration = -1

// Room is the part of a limit that some work occupies. The zero value is no room.
type Room struct {
	gate *Gate
	keys int64
}

// full reports whether new work must wait. Any room admits work of any size.
func (g *Gate) full() bool { return g.crowded.Load() || g.inFlight.Load() >= g.limit.Load() }

// hasQueued reports whether work has just had to queue behind other work.
func (g *Gate) hasQueued() bool {
	at := g.queuedAt.Load()
	if at != nil && time.Since(*at) > congestedFor {
		g.queuedAt.CompareAndSwap(at, nil)
		return false
	}
	return at != nil
}

// Load returns the keys in flight as a share of the limit.
func (g *Gate) Load() float64 { return float64(g.inFlight.Load()) / float64(g.limit.Load()) }

func (g *Gate) roomFor(keys int) Room {
	if g.roomMax > 0 {
		return Room{g, int64(min(keys, g.roomMax))}
	}
	return Room{g, min(int64(keys), (g.limit.Load()+1)/2)}
}

// Take occupies room even if the gate is full.
func (g *Gate) Take(keys int) Room {
	room := g.roomFor(keys)
	g.inFlight.Add(room.keys)
	return room
}

// TryTake occupies room unless the gate is full.
func (g *Gate) TryTake(keys int) (_ Room, ok bool) {
	for room := g.roomFor(keys); ; {
		inFlight := g.inFlight.Load()
		if g.crowded.Load() || inFlight >= g.limit.Load() {
			return Room{}, false
		}
		if g.inFlight.CompareAndSwap(inFlight, inFlight+room.keys) {
			return room, true
		}
	}
}

// Wait returns room for the work when its turn has come. If the work's time runs out or ctx ends first,
// the error is ErrOverloaded or ErrStalled.
func (g *Gate) Wait(ctx context.Context, work Work) (Room, error) {
	if room, ok := g.TryTake(work.Keys); ok {
		return room, nil
	}
	history := g.history
	if origin, forwarded := OriginOf(ctx); forwarded {
		work.User, work.Guessed, history = origin.User, origin.Guessed, &origin.Node.history
	}
	g.mu.Lock()
	now := time.Now()
	w := g.queue.add(now, work)
	w.decided, w.history = make(chan struct{}), history
	g.crowded.Store(true)
	g.admitLocked(now)
	g.scheduleReviewLocked(0)
	g.mu.Unlock()

	timer := time.NewTimer(work.Timeout)
	defer timer.Stop()
	select {
	case <-w.decided:
		return w.room, w.err
	case <-timer.C:
	case <-ctx.Done():
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if errors.Is(ctx.Err(), context.Canceled) {
		w.history = nil // Its caller has left, so this is no refusal.
	}
	switch {
	case w.place == nil: // It was decided meanwhile.
	case g.queue.queued(w) == 0, time.Duration(g.service.Load()) == neverRefuse:
		g.decideLocked(time.Now(), w, ErrStalled)
	default:
		g.decideLocked(time.Now(), w, ErrOverloaded)
	}
	return w.room, w.err
}

func (g *Gate) scheduleReviewLocked(after time.Duration) {
	if g.review == nil || g.reviewing || g.queue.empty() {
		return
	}
	g.reviewing = true
	due := time.Now().Add(after)
	time.AfterFunc(after, func() {
		next := reviewEvery
		if g.crowded.Load() && g.review(due) {
			next = 0
		}
		g.mu.Lock()
		defer g.mu.Unlock()
		g.reviewing = false
		g.scheduleReviewLocked(next)
	})
}

// admit applies a new limit or service time to the waiters. If progress is set, the time since the last
// progress counts as queueing behind other work, and not as a stall.
func (g *Gate) admit(progress bool) {
	if !g.crowded.Load() {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	if progress {
		g.queue.progress(now)
	}
	g.admitLocked(now)
}

// admitLocked admits waiters while there is room, and refuses those that are too late.
func (g *Gate) admitLocked(now time.Time) {
	service := time.Duration(g.service.Load())
	for !g.queue.empty() {
		switch w := g.queue.next(); {
		case service != neverRefuse && g.queue.tooLate(now, w, service):
			g.queue.noteMissed(now, w)
			g.decideLocked(now, w, ErrOverloaded)
		case g.inFlight.Load() < g.limit.Load():
			w.room = g.Take(w.Keys)
			g.decideLocked(now, w, nil)
		default:
			return
		}
	}
}

func (g *Gate) decideLocked(now time.Time, w *waiter, err error) {
	if w.history != nil {
		w.history.record(now, w.Work, g.queue.queued(w), errors.Is(err, ErrOverloaded))
	}
	if g.queue.queued(w) >= congestedDelay {
		at := now
		g.queuedAt.Store(&at)
	}
	g.queue.remove(w, err == nil)
	g.crowded.Store(!g.queue.empty())
	w.err = err
	close(w.decided)
}

// Leave frees the room. Further calls do nothing.
func (r *Room) Leave() { r.Keep(0) }

// Keep frees all of the room but that of the given number of keys.
func (r *Room) Keep(keys int) {
	freed := r.keys - int64(keys)
	if freed <= 0 {
		return
	}
	r.keys -= freed
	r.gate.inFlight.Add(-freed)
	// A window hears of the answers. With a fixed limit, freed room is the only sign of progress.
	r.gate.admit(r.gate.review == nil)
}
