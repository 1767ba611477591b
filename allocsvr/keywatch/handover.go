package keywatch

import (
	"context"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
)

// Handover lets a node that is about to stop serve its streams until their clients have moved them.
type Handover struct {
	// leaving is closed when the handover begins.
	leaving chan struct{}
	begin   sync.Once
	streams *notify.InFlight
}

// NewHandover returns one that has not begun.
func NewHandover() *Handover {
	return &Handover{leaving: make(chan struct{}), streams: notify.NewInFlight()}
}

// Enter counts a stream whose client moves it when leaving is closed, until exit is called. If the handover
// has begun, leaving is nil and the stream does not count.
func (h *Handover) Enter() (leaving <-chan struct{}, exit func()) {
	if h.Begun() || !h.streams.Enter() {
		return nil, func() {}
	}
	return h.leaving, h.streams.Leave
}

// Begun reports whether Run has been called.
func (h *Handover) Begun() bool { return notify.Closed(h.leaving) }

// Run tells the streams to move, and waits for that for at most the given time.
func (h *Handover) Run(ctx context.Context, patience time.Duration) {
	h.begin.Do(func() { close(h.leaving) })
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	h.streams.Close(ctx)
}
