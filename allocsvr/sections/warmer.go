package sections

import (
	"context"
	"sync"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// When this node takes over a section after a machine loss, the warmer reserves numbers in advance for the
// keys that the previous owner had in memory. The leader sends their list, which affects only latency: the
// first call for an unlisted key waits for a reservation. Resident spaces need none, because they are taken
// over (takeover.go).
const (
	// warmStep limits a key's first prefetch after a change of owner. It is small because the key
	// may no longer be in use, and a machine loss would skip all its reserved numbers. Later
	// prefetches have the normal size.
	warmStep terms.Seq = 100
	// warmKeysMax limits the keys waiting to be prefetched. Further keys are reserved on demand.
	warmKeysMax = 1 << 20
)

// warmer prefetches the keys of newly assigned sections. It runs one goroutine.
type warmer struct {
	t    *Table
	wake chan struct{}

	mu      sync.Mutex
	waiting []terms.Key
}

// enqueueKeys adds the keys whose sections this node serves.
func (w *warmer) enqueueKeys(keys []terms.Key) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, k := range keys {
		if len(w.waiting) < warmKeysMax && w.t.Of(k).Open() {
			w.waiting = append(w.waiting, k)
			notify.Ring(w.wake)
		}
	}
}

func (w *warmer) run(ctx context.Context) {
	for ctx.Err() == nil {
		w.mu.Lock()
		waiting := len(w.waiting)
		w.mu.Unlock()
		if waiting > 0 {
			w.prefetchPiece(ctx, waiting)
			continue
		}
		select {
		case <-w.wake:
		case <-ctx.Done():
		}
	}
}

// prefetchPiece prefetches some of the waiting keys as bulk work, and waits for the stores' answer.
func (w *warmer) prefetchPiece(ctx context.Context, waiting int) {
	piece, err := w.t.Throttle().Enter(ctx, waiting)
	if err != nil {
		return
	}
	defer piece.Done()
	reservations := w.start(piece.Keys)
	w.t.cfg.Queue.Hurry()
	for _, r := range reservations {
		select {
		case <-r.done:
		case <-ctx.Done():
			return
		}
	}
}

// start queues the prefetches of the next keys, which must be waiting.
func (w *warmer) start(keys int) (reservations []*Reservation) {
	for _, k := range w.next(keys) {
		if _, used, limit := w.t.cfg.Arena.Usage(); used > limit/4*3 {
			break // Keep the remaining arena space for keys that callers request.
		}
		if r := w.reserve(k); r != nil {
			reservations = append(reservations, r)
		}
	}
	return reservations
}

func (w *warmer) next(n int) []terms.Key {
	w.mu.Lock()
	defer w.mu.Unlock()
	keys := w.waiting[:n]
	if w.waiting = w.waiting[n:]; len(w.waiting) == 0 {
		w.waiting = nil
	}
	return keys
}

// reserve prefetches a key that no caller has requested yet. It returns nil if no reservation is
// needed or possible.
func (w *warmer) reserve(k terms.Key) *Reservation {
	t, sec := w.t, w.t.Of(k)
	if !t.Spaces().Have(k) || t.Spaces().Resident(k.Space) {
		return nil
	}
	sec.mu.Lock()
	defer sec.mu.Unlock()
	if _, gap := sec.gaps[k]; gap || !sec.serving() || !t.ranges.Load().Has(k) {
		return nil
	}
	defer t.cfg.Arena.Guard().Enter().Exit()
	// Allocate the key's memory first, so that no numbers are reserved for a key that does not fit.
	cell, err := t.cfg.Arena.Ensure(k)
	if err != nil {
		return nil
	}
	if _, bound, closed := cell.Load(); bound != 0 || closed {
		return nil
	}
	if t.cfg.Bugs.WarmWithoutReserving {
		cell.Reserve(0, warmStep)
		return nil
	}
	return sec.startPrefetch(k, warmStep)
}
