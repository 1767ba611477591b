package admission

import (
	"context"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/backoff"
)

// StoreWindow limits the keys for which a node waits on its stores. The stores do not report their load,
// so storeLimit adapts the window to the measured delay.
type StoreWindow struct {
	Gate
	// spare is further room for the flows that have no queue.
	spare *Gate
	node  *Node

	ruleMu  sync.Mutex // guards the fields below; it is taken before Gate.mu
	rule    storeLimit
	latency backoff.Latency
	// lastAnswer is when work was last served.
	lastAnswer time.Time
	// awaited is when work first found the window full since the last answer, or zero.
	awaited time.Time
}

func newStoreWindow(n *Node) *StoreWindow {
	w := &StoreWindow{spare: newFixedGate(spareKeys, &n.history), node: n, rule: storeLimit{limit: storeInitial}}
	w.history, w.review = &n.history, w.widen
	w.limit.Store(storeInitial)
	return w
}

// Wait is like Gate.Wait.
func (w *StoreWindow) Wait(ctx context.Context, work Work) (Room, error) {
	if room, ok := w.takeSpare(work); ok {
		return room, nil
	}
	return w.Gate.Wait(ctx, work)
}

// takeSpare lets small work pass the queue of other flows. Being first in the queue is not enough: it
// would still wait for a whole commit, which in a surge can take the time that it needs for its own.
func (w *StoreWindow) takeSpare(work Work) (_ Room, ok bool) {
	if work.Keys > spareKeys/2 || !w.full() {
		return Room{}, false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.queue.holds(work.Flow) {
		return Room{}, false
	}
	return w.spare.TryTake(work.Keys)
}

// widen runs while work waits for room.
//
// Stores with a slow disk, or at a distance, need more keys in flight for the same rate. So if they are
// slow although nothing has queued for them or for the CPU, the window widens in proportion. Growing round by
// round would make a burst wait for several commits, and would tell the SDKs to slow down.
func (w *StoreWindow) widen(time.Time) (again bool) {
	w.ruleMu.Lock()
	defer w.ruleMu.Unlock()
	now := time.Now()
	w.rule.noteFull(now)
	delay := max(w.silenceLocked(now), w.rule.calmDelay())
	wide := int(min(delay.Seconds()*storeRate, storeWideMax))
	calm := !w.hasQueued() && !w.node.ShortOfCPU() && w.node.lag.read() <= lagTolerated
	if calm && wide > w.rule.limit {
		w.rule.limit = wide
		w.publishLocked()
		w.admit(false)
	}
	return false // Only a longer silence widens it further.
}

// silenceLocked returns how long the stores have answered nothing while the window was full.
func (w *StoreWindow) silenceLocked(now time.Time) time.Duration {
	if w.awaited.IsZero() {
		w.awaited = now
	}
	return now.Sub(w.awaited)
}

// Moving reports whether a wait at the full window would be for a queue, and not for the end of a stall.
// Idle time is no stall.
func (w *StoreWindow) Moving() bool {
	w.ruleMu.Lock()
	defer w.ruleMu.Unlock()
	return w.silenceLocked(time.Now()) < 2*w.rule.target()
}

// Answered adapts the window to keys that were sent at the given time. Call it before they leave their room.
func (w *StoreWindow) Answered(sent time.Time, keys int) {
	w.ruleMu.Lock()
	defer w.ruleMu.Unlock()
	now := time.Now()
	w.lastAnswer, w.awaited = now, time.Time{}
	w.latency.Add(now.Sub(sent))
	if w.crowded.Load() {
		w.rule.noteFull(now)
	}
	w.rule.answered(now, sent, keys, int(w.inFlight.Load()), w.node.ShortOfCPU())
	w.publishLocked()
	w.admit(true)
}

func (w *StoreWindow) publishLocked() {
	w.limit.Store(int64(w.rule.limit))
	w.service.Store(int64(w.latency.Limit()))
}

// abandoned shrinks the window for work that has outlasted its timeout, unless that was short. It reports
// whether this is congestion, and not a stall.
func (w *StoreWindow) abandoned(sent time.Time) (congested bool) {
	w.ruleMu.Lock()
	defer w.ruleMu.Unlock()
	now := time.Now()
	if now.Sub(sent) < w.rule.target() {
		return false
	}
	defer w.publishLocked()
	w.rule.timedOut(now, sent, int(w.inFlight.Load()))
	if now.Sub(w.lastAnswer) > storesSilentAfter {
		return false // The node may be cut off, so its clients must remain free to leave.
	}
	w.latency.Add(max(now.Sub(sent), w.latency.Mean())) // It would have taken longer still.
	return true
}
