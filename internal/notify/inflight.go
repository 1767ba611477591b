package notify

import (
	"context"
	"sync"
)

// InFlight counts the calls in flight, and can be closed to reject new ones.
type InFlight struct {
	mu     sync.Mutex
	n      int
	closed bool
	idle   chan struct{}
}

// NewInFlight makes an open InFlight.
func NewInFlight() *InFlight { return &InFlight{idle: make(chan struct{})} }

// Enter registers a call, and returns false if the counter is closed. After a true result, the caller
// must call Leave.
func (g *InFlight) Enter() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return false
	}
	g.n++
	return true
}

// Leave ends a call that Enter registered.
func (g *InFlight) Leave() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.n--
	if g.closed && g.n == 0 {
		close(g.idle)
	}
}

// Close rejects new calls and waits for those in flight. It returns false if ctx ends first.
func (g *InFlight) Close(ctx context.Context) bool {
	g.mu.Lock()
	if !g.closed {
		g.closed = true
		if g.n == 0 {
			close(g.idle)
		}
	}
	g.mu.Unlock()
	select {
	case <-g.idle:
		return true
	case <-ctx.Done():
		return Closed(g.idle) // succeed if all calls have finished, even though ctx has ended
	}
}
