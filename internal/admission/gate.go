package admission

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/internal/latency"
)

var (
	// ErrOverloaded refuses work that has waited behind other work for too long.
	ErrOverloaded = errors.New("more calls are waiting than can be answered in time")
	// ErrStalled ends the wait of work during which nothing was completed.
	ErrStalled = errors.New("earlier calls are still unanswered")
)

// Gate limits the keys in flight, and queues the work that finds no room. It has no goroutine. While
// there is room, entering and leaving take no lock and allocate nothing.
type Gate struct {
	inFlight atomic.Int64
	// limit and crowded are copies of window.limit and !queue.empty(). Wait sets crowded before it reads
	// inFlight, and Leave changes inFlight before it reads crowded, so no waiter is overlooked.
	limit   atomic.Int64
	crowded atomic.Bool
	// congested is when work last queued for congestedDelay, or nil if that was long ago.
	congested atomic.Pointer[time.Time]
	// history is nil unless the Gate belongs to a Node.
	history *history
	// spare is further room for light flows, or nil.
	spare *Gate

	mu      sync.Mutex // guards the fields below
	window  window
	queue   queue
	service latency.Estimate
	// lastAnswer and lastRefusal are the latest times at which work was served and refused.
	lastAnswer, lastRefusal time.Time
	// awaited is when Moving was first asked since the last answer, or zero.
	awaited time.Time
}

// Room is the part of a Gate's window that some work occupies. The zero value is no room.
type Room struct {
	gate *Gate
	keys int64
}

// NewGate returns an empty Gate.
func NewGate(l Limits) *Gate {
	g := &Gate{window: newWindow(l)}
	g.limit.Store(int64(l.Initial))
	return g
}

// Full reports whether new work must wait. Any room admits work of any size.
func (g *Gate) Full() bool { return g.crowded.Load() || g.inFlight.Load() >= g.limit.Load() }

// Congested reports whether work has just had to queue behind other work.
func (g *Gate) Congested() bool {
	at := g.congested.Load()
	if at != nil && time.Since(*at) > congestedFor {
		g.congested.CompareAndSwap(at, nil)
		return false
	}
	return at != nil
}

// Load returns the keys in flight as a share of the limit.
func (g *Gate) Load() float64 { return float64(g.inFlight.Load()) / float64(g.limit.Load()) }

// roomFor returns the room that keys need. One large request must not keep small ones waiting, so it
// takes at most half of the window.
func (g *Gate) roomFor(keys int) Room { return Room{g, min(int64(keys), (g.limit.Load()+1)/2)} }

// Take occupies room even if the Gate is Full.
func (g *Gate) Take(keys int) Room {
	room := g.roomFor(keys)
	g.inFlight.Add(room.keys)
	return room
}

// TryTake occupies room unless the Gate is Full.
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
	if room, ok := g.takeSpareLocked(work); ok {
		g.mu.Unlock()
		return room, nil
	}
	now := time.Now()
	w := g.queue.add(now, work)
	w.decided, w.history = make(chan struct{}), history
	g.crowded.Store(true)
	g.admitLocked(now)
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
	case g.queue.queued(w) == 0:
		g.decideLocked(time.Now(), w, ErrStalled)
	default:
		g.decideLocked(time.Now(), w, ErrOverloaded)
	}
	return w.room, w.err
}

// takeSpareLocked lets small work pass the queue of other flows. Being first in the queue is not enough: it
// would still wait for a whole commit, which in a surge can take the time that it needs for its own.
func (g *Gate) takeSpareLocked(work Work) (_ Room, ok bool) {
	if g.spare == nil || work.Keys > spareKeys/2 || g.queue.holds(work.Flow) {
		return Room{}, false
	}
	return g.spare.TryTake(work.Keys)
}

// admitLocked admits waiters while there is room, and refuses those that are too late.
func (g *Gate) admitLocked(now time.Time) {
	for !g.queue.empty() {
		g.window.noteFull(now)
		switch w := g.queue.next(); {
		case g.queue.tooLate(now, w, g.service.Limit()):
			g.lastRefusal = now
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
		g.congested.Store(&at)
	}
	g.queue.remove(w, err == nil)
	g.crowded.Store(!g.queue.empty())
	w.err = err
	close(w.decided)
}

// Leave frees the room. Further calls do nothing.
func (r *Room) Leave() {
	g := r.gate
	if g == nil {
		return
	}
	r.gate = nil
	g.inFlight.Add(-r.keys)
	if !g.crowded.Load() {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	if g.window.Least == g.window.Most { // Nobody reports answers to a fixed window.
		g.queue.progress(now)
	}
	g.admitLocked(now)
}

// Answered adapts the window. Call it before the work leaves its room.
func (g *Gate) Answered(a Answer) {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	g.lastAnswer, g.awaited = now, time.Time{}
	g.service.Add(now.Sub(a.Sent))
	g.window.answered(now, a, int(g.inFlight.Load()))
	g.limit.Store(int64(g.window.limit))
	g.queue.progress(now)
	g.admitLocked(now)
}

// Refused reports that the other side was too busy for keys that were sent at the given time.
func (g *Gate) Refused(sent time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.lastRefusal = time.Now()
	g.shrinkLocked(g.lastRefusal, sent)
	g.queue.progress(g.lastRefusal)
}

func (g *Gate) shrinkLocked(now, sent time.Time) {
	g.window.refused(now, sent, int(g.inFlight.Load()))
	g.limit.Store(int64(g.window.limit))
}

// abandoned shrinks the window for work that has outlasted its timeout, unless that was short. It reports
// whether this is congestion, and not a stall.
func (g *Gate) abandoned(sent time.Time) (congested bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	if now.Sub(sent) < g.window.target() {
		return false
	}
	g.shrinkLocked(now, sent)
	if now.Sub(g.lastAnswer) > stalledAfter {
		return false // The node may be cut off, so its clients must remain free to leave.
	}
	g.service.Add(max(now.Sub(sent), g.service.Mean())) // It would have taken longer still.
	return true
}

// Usual returns a delay that answers rarely exceed, or 0 before the first.
func (g *Gate) Usual() time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.service.Limit()
}

// EarliestAnswer returns the deadline that work needs to be worth sending. It is zero unless work has just
// been refused, because only then would an attempt take the place of one with better chances.
func (g *Gate) EarliestAnswer() time.Time {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.lastRefusal.IsZero() || time.Since(g.lastRefusal) > congestedFor || time.Since(g.lastAnswer) > congestedFor {
		return time.Time{}
	}
	return time.Now().Add(g.service.Mean())
}

// Moving reports whether a wait at the full Gate would be for a queue, and not for the end of a stall.
// Idle time is no stall.
func (g *Gate) Moving() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.awaited.IsZero() {
		g.awaited = time.Now()
	}
	return time.Since(g.awaited) < 2*g.window.target()
}
