package notify

import (
	"context"
	"sync"
)

// Gate counts the calls in flight, and can be closed to reject new ones.
type Gate struct {
	mu     sync.Mutex
	n      int
	closed bool
	idle   chan struct{}
}

// NewGate makes an open Gate.
func NewGate() *Gate { return &Gate{idle: make(chan struct{})} }

// Enter registers a call, and returns false if the gate is closed. After a true result, the caller
// must call Leave.
func (g *Gate) Enter() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return false
	}
	g.n++
	return true
}

// Leave ends a call that Enter registered.
func (g *Gate) Leave() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.n--
	if g.closed && g.n == 0 {
		close(g.idle)
	}
}

// Close rejects new calls and waits for those in flight. It returns false if ctx ends first.
func (g *Gate) Close(ctx context.Context) bool {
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
	}
	select {
	case <-g.idle: // succeed if all calls have finished, even though ctx has ended
		return true
	default:
		return false
	}
}
