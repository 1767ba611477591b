package admission

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/backoff"
)

// ClientWindow limits the keys that an SDK has in flight to a Set, as clientLimit decides. It refuses a
// waiting call only while there is evidence of congestion.
type ClientWindow struct {
	// Small and large calls wait apart, and each kind may fill the limit, so neither holds up the other.
	small, large Gate
	// most is the ceiling of the limit.
	most int

	mu      sync.Mutex // guards the fields below; it is taken before the mutex of a gate
	rule    clientLimit
	latency backoff.Latency
}

// NewClientWindow returns an empty window for an SDK that can queue the given number of keys, of which one call has
// at most perCall. Small and large calls each get half of the queue, but no less than the initial limit.
func NewClientWindow(queue, perCall int) *ClientWindow {
	w := &ClientWindow{most: max(queue/2, clientInitial), rule: clientLimit{limit: clientInitial}}
	for _, g := range []*Gate{&w.small, &w.large} {
		g.roomMax, g.review = min(perCall, w.most/2), w.review
	}
	w.update(time.Now(), func(int) {})
	return w
}

func (w *ClientWindow) gateOf(keys int) *Gate {
	if keys > largeCall {
		return &w.large
	}
	return &w.small
}

// Pressure returns 0 if a call with the given number of keys finds room. Otherwise it returns a positive
// number, which is higher for a fuller window.
func (w *ClientWindow) Pressure(keys int) float64 {
	if g := w.gateOf(keys); g.full() {
		return 1 + g.Load()
	}
	return 0
}

// Silent reports whether the Set has stopped replying while it was congested.
func (w *ClientWindow) Silent() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.rule.silent(time.Now())
}

// Take occupies room even if the window is full.
func (w *ClientWindow) Take(keys int) Room { return w.gateOf(keys).Take(keys) }

// Wait is like Gate.Wait. If the limit is at its ceiling, the SDK's queue is full, which counts as overload.
func (w *ClientWindow) Wait(ctx context.Context, work Work) (Room, error) {
	g := w.gateOf(work.Keys)
	room, err := g.Wait(ctx, work)
	if errors.Is(err, ErrStalled) && g.limit.Load() == int64(w.most) {
		err = ErrOverloaded
	}
	if errors.Is(err, ErrOverloaded) && !errors.Is(ctx.Err(), context.Canceled) {
		w.Missed()
	}
	return room, err
}

func (w *ClientWindow) review(due time.Time) (grew bool) {
	now := AfterRunQueue()
	w.update(now, func(inFlight int) {
		// At the ceiling, reviews that followed each other at once would use up a processor, and admit nothing.
		grew = w.rule.review(now, now.Sub(due), inFlight) && w.rule.limit < w.most
	})
	return grew
}

// Answered adapts the window. Call it before the answered keys leave their room.
func (w *ClientWindow) Answered(now time.Time, a Answer) {
	w.update(now, func(inFlight int) {
		if a.Keys > 0 {
			w.latency.Add(now.Sub(a.Sent))
		}
		w.rule.answered(now, a, inFlight)
	})
}

// Refused reports that a node was too busy for a request that was sent at the given time.
func (w *ClientWindow) Refused(sent time.Time) {
	now := time.Now()
	w.update(now, func(inFlight int) { w.rule.refused(now, sent, inFlight) })
}

// Missed reports that a call has run out of time.
func (w *ClientWindow) Missed() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.rule.missed = time.Now()
}

// update changes the rule's state, and applies the result to the waiting calls.
func (w *ClientWindow) update(now time.Time, change func(inFlight int)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change(int(w.small.inFlight.Load() + w.large.inFlight.Load()))
	w.rule.limit = min(w.rule.limit, w.most)
	limit, service := int64(w.rule.limit), int64(neverRefuse)
	if w.rule.congested(now) {
		service = int64(w.latency.Mean() * 3 / 2)
	}
	for _, g := range [...]*Gate{&w.small, &w.large} {
		if g.limit.Load() != limit || g.service.Load() != service { // Every call reads this cache line.
			g.limit.Store(limit)
			g.service.Store(service)
		}
		g.admit(true)
	}
}

// Usual returns a delay that requests rarely exceed, or 0 before the first answer.
func (w *ClientWindow) Usual() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.latency.Limit()
}

// TimeNeeded returns how much time a call must have left to be worth sending. It is 0 without congestion,
// because only in a congested Set does a late attempt take the place of one with better chances.
func (w *ClientWindow) TimeNeeded(now time.Time) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.rule.congested(now) {
		return 0
	}
	return w.latency.Mean() + 2*clientTarget
}
