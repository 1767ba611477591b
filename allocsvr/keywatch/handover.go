package keywatch

import (
	"context"
	"sync"
	"time"
)

// Handover lets a node that is about to stop serve its streams until their clients have moved them.
type Handover struct {
	// leaving is closed when the handover begins, and moved when no stream is left after that.
	leaving, moved chan struct{}

	mu      sync.Mutex
	begun   bool
	streams int
}

// NewHandover returns one that has not begun.
func NewHandover() *Handover {
	return &Handover{leaving: make(chan struct{}), moved: make(chan struct{})}
}

// Enter counts a stream whose client moves it when leaving is closed, until exit is called. If the handover
// has begun, leaving is nil and the stream does not count.
func (h *Handover) Enter() (leaving <-chan struct{}, exit func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.begun {
		return nil, func() {}
	}
	h.streams++
	return h.leaving, func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.streams--
		if h.begun && h.streams == 0 {
			close(h.moved)
		}
	}
}

// Begun reports whether Run has been called.
func (h *Handover) Begun() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.begun
}

// Run tells the streams to move, and waits for that for at most the given time.
func (h *Handover) Run(ctx context.Context, patience time.Duration) {
	h.mu.Lock()
	if !h.begun {
		h.begun = true
		close(h.leaving)
	}
	streams := h.streams
	h.mu.Unlock()
	if streams == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	select {
	case <-h.moved:
	case <-ctx.Done():
	}
}
