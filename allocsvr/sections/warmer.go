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

	mu       sync.Mutex
	arrivals []arrival
	waiting  int // total number of keys waiting to be prefetched
}

// arrival is a newly assigned section with the keys that remain to be prefetched.
type arrival struct {
	sec   *Section
	epoch terms.Epoch
	keys  []terms.Key
}

func (w *warmer) arrived(a arrival) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.waiting+len(a.keys) > warmKeysMax {
		return
	}
	w.arrivals = append(w.arrivals, a)
	w.waiting += len(a.keys)
	notify.Ring(w.wake)
}

func (w *warmer) enqueueKeys(keys []terms.Key) {
	for len(keys) > 0 {
		sec, n := w.t.Of(keys[0]), 1
		for n < len(keys) && w.t.Of(keys[n]) == sec {
			n++
		}
		if e := sec.Serving(); e != 0 {
			w.arrived(arrival{sec: sec, epoch: e, keys: keys[:n]})
		}
		keys = keys[n:]
	}
}

func (w *warmer) run(ctx context.Context) {
	for ctx.Err() == nil {
		w.mu.Lock()
		waiting := w.waiting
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
	for n := 0; n < keys; {
		a := w.next(keys - n)
		n += len(a.keys)
		if _, used, limit := w.t.cfg.Arena.Usage(); used > limit/4*3 {
			continue // Keep the remaining arena space for keys that callers request.
		}
		for _, k := range a.keys {
			if r := w.reserve(a, k); r != nil {
				reservations = append(reservations, r)
			}
		}
	}
	return reservations
}

func (w *warmer) next(n int) arrival {
	w.mu.Lock()
	defer w.mu.Unlock()
	first := &w.arrivals[0]
	a := *first
	n = min(n, len(a.keys))
	a.keys, first.keys = a.keys[:n], a.keys[n:]
	if len(first.keys) == 0 {
		*first = arrival{}
		w.arrivals = w.arrivals[1:]
	}
	w.waiting -= n
	return a
}

// reserve prefetches a key that no caller has requested yet. It returns nil if no reservation is
// needed or possible.
func (w *warmer) reserve(a arrival, k terms.Key) *Reservation {
	t := w.t
	if !t.Spaces().Have(k) || t.Of(k) != a.sec || t.Spaces().Resident(k.Space) {
		return nil
	}
	a.sec.mu.Lock()
	defer a.sec.mu.Unlock()
	if _, gap := a.sec.gaps[k]; gap || !a.sec.servingAt(a.epoch) || !t.ranges.Load().Has(k) {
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
	return a.sec.startPrefetch(k, warmStep)
}
