package admission

import (
	"math"
	"time"
)

// storeLimit decides how many keys a node may have at its stores. It works in rounds, each of which measures
// the mean delay at one limit. It grows while that delay is below its target, and shrinks while it is above.
//
// A long delay may also be a slow disk or network, against which a smaller window does not help. So the
// window shrinks only if it is full, or if the node is short of CPU. While the node has CPU to spare,
// the shrinking is a trial: if the delay outlasts trialRounds, the window returns to its size, and takes
// that delay as its base.
type storeLimit struct {
	// limit lies between storeLeast and storeMost.
	limit int
	// base is the part of the delay that is known not to be queueing.
	base  time.Duration
	trial trial
	round round
	// shrunk is when the limit last fell. Work that began earlier says nothing about the new limit.
	shrunk time.Time
}

// trial is a run of slow rounds. It is zero if there is none.
type trial struct {
	rounds int
	// limit is the limit before the first round, and delay the shortest delay since.
	limit int
	delay time.Duration
}

type round struct {
	began time.Time
	// full is set if any work had to wait for room, and congested if the node was short of CPU.
	full, congested bool
	// filled is when full was set. Only later work meets the whole window ahead of it.
	filled time.Time
	// peak is the most keys that were in flight.
	peak int
	// total is the sum of the delays of all keys.
	total time.Duration
	keys  int
}

// target returns the longest acceptable delay. A commit may have to wait for the one before it.
func (w *storeLimit) target() time.Duration { return storeTarget + w.calmDelay() }

// calmDelay returns about the delay of the stores while nothing queues for them.
func (w *storeLimit) calmDelay() time.Duration { return 2 * w.base }

// noteFull records that work is waiting for room.
func (w *storeLimit) noteFull(now time.Time) {
	if !w.round.full {
		w.round.full, w.round.filled = true, now
	}
}

func (w *storeLimit) answered(now, sent time.Time, keys, inFlight int, shortOfCPU bool) {
	if sent.Before(w.shrunk) {
		return
	}
	r := &w.round
	if sent.Sub(r.began) > forgetAfter {
		w.limit, w.trial = storeInitial, trial{}
		*r = round{began: sent, full: r.full, filled: r.filled}
	}
	r.total += now.Sub(sent) * time.Duration(keys)
	r.keys += keys
	r.peak = max(r.peak, inFlight)
	r.congested = r.congested || shortOfCPU
	if sent.Before(r.began) || !sent.After(r.filled) || now.Sub(r.began) < roundMin {
		return
	}
	w.adapt(now, max(r.total/time.Duration(r.keys), 1))
	*r = round{began: now}
}

// adapt ends a round that had the given mean delay.
func (w *storeLimit) adapt(now time.Time, delay time.Duration) {
	w.base = min(w.base, delay)
	if !w.round.full && !w.round.congested && w.base < delay/2 {
		w.base += (delay/2 - w.base) / 8 // The target comes to lie above the delay of calm times.
	}
	// If the delay is all queueing, this factor takes it to the target.
	factor := float64(w.target()) / float64(delay)
	before := w.trial
	w.trial = trial{}
	switch {
	case factor >= 1:
		w.grow(factor)
	case w.round.congested:
		w.base -= w.base / 4 // It may stem from a trial that the load of others has misled.
		w.shrink(now, w.round.peak, min(max(factor, 0.5), 0.9))
	case before.rounds == trialRounds:
		w.limit, w.base = before.limit, min(before.delay, delay)
	case before.rounds > 0:
		w.trial = trial{rounds: before.rounds + 1, limit: before.limit, delay: min(before.delay, delay)}
		w.shrink(now, w.limit, 0.5)
	case w.round.full:
		w.trial = trial{rounds: 1, limit: w.limit, delay: delay}
		w.shrink(now, w.limit, min(max(factor, 0.5), 0.9))
	}
}

// grow follows a round below the target. Room that is not used is not proven, so such a window returns to
// its initial size.
func (w *storeLimit) grow(factor float64) {
	grown := int(float64(w.limit)*min(math.Sqrt(factor), 2)) + 1
	switch {
	case w.round.full:
		w.limit = min(grown, storeMost)
	case w.limit > max(storeInitial, 2*w.round.peak):
		w.limit = max(w.limit-w.limit/16, storeInitial)
	case w.limit < storeInitial && !w.round.congested:
		w.limit = min(grown, storeInitial)
	}
}

// timedOut records that the stores were too busy for keys that were sent at the given time.
func (w *storeLimit) timedOut(now, sent time.Time, inFlight int) {
	if sent.Before(w.shrunk) {
		return
	}
	w.shrink(now, inFlight, 0.5)
	w.trial, w.round = trial{}, round{began: now}
}

// shrink sets the limit to a part of the room that was in use.
func (w *storeLimit) shrink(now time.Time, used int, factor float64) {
	w.limit = max(int(float64(min(w.limit, used))*factor), storeLeast)
	w.shrunk = now
}
